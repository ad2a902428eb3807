//! A node's clock, which advances in ticks and may run fast or slow.

use coracle::Ticks;

use crate::queue::Micros;

/// The rate of an accurate clock, in the units of [`Clock::set_rate`].
pub const TRUE_RATE: u64 = 64;

/// Subdivisions per rate unit, needed because one percent is less than a unit.
pub const FINE: u64 = 100;

/// A node's local clock.
#[derive(Clone, Debug)]
pub struct Clock {
    /// The tick length of an accurate clock.
    tick: Micros,
    /// How fast it runs, in 6400ths.
    rate: u64,
    /// The true time of the last rate change, and the clock's reading then, in 6400ths of a
    /// microsecond.
    since: Micros,
    shown: u64,
    /// Ticks already reported to the node.
    told: u64,
}

impl Clock {
    /// Creates an accurate clock that starts at `now`.
    #[must_use]
    pub const fn new(tick: Micros, now: Micros) -> Self {
        Self { tick, rate: TRUE_RATE * FINE, since: now, shown: 0, told: 0 }
    }

    /// Sets the clock to advance `rate` microseconds for every 64 that pass.
    pub fn set_rate(&mut self, now: Micros, rate: u64) {
        self.set_fine_rate(now, rate * FINE);
    }

    /// Like `set_rate`, but in 6400ths.
    pub fn set_fine_rate(&mut self, now: Micros, rate: u64) {
        self.shown = self.shows(now);
        self.since = now;
        self.rate = rate;
    }

    /// Freezes the clock for `length`.
    pub fn stand_still(&mut self, now: Micros, length: Micros) {
        self.set_fine_rate(now, self.rate);
        self.since = now.plus(length);
    }

    /// Returns the ticks since the last call.
    pub fn elapsed(&mut self, now: Micros) -> Ticks {
        let ticks = self.shows(now) / self.tick_length();
        let elapsed = ticks - self.told;
        self.told = ticks;
        Ticks(elapsed)
    }

    /// The current reading, in ticks.
    #[must_use]
    pub const fn reads(&self, now: Micros) -> Ticks {
        Ticks(self.shows(now) / self.tick_length())
    }

    /// The true time at which `ticks` will have passed since the last call to `elapsed`.
    #[must_use]
    pub fn when(&self, ticks: Ticks) -> Micros {
        let target = self.told.saturating_add(ticks.0).saturating_mul(self.tick_length());
        let missing = target.saturating_sub(self.shown);
        self.since.plus(Micros(missing.div_ceil(self.rate)))
    }

    const fn shows(&self, now: Micros) -> u64 {
        self.shown + now.since(self.since).0 * self.rate
    }

    const fn tick_length(&self) -> u64 {
        self.tick.0 * TRUE_RATE * FINE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_woken_when_its_ticks_have_passed_is_told_of_all_of_them() {
        for rate in [16, 37, 64, 256] {
            let mut clock = Clock::new(Micros(10), Micros(1003));
            assert_eq!(clock.elapsed(Micros(1017)), Ticks(1));
            clock.set_rate(Micros(1019), rate);
            let at = clock.when(Ticks(7));
            assert_eq!(clock.clone().elapsed(Micros(at.0 - 1)), Ticks(6));
            assert_eq!(clock.elapsed(at), Ticks(7));
        }
    }
}
