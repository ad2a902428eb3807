//! A machine's clock, which runs up to 1 % too fast or too slow.

use std::time::Duration;

use coracle_devices::chance::Chance;

/// A clock in microseconds. Only its rate is related to the true time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The true time of the last adjustment, and the reading then.
    since: u64,
    shown: u64,
    /// How many microseconds it counts in a second.
    rate: u64,
}

impl Clock {
    /// A clock that reads `shown` at `now`.
    #[must_use]
    pub const fn new(now: u64, shown: u64, rate: u64) -> Self {
        Self { since: now, shown, rate }
    }

    /// A clock with any reading, and a rate within 1 %.
    pub fn any(now: u64, chance: &mut Chance) -> Self {
        let shown = chance.below(1 << 40);
        Self::new(now, shown, any_rate(chance))
    }

    /// The reading at the true time `now`.
    #[must_use]
    pub const fn shows(&self, now: u64) -> u64 {
        self.shown + now.saturating_sub(self.since) * self.rate / SECOND
    }

    /// The first true time at which the clock reads `shown`.
    #[must_use]
    pub const fn when(&self, shown: u64) -> u64 {
        self.since + (shown.saturating_sub(self.shown) * SECOND).div_ceil(self.rate)
    }

    /// Changes the rate.
    pub const fn set_rate(&mut self, now: u64, rate: u64) {
        *self = Self::new(now, self.shows(now), rate);
    }

    /// Freezes the clock until the true time `until`.
    pub const fn stop_until(&mut self, now: u64, until: u64) {
        *self = Self::new(until, self.shows(now), self.rate);
    }

    /// Restarts a frozen clock early.
    pub fn resume(&mut self, now: u64) {
        self.since = self.since.min(now);
    }
}

/// A rate within 1 %, and often at that limit.
pub fn any_rate(chance: &mut Chance) -> u64 {
    match chance.below(4) {
        0 => 990_000,
        1 => 1_010_000,
        _ => chance.between(990_000, 1_010_000),
    }
}

/// Converts to microseconds, saturating.
#[must_use]
pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// A second, in microseconds.
pub const SECOND: u64 = 1_000_000;
