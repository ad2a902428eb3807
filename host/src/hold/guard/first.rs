//! The first process: runs `--on-gain` or the command, passes signals on, and stops it.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use coracle_server::internal::duration;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::{set_child_subreaper, set_pdeathsig};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, getpgid};

use super::id::Numbering;
use super::{ORPHANS, Task, inherited, reach, report, stage, tree, warn};

/// Runs the task's `--on-gain` or its command, and returns the status.
pub fn run(
    task: &Task,
    is_hook: bool,
    numbering: Numbering,
    orders: i32,
    reports: i32,
) -> io::Result<u8> {
    set_pdeathsig(Signal::SIGKILL)?;
    let orders = inherited(orders, false)?;
    let reports = inherited(reports, true)?;
    set_child_subreaper(true)?;
    let mut heeded = passed_on();
    heeded.add(Signal::SIGCHLD);
    heeded.thread_block()?;
    let signals = SignalFd::with_flags(&heeded, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let mut first = First { orders, signals, heard: Vec::new(), due: Vec::new() };
    // The guard may have died before the parent-death signal was set.
    if first.wait(Some(Duration::ZERO))? {
        return Err(io::Error::other("its parent has ended"));
    }
    let status = match task.on_gain.as_deref().filter(|_| is_hook) {
        Some(hook) => first.run_hook(hook, task)?,
        None => {
            if let Err(error) = numbering.vary() {
                warn(format!("the command may get the same process id as before: {error}"));
            }
            if task.has_own_proc
                && let Err(error) = reach::mount_proc()
            {
                warn(format!(
                    "the command sees the processes of the whole machine in /proc: {error}"
                ));
            }
            first.run_command(task, numbering, &reports)?
        }
    };
    first.kill_the_rest()?;
    Ok(status)
}

/// The signals that `hold` passes on.
pub fn passed_on() -> SigSet {
    SIGNALS.into_iter().collect()
}

/// The message for a hook that took too long.
pub fn timed_out(option: &str, task: &Task) -> String {
    let limit = duration::format(task.hook_timeout);
    format!("the command of {option} has not ended within {limit}: killing it; see --hook-timeout")
}

/// The signals and orders that this process has got.
struct First {
    orders: File,
    signals: SignalFd,
    /// Signals that this process has got itself, and when.
    heard: Vec<(Signal, Instant)>,
    /// Signals that are to be passed on, and when.
    due: Vec<(Signal, Instant)>,
}

/// The command and its descendants.
struct Service<'a> {
    task: &'a Task,
    command: u32,
    /// The command's, once it has ended.
    status: Option<u8>,
    /// The stop command, while it runs.
    stopper: Option<u32>,
    /// Whether a signal has come that may end the command. SIGHUP may also mean "reload".
    is_ending: bool,
    is_stopping: bool,
    /// Whether the processes that outlive the command were asked to stop.
    is_rest_asked: bool,
    kill_at: Option<Instant>,
}

impl First {
    fn run_hook(&mut self, hook: &str, task: &Task) -> io::Result<u8> {
        let child = stage::child(&shell(hook), None).spawn()?.id();
        let begun = Instant::now();
        loop {
            let mut status = None;
            tree::reap(|one, code| status = status.or((one == child).then_some(code)))?;
            if let Some(status) = status {
                return Ok(status);
            }
            let Some(left) = task.hook_timeout.checked_sub(begun.elapsed()) else {
                warn(timed_out("--on-gain", task));
                return Ok(TIMED_OUT);
            };
            self.wait(Some(left))?;
            for signal in self.take_due() {
                if !self.has_got(child, signal) {
                    send(child, signal);
                }
            }
        }
    }

    fn run_command(&mut self, task: &Task, numbering: Numbering, reports: &File) -> io::Result<u8> {
        let mut service = Service::start(task, numbering)?;
        loop {
            let has_children = service.reap()?;
            if let Some(status) = service.status {
                if !has_children {
                    return Ok(status);
                }
                // A signal to all processes may end the command before its order arrives.
                let is_signalled = [Signal::SIGINT, Signal::SIGTERM].map(|it| self.has_heard(it));
                if service.is_ending || is_signalled.contains(&true) {
                    service.stop_the_rest();
                } else if !task.is_forking || status != 0 {
                    if status == 0 {
                        report(reports, ORPHANS);
                    }
                    return Ok(status);
                }
            }
            let left = service.kill_at.map(|at| at.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                warn("the command has not stopped in time: killing it; see --stop-timeout");
                return Ok(service.status.unwrap_or(KILLED));
            }
            self.wait(left)?;
            for signal in self.take_due() {
                if signal == Signal::SIGKILL {
                    return Ok(service.status.unwrap_or(KILLED));
                }
                service.on_signal(signal, self.has_got(service.command, signal))?;
            }
        }
    }

    /// Kills all descendants. The reaper deals with those that take long.
    fn kill_the_rest(&mut self) -> io::Result<()> {
        let begun = Instant::now();
        self.due.clear();
        while tree::reap(|_, _| ())? && begun.elapsed() < KILL_SPAN {
            tree::signal_all(rustix::process::Signal::KILL);
            self.wait(Some(GROUP_DELAY))?;
        }
        Ok(())
    }

    /// Waits for a signal or an order, and records it. Returns whether the guard has ended.
    fn wait(&mut self, longest: Option<Duration>) -> io::Result<bool> {
        let next =
            self.due.iter().map(|(_, due)| due.saturating_duration_since(Instant::now())).min();
        let timeout = longest.into_iter().chain(next).min().map_or(PollTimeout::NONE, |left| {
            let millis = left.as_millis() + u128::from(!left.is_zero());
            PollTimeout::try_from(millis).unwrap_or(PollTimeout::MAX)
        });
        let mut ends = [self.signals.as_fd(), self.orders.as_fd()]
            .map(|end| PollFd::new(end, PollFlags::POLLIN));
        match poll(&mut ends, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        while let Some(signal) = self.signals.read_signal()? {
            let signal = i32::try_from(signal.ssi_signo).map(Signal::try_from);
            if let Ok(Ok(signal)) = signal {
                self.heard.retain(|(other, _)| *other != signal);
                self.heard.push((signal, Instant::now()));
            }
        }
        let mut orders = [0; 64];
        match self.orders.read(&mut orders) {
            Ok(0) => return Ok(true),
            Ok(length) => orders[..length].iter().for_each(|order| self.take(*order)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    fn take(&mut self, order: u8) {
        let (signal, delay) = match Signal::try_from(i32::from(order)) {
            Ok(Signal::SIGKILL) => (Signal::SIGKILL, Duration::ZERO),
            Ok(signal) => (signal, GROUP_DELAY),
            // The time is over.
            Err(_) => (Signal::SIGTERM, Duration::ZERO),
        };
        self.due.push((signal, Instant::now() + delay));
    }

    fn take_due(&mut self) -> Vec<Signal> {
        let now = Instant::now();
        self.due.extract_if(.., |(_, due)| *due <= now).map(|(signal, _)| signal).collect()
    }

    /// Whether the child has got this signal already. One that went to all processes, as from a
    /// terminal or a service manager, has come here too.
    fn has_got(&self, child: u32, signal: Signal) -> bool {
        self.has_heard(signal) && getpgid(Some(pid(child))) == getpgid(None)
    }

    fn has_heard(&self, signal: Signal) -> bool {
        self.heard.iter().any(|(it, at)| *it == signal && at.elapsed() < GROUP_SPAN)
    }
}

impl<'a> Service<'a> {
    fn start(task: &'a Task, numbering: Numbering) -> io::Result<Self> {
        Ok(Self {
            task,
            command: numbering.spawn(&mut stage::child(&task.command, Some(task)))?,
            status: None,
            stopper: None,
            is_ending: false,
            is_stopping: false,
            is_rest_asked: false,
            kill_at: None,
        })
    }

    /// Notes the processes that have ended. Returns whether any are left.
    fn reap(&mut self) -> io::Result<bool> {
        let mut stopped = None;
        let has_children = tree::reap(|child, status| {
            if child == self.command && self.status.is_none() {
                self.status = Some(status);
            } else if self.stopper.take_if(|stopper| *stopper == child).is_some() {
                stopped = Some(status);
            }
        })?;
        if let Some(status @ 1..) = stopped {
            warn(format!("the command of --stop-command has failed with status {status}"));
            if self.status.is_none() {
                send(self.command, self.stop_signal());
            }
        }
        Ok(has_children)
    }

    /// Handles a signal for `hold`. The command `has_got` it too if it was sent to all processes.
    fn on_signal(&mut self, signal: Signal, has_got: bool) -> io::Result<()> {
        self.is_ending |= matches!(signal, Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM);
        let mut sent = signal;
        if signal == Signal::SIGTERM {
            let is_first = !std::mem::replace(&mut self.is_stopping, true);
            self.kill_within(self.task.stop_timeout);
            if let Some(hook) = &self.task.stop_command {
                if is_first {
                    self.stopper = Some(stage::child(&shell(hook), Some(self.task)).spawn()?.id());
                }
                return Ok(());
            }
            sent = self.stop_signal();
        }
        match self.status {
            None if has_got && sent == signal => {}
            None => send(self.command, sent),
            // A daemon that has forked has no known main process.
            Some(_) if !self.is_ending => signal_all(sent),
            Some(_) => {}
        }
        Ok(())
    }

    /// Asks the processes that outlive the command to stop. They come second, because a daemon such
    /// as PostgreSQL stops its children in an order of its own.
    fn stop_the_rest(&mut self) {
        self.is_ending = true;
        if self.stopper.is_none() && !std::mem::replace(&mut self.is_rest_asked, true) {
            signal_all(self.stop_signal());
        }
        self.kill_within(self.task.stop_timeout.or(Some(REST_TIMEOUT)));
    }

    fn kill_within(&mut self, limit: Option<Duration>) {
        self.kill_at = self.kill_at.or_else(|| Instant::now().checked_add(limit?));
    }

    fn stop_signal(&self) -> Signal {
        self.task.stop_signal.and_then(|it| it.try_into().ok()).unwrap_or(Signal::SIGTERM)
    }
}

fn send(child: u32, signal: Signal) {
    let signal = rustix::process::Signal::from_named_raw(signal as i32);
    signal.into_iter().for_each(|signal| tree::signal_child(child, signal));
}

fn signal_all(signal: Signal) {
    rustix::process::Signal::from_named_raw(signal as i32).into_iter().for_each(tree::signal_all);
}

const fn pid(child: u32) -> Pid {
    Pid::from_raw(child.cast_signed())
}

/// The command that runs a hook.
pub fn shell(hook: &str) -> [OsString; 3] {
    ["sh", "-c", hook].map(OsString::from)
}

/// The guard's order at the deadline. Every other order is a signal number.
pub const END: u8 = 0;
const SIGNALS: [Signal; 6] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];
/// How long a signal waits for the one that the command may have got itself.
const GROUP_DELAY: Duration = Duration::from_millis(50);
/// Signals of this age were sent together.
const GROUP_SPAN: Duration = Duration::from_secs(1);
/// How long processes that outlive the command have to stop, without `--stop-timeout`.
const REST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long this process waits for those that it has killed.
const KILL_SPAN: Duration = Duration::from_millis(200);
/// The status of a hook that took too long, the same as with `timeout`.
const TIMED_OUT: u8 = 124;
/// The status of a command that got SIGKILL.
const KILLED: u8 = 137;
