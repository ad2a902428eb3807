//! A node's clock, in microseconds since its creation, and the system's clocks behind it.
//!
//! It keeps running during a suspend, unlike `Instant` on Linux and macOS. Otherwise a leader would
//! wake up with an expired lease, and a follower would believe that it has just heard its leader.

use std::time::Duration;

use coracle::Ticks;

pub use system::thread_time;

/// A monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: u64,
}

impl Clock {
    /// Starts a clock at zero.
    pub fn start() -> Self {
        Self { started: system::microseconds() }
    }

    /// Reads the clock.
    pub fn now(&self) -> Ticks {
        Ticks(system::microseconds().saturating_sub(self.started))
    }
}

/// Reads the monotonic clock of sessions over UDP, which runs during a suspend. On Linux it is
/// `CLOCK_BOOTTIME`, and on macOS `CLOCK_MONOTONIC_RAW`.
#[must_use]
pub fn system_clock() -> Duration {
    system::now()
}

#[cfg(unix)]
mod system {
    use std::time::Duration;

    use coracle::Ticks;
    use rustix::time::{ClockId, Timespec, clock_gettime};

    pub fn now() -> Duration {
        Duration::try_from(with_suspends()).unwrap_or_default()
    }

    pub fn microseconds() -> u64 {
        in_microseconds(with_suspends())
    }

    /// The processor time that this thread has used.
    pub fn thread_time() -> Ticks {
        Ticks(in_microseconds(clock_gettime(ClockId::ThreadCPUTime)))
    }

    #[inline]
    fn in_microseconds(time: Timespec) -> u64 {
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        let rest = u64::try_from(time.tv_nsec).unwrap_or(0) / 1000;
        seconds.saturating_mul(1_000_000).saturating_add(rest)
    }

    #[cfg(not(target_vendor = "apple"))]
    #[inline]
    fn with_suspends() -> Timespec {
        #[cfg(target_os = "linux")]
        const CLOCK: ClockId = ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        const CLOCK: ClockId = ClockId::Monotonic;
        clock_gettime(CLOCK)
    }

    /// Apple's `CLOCK_MONOTONIC` derives from the wall clock, and can step backwards. The raw one
    /// counts sleep too, but rustix does not offer it there.
    #[cfg(target_vendor = "apple")]
    fn with_suspends() -> Timespec {
        let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
        let time = clock.now().expect("macOS has had this clock since 10.12");
        Timespec { tv_sec: time.tv_sec(), tv_nsec: time.tv_nsec() }
    }
}

#[cfg(windows)]
mod system {
    use std::sync::LazyLock;
    use std::time::{Duration, Instant};

    use coracle::Ticks;

    /// `Instant` reads `QueryPerformanceCounter`, which counts standby and hibernation.
    pub fn now() -> Duration {
        static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
        STARTED.elapsed()
    }

    pub fn microseconds() -> u64 {
        u64::try_from(now().as_micros()).unwrap_or(u64::MAX)
    }

    /// Always zero: Windows counts a thread's time in steps that are longer than most turns.
    pub const fn thread_time() -> Ticks {
        Ticks(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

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
