//! A kernel timer that kills this process, even while it is suspended.

use std::io;
use std::time::Duration;

use nix::sys::signal::{SigEvent, SigevNotify, Signal};
use nix::sys::time::TimeSpec;
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;

/// The timer. It counts the time since boot, as locks do, and dropping it disarms it.
pub struct Fuse(Timer);

impl Fuse {
    /// Creates a timer that is not armed.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn new() -> io::Result<Self> {
        let notify = SigevNotify::SigevSignal { signal: Signal::SIGKILL, si_value: 0 };
        Ok(Self(Timer::new(ClockId::CLOCK_BOOTTIME, SigEvent::new(notify))?))
    }

    /// Sets the time at which this process is killed.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn arm(&mut self, end: Duration) -> io::Result<()> {
        // Zero would disarm it.
        let end = TimeSpec::from_duration(end.max(Duration::from_nanos(1)));
        Ok(self.0.set(Expiration::OneShot(end), TimerSetTimeFlags::TFD_TIMER_ABSTIME)?)
    }

    /// Runs `work` before `end` or never: a process that is held up until then is killed.
    ///
    /// # Errors
    /// Those of `work`, or when there is no timer.
    #[cfg_attr(not(feature = "service"), expect(dead_code, reason = "only services use it"))]
    pub fn before<T>(end: Duration, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let mut fuse = Self::new()?;
        fuse.arm(end)?;
        work()
    }
}
