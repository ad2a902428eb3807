//! Slows a member's clock down, so that a person can follow the protocol.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use coracle::Ticks;

use crate::shell::clock::Clock;

/// A clock whose speed can change. Its clones show the same time.
#[derive(Clone)]
pub struct AdjustableClock {
    real: Clock,
    /// Empty until the speed first changes, so that other members never take the lock.
    scale: Arc<OnceLock<Mutex<TimeScale>>>,
}

/// Converts between real time and the time of a clock that may be slower.
#[derive(Clone, Copy, Debug)]
pub struct TimeScale {
    /// Both times when the speed last changed.
    real: Ticks,
    scaled: Ticks,
    ticks_per_millisecond: u64,
}

impl AdjustableClock {
    /// Starts a clock at zero, at full speed.
    pub fn start() -> Self {
        Self { real: Clock::start(), scale: Arc::default() }
    }

    #[inline]
    pub fn now(&self) -> Ticks {
        match self.scale.get() {
            None => self.real.now(),
            Some(scale) => lock(scale).scaled(self.real.now()),
        }
    }

    /// Converts a deadline and the current time to real time. A stopped clock reaches no deadline.
    #[inline]
    pub fn in_real_time(&self, deadline: Ticks, now: Ticks) -> Option<(Ticks, Ticks)> {
        match self.scale.get() {
            None => Some((deadline, now)),
            Some(scale) => Some((lock(scale).real(deadline)?, self.real.now())),
        }
    }

    pub fn set_speed(&self, ticks_per_millisecond: u32) {
        lock(self.scale.get_or_init(Mutex::default))
            .set_speed(self.real.now(), ticks_per_millisecond);
    }
}

#[cold]
fn lock(scale: &Mutex<TimeScale>) -> MutexGuard<'_, TimeScale> {
    scale.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for TimeScale {
    fn default() -> Self {
        Self { real: Ticks(0), scaled: Ticks(0), ticks_per_millisecond: FULL_SPEED }
    }
}

impl TimeScale {
    /// Changes the speed from this real time on. Full speed is 1,000, and zero stops the clock.
    pub fn set_speed(&mut self, real: Ticks, ticks_per_millisecond: u32) {
        let ticks_per_millisecond = ticks_per_millisecond.into();
        *self = Self { real, scaled: self.scaled(real), ticks_per_millisecond };
    }

    /// What the clock shows at this real time.
    #[must_use]
    pub fn scaled(&self, real: Ticks) -> Ticks {
        let elapsed = real.since(self.real).0.saturating_mul(self.ticks_per_millisecond);
        self.scaled.plus(Ticks(elapsed / FULL_SPEED))
    }

    /// The real time at which the clock shows `scaled`, unless it is stopped.
    #[must_use]
    pub fn real(&self, scaled: Ticks) -> Option<Ticks> {
        let wait = scaled.since(self.scaled).0.saturating_mul(FULL_SPEED);
        let speed = self.ticks_per_millisecond;
        (speed > 0).then(|| self.real.plus(Ticks(wait.div_ceil(speed))))
    }
}

const FULL_SPEED: u64 = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_speed_never_makes_the_time_jump() {
        let mut scale = TimeScale::default();
        assert_eq!(scale.scaled(Ticks(700)), Ticks(700));
        scale.set_speed(Ticks(1000), 25);
        assert_eq!([1000, 5000].map(|real| scale.scaled(Ticks(real)).0), [1000, 1100]);
        assert_eq!(scale.real(Ticks(1100)), Some(Ticks(5000)));
        scale.set_speed(Ticks(5000), 0);
        assert_eq!((scale.scaled(Ticks(9000)), scale.real(Ticks(1101))), (Ticks(1100), None));
        scale.set_speed(Ticks(9000), 1000);
        assert_eq!(scale.scaled(Ticks(9001)), Ticks(1101));
    }
}
