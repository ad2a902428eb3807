//! A machine's clock, which runs up to 1 % too fast or too slow.

/// It counts microseconds. What it shows has nothing to do with the true time but the rate.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The true time from which it counts, and what it showed then.
    since: u64,
    shown: u64,
    /// How many microseconds it counts in a second.
    rate: u64,
}

impl Clock {
    /// A clock that shows this now.
    #[must_use]
    pub const fn new(now: u64, shown: u64, rate: u64) -> Self {
        Self { since: now, shown, rate }
    }

    /// What it shows.
    #[must_use]
    pub const fn shows(&self, now: u64) -> u64 {
        self.shown + now.saturating_sub(self.since) * self.rate / SECOND
    }

    /// The first true time at which it shows this.
    #[must_use]
    pub const fn when(&self, shown: u64) -> u64 {
        self.since + (shown.saturating_sub(self.shown) * SECOND).div_ceil(self.rate)
    }

    /// From now on it runs at another rate.
    pub const fn set_rate(&mut self, now: u64, rate: u64) {
        *self = Self::new(now, self.shows(now), rate);
    }

    /// It stands still until then.
    pub const fn stop_until(&mut self, now: u64, until: u64) {
        *self = Self::new(until, self.shows(now), self.rate);
    }
}

/// A second, in microseconds.
pub const SECOND: u64 = 1_000_000;
