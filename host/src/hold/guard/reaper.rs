//! The reaper: outlives the guard, kills what it leaves, and runs `--on-loss`.
//!
//! The kernel's parent-death signal reaches only the command itself, and only until it changes its
//! user. Everything else ends here, unless there is a PID namespace.

use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::mem;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{SigEvent, SigSet, SigevNotify, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;

use super::super::code;
use super::stage::{self, Link};
use super::{
    Cgroup, GONE, KILLED, Marker, RETRY_AFTER, RETRYING, SURVIVORS, TOKEN, Task, UNCLEAN, first,
    inherited, option, report, tree, warn,
};

/// Runs the task under a guard. Returns its status once all its processes are gone.
pub fn run(task: &Task, link: &Link, marker: Option<&Marker>) -> io::Result<u8> {
    let mut reaper = Reaper::new()?;
    let cgroup = link.cgroup.clone().map(Cgroup::from);
    let marked = marker.and_then(mark);
    let mut guard = stage::command("watch");
    guard.args([link.orders, link.reports].map(|it| it.to_string())).args(link.deadline().words());
    guard.args(option("--cgroup", link.cgroup.as_deref()));
    let mut guard = guard.args(task.words()?).spawn()?;
    nix::unistd::close(link.orders)?;
    let reports = inherited(link.reports, true)?;

    let status = loop {
        if let Some(status) = guard.try_wait()? {
            break status;
        }
        reaper.pause()?;
    };
    cgroup.iter().for_each(Cgroup::kill);
    if status.code().is_none() {
        report(&reports, KILLED);
    }
    if !reaper.sweep(REPORT_AFTER)? {
        report(&reports, SURVIVORS);
        // An address must be removed even if they survive.
        reaper.sweep(CLEAN_AFTER)?;
    }
    if reaper.clean_with_retries(task, &reports)? {
        clear(marked)?;
    } else {
        // The marker stays set, so the next `hold` on this machine tries once more.
        drop(marked);
        report(&reports, UNCLEAN);
    }
    reaper.sweep(Duration::MAX)?;
    cgroup.iter().for_each(Cgroup::remove);
    report(&reports, GONE);
    Ok(code(status))
}

/// Runs only `--on-loss`, once: with a marker, only if that is still set. Returns 1 if it fails.
pub fn clean(task: &Task, marker: Option<&Marker>) -> io::Result<u8> {
    let mut reaper = Reaper::new()?;
    let marked = match marker.map(Marker::lock).transpose()? {
        None => None,
        Some(Some(file)) if file.metadata()?.len() > 0 => Some(file),
        // Another process was faster.
        Some(_) => return Ok(0),
    };
    let problem = reaper.clean(task)?.inspect(|problem| warn(problem));
    clear(marked)?;
    reaper.sweep(CLEAN_AFTER)?;
    Ok(problem.is_some().into())
}

/// Sets the marker. A file that cannot be written is no reason to leave the service down.
fn mark(marker: &Marker) -> Option<File> {
    let marked = marker.lock().and_then(|file| {
        let mut file = file.ok_or_else(|| io::Error::other("another `hold` uses it"))?;
        file.set_len(0)?;
        file.write_all(env::var(TOKEN).map_err(io::Error::other)?.as_bytes())?;
        Ok(file)
    });
    let path = marker.path().display();
    let warn_unmarked =
        |error: &io::Error| warn(format!("--on-loss is lost in a crash: {path}: {error}"));
    marked.inspect_err(warn_unmarked).ok()
}

fn clear(marked: Option<File>) -> io::Result<()> {
    marked.map_or(Ok(()), |file| file.set_len(0))
}

fn has_reader(pipe: &File) -> io::Result<bool> {
    // Without flags, only a closed other end is an event.
    Ok(poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::empty())], PollTimeout::ZERO)? == 0)
}

/// A subreaper that does not stay stopped.
struct Reaper {
    children: SignalFd,
    /// Timers that send SIGCONT unless they are restarted in time.
    wakers: [Timer; 2],
}

impl Reaper {
    fn new() -> io::Result<Self> {
        let child = SigSet::from(Signal::SIGCHLD);
        (first::forwarded_signals() | child).thread_block()?;
        set_child_subreaper(true)?;
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let wake = SigevNotify::SigevSignal { signal: Signal::SIGCONT, si_value: 0 };
        let waker = || Timer::new(ClockId::CLOCK_BOOTTIME, SigEvent::new(wake));
        let children = SignalFd::with_flags(&child, flags)?;
        let mut reaper = Self { children, wakers: [waker()?, waker()?] };
        reaper.restart_wakers()?;
        Ok(reaper)
    }

    /// Kills all descendants, for this long at most. Returns whether they are gone.
    fn sweep(&mut self, limit: Duration) -> io::Result<bool> {
        let started = Instant::now();
        while tree::reap(|_, _| ())? {
            if started.elapsed() >= limit {
                return Ok(false);
            }
            tree::signal_all(rustix::process::Signal::KILL);
            self.pause()?;
        }
        Ok(true)
    }

    /// Runs `--on-loss` until it succeeds or may not be retried. Returns whether it succeeded.
    fn clean_with_retries(&mut self, task: &Task, reports: &File) -> io::Result<bool> {
        let started = Instant::now();
        let Some(mut problem) = self.clean(task)? else { return Ok(true) };
        warn(&problem);
        let mut is_reported = false;
        // Without `hold` nobody keeps the lock, and a retry could undo a later --on-gain.
        while started.elapsed() + RETRY_AFTER <= task.on_loss_retry && has_reader(reports)? {
            if !mem::replace(&mut is_reported, true) {
                report(reports, RETRYING);
            }
            let failed = Instant::now();
            while failed.elapsed() < RETRY_AFTER {
                self.pause()?;
            }
            let Some(next) = self.clean(task)? else { return Ok(true) };
            if next != problem {
                warn(&next);
                problem = next;
            }
        }
        Ok(false)
    }

    /// Runs `--on-loss` once. Returns the problem, if it fails or times out.
    fn clean(&mut self, task: &Task) -> io::Result<Option<String>> {
        let Some(hook) = &task.on_loss else { return Ok(None) };
        let mut shell = stage::child(&first::shell(hook), None).spawn()?;
        let started = Instant::now();
        let problem = loop {
            match shell.try_wait()?.map(code) {
                Some(0) => break None,
                Some(status) => {
                    break Some(format!(
                        "the command of --on-loss has failed with status {status}"
                    ));
                }
                None if started.elapsed() >= task.hook_timeout => {
                    break Some(first::timed_out("--on-loss", task));
                }
                None => self.pause()?,
            }
        };
        // Its leftovers must not disturb the next holder's --on-gain.
        self.sweep(REPORT_AFTER)?;
        Ok(problem)
    }

    /// Waits a moment, or until a child ends.
    fn pause(&mut self) -> io::Result<()> {
        self.restart_wakers()?;
        let mut fds = [PollFd::new(self.children.as_fd(), PollFlags::POLLIN)];
        match poll(&mut fds, PAUSE_MILLISECONDS) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        while self.children.read_signal()?.is_some() {}
        Ok(())
    }

    fn restart_wakers(&mut self) -> io::Result<()> {
        for (waker, delay) in self.wakers.iter_mut().zip(WAKE_AFTER) {
            waker.set(Expiration::Interval(delay.into()), TimerSetTimeFlags::empty())?;
        }
        Ok(())
    }
}

const PAUSE_MILLISECONDS: u8 = 40;
/// The kernel may not repeat a signal that was ignored, so a second timer covers a stop that comes
/// just after the first has fired.
const WAKE_AFTER: [Duration; 2] = [Duration::from_millis(60), Duration::from_secs(1)];
/// Processes that outlive SIGKILL this long are reported.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// After this much more time `--on-loss` runs in spite of them.
const CLEAN_AFTER: Duration = Duration::from_secs(4);
