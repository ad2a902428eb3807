//! A node's clock, in microseconds since its creation.
//!
//! It keeps running during a suspend, unlike `Instant` on Linux. Otherwise a leader would wake up
//! with an expired lease, and a follower would believe that it has just heard its leader.

use coracle::Ticks;
#[cfg(target_os = "linux")]
use rustix::time::{ClockId, clock_gettime};
#[cfg(not(target_os = "linux"))]
use std::time::Instant;

/// A monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    #[cfg(target_os = "linux")]
    started: u64,
    #[cfg(not(target_os = "linux"))]
    started: Instant,
}

#[cfg(target_os = "linux")]
impl Clock {
    /// Starts a clock at zero.
    pub fn start() -> Self {
        Self { started: microseconds() }
    }

    /// Reads the clock.
    pub fn now(&self) -> Ticks {
        Ticks(microseconds().saturating_sub(self.started))
    }
}

/// The time since boot, including suspends.
#[cfg(target_os = "linux")]
fn microseconds() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let rest = u64::try_from(time.tv_nsec).unwrap_or(0) / 1000;
    seconds.saturating_mul(1_000_000).saturating_add(rest)
}

#[cfg(not(target_os = "linux"))]
impl Clock {
    /// Starts a clock at zero.
    pub fn start() -> Self {
        Self { started: Instant::now() }
    }

    /// Reads the clock.
    pub fn now(&self) -> Ticks {
        Ticks(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;
    use std::time::Duration;

    #[test]
    fn it_counts_microseconds_and_never_goes_back() {
        let clock = Clock::start();
        let before = clock.now();
        thread::sleep(Duration::from_millis(2));
        let after = clock.now();
        assert!(after.since(before) >= Ticks(2_000), "{before:?} to {after:?}");
        assert!(before < Ticks(1_000_000), "it begins at zero: {before:?}");
    }
}
