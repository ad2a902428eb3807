//! A Linux timer with microsecond resolution.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use coracle::Ticks;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// A single deadline. Reaching it raises an event, which needs no acknowledgement.
pub struct Timer {
    descriptor: OwnedFd,
    /// When it will fire or has fired; [`Ticks::NEVER`] before its first use.
    armed: Ticks,
    /// The latest deadline that was asked for.
    asked: Ticks,
    /// When a deadline last passed before it was replaced.
    reached_at: Ticks,
    /// System calls since the last `take_calls`.
    calls: u64,
}

impl Timer {
    /// Creates a timer whose events carry `token`.
    pub fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let descriptor = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        registry.register(&mut SourceFd(&descriptor.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self {
            descriptor,
            armed: Ticks::NEVER,
            asked: Ticks(0),
            reached_at: Ticks(0),
            calls: 0,
        })
    }

    /// Schedules an event for `deadline`, so that the wait needs no timeout. The event may come
    /// early, or slightly late.
    ///
    /// An earlier pending deadline is kept: one spurious event costs less than a system call for
    /// each command that postpones the deadline. A slightly later one is kept too, since measured
    /// round trips always vary.
    ///
    /// Without loss, every retransmission is cancelled, and its event would only slow the next
    /// command down. So the shortest wait grows with the time since a deadline was last reached.
    pub fn arm(&mut self, deadline: Ticks, now: Ticks) -> io::Result<Option<Duration>> {
        if std::mem::replace(&mut self.asked, deadline) <= now {
            self.reached_at = now;
        }
        let shortest = (now.since(self.reached_at).0 / MIN_WAIT_DIVISOR).min(MIN_WAIT_CAP);
        let deadline = deadline.max(now.plus(Ticks(shortest)));
        let is_armed = self.armed > now && self.armed != Ticks::NEVER;
        let wait = deadline.since(now).0;
        if is_armed && self.armed <= deadline.plus(Ticks((wait / 4).min(TOLERANCE))) {
            return Ok(None);
        }
        let span = wait.clamp(1, MAX_WAIT);
        let once = Itimerspec { it_interval: timespec(0), it_value: timespec(span) };
        self.calls += 1;
        timerfd_settime(&self.descriptor, TimerfdTimerFlags::empty(), &once)?;
        self.armed = now.plus(Ticks(span));
        Ok(None)
    }

    /// Returns and resets the count of system calls.
    pub const fn take_calls(&mut self) -> u64 {
        std::mem::replace(&mut self.calls, 0)
    }
}

fn timespec(micros: u64) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(micros / 1_000_000).unwrap_or(i64::MAX),
        tv_nsec: i64::try_from(micros % 1_000_000 * 1000).unwrap_or(0),
    }
}

/// The tolerated delay, in microseconds.
const TOLERANCE: u64 = 250;
/// The shortest wait is this fraction of the time without a timeout, which bounds what it costs under loss.
const MIN_WAIT_DIVISOR: u64 = 16;
/// Its limit, in microseconds. Systems without this timer always round up to that.
const MIN_WAIT_CAP: u64 = 1000;
/// One day. A longer wait wakes up in between.
const MAX_WAIT: u64 = 24 * 3600 * 1_000_000;

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use mio::{Events, Poll};

    use super::*;

    fn fired(poll: &mut Poll, within: Duration) -> bool {
        let mut events = Events::with_capacity(4);
        poll.poll(&mut events, Some(within)).unwrap();
        !events.is_empty()
    }

    #[test]
    fn it_fires_again_and_again_though_nobody_reads_it() {
        let mut poll = Poll::new().unwrap();
        let mut timer = Timer::new(poll.registry(), Token(7)).unwrap();
        let start = Instant::now();
        for _ in 0..5 {
            let now = Ticks(u64::try_from(start.elapsed().as_micros()).unwrap());
            timer.arm(now.plus(Ticks(300)), now).unwrap();
            assert!(fired(&mut poll, Duration::from_secs(5)));
            let after = Ticks(u64::try_from(start.elapsed().as_micros()).unwrap());
            assert!(after >= now.plus(Ticks(300)), "fired before its time");
        }
    }

    #[test]
    fn a_later_deadline_leaves_an_earlier_one_in_place_and_an_earlier_one_replaces_it() {
        let mut poll = Poll::new().unwrap();
        let mut timer = Timer::new(poll.registry(), Token(7)).unwrap();
        timer.arm(Ticks(3_600_000_000), Ticks(0)).unwrap();
        timer.arm(Ticks(1000), Ticks(0)).unwrap();
        timer.arm(Ticks(7_200_000_000), Ticks(1)).unwrap();
        assert!(fired(&mut poll, Duration::from_secs(5)));
    }

    #[test]
    fn a_deadline_that_is_hardly_earlier_needs_no_call() {
        let poll = Poll::new().unwrap();
        let mut timer = Timer::new(poll.registry(), Token(7)).unwrap();
        for (deadline, calls) in
            [(1_000_000, 1), (999_750, 0), (999_749, 1), (1000, 1), (800, 0), (799, 1)]
        {
            timer.arm(Ticks(deadline), Ticks(0)).unwrap();
            assert_eq!(timer.take_calls(), calls, "{deadline}");
        }
    }

    #[test]
    fn deadlines_that_are_always_postponed_need_few_calls_until_one_is_reached() {
        let poll = Poll::new().unwrap();
        let mut timer = Timer::new(poll.registry(), Token(7)).unwrap();
        for now in (0..100_000).step_by(50) {
            timer.arm(Ticks(now + 100), Ticks(now)).unwrap();
            assert!(timer.armed <= Ticks(now + MIN_WAIT_CAP));
        }
        assert!(timer.take_calls() < 140, "exact deadlines need 1,000");
        timer.arm(Ticks(101_100), Ticks(101_000)).unwrap();
        assert_eq!(timer.armed, Ticks(101_100));
    }

    #[test]
    fn a_deadline_that_has_passed_fires_at_once() {
        let mut poll = Poll::new().unwrap();
        let mut timer = Timer::new(poll.registry(), Token(7)).unwrap();
        timer.arm(Ticks(5), Ticks(9)).unwrap();
        assert!(fired(&mut poll, Duration::from_secs(5)));
    }
}
