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
    let mut handled = forwarded_signals();
    handled.add(Signal::SIGCHLD);
    handled.thread_block()?;
    let signals = SignalFd::with_flags(&handled, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let mut first = FirstProcess { orders, signals, received: Vec::new(), due: Vec::new() };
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
    first.kill_survivors()?;
    Ok(status)
}

/// The signals that `hold` passes on.
pub fn forwarded_signals() -> SigSet {
    SIGNALS.into_iter().collect()
}

/// The message for a hook that took too long.
pub fn timed_out(option: &str, task: &Task) -> String {
    let limit = duration::format(task.hook_timeout);
    format!("the command of {option} has not ended within {limit}: killing it; see --hook-timeout")
}

/// The signals and orders that this process has received.
struct FirstProcess {
    orders: File,
    signals: SignalFd,
    /// Signals that this process has received directly, and when.
    received: Vec<(Signal, Instant)>,
    /// Signals to forward, and when.
    due: Vec<(Signal, Instant)>,
}

/// The command and its descendants.
struct Service<'a> {
    task: &'a Task,
    command: u32,
    /// The command's exit status, once it has ended.
    status: Option<u8>,
    /// The stop command, while it runs.
    stop_command_id: Option<u32>,
    /// Whether a signal has come that may end the command. SIGHUP may also mean "reload".
    is_ending: bool,
    is_stopping: bool,
    /// Whether the processes that outlive the command were asked to stop.
    are_survivors_signalled: bool,
    kill_at: Option<Instant>,
}

impl FirstProcess {
    fn run_hook(&mut self, hook: &str, task: &Task) -> io::Result<u8> {
        let child = stage::child(&shell(hook), None).spawn()?.id();
        let started = Instant::now();
        loop {
            let mut status = None;
            tree::reap(|ended, code| status = status.or((ended == child).then_some(code)))?;
            if let Some(status) = status {
                return Ok(status);
            }
            let Some(remaining) = task.hook_timeout.checked_sub(started.elapsed()) else {
                warn(timed_out("--on-gain", task));
                return Ok(TIMED_OUT);
            };
            self.wait(Some(remaining))?;
            for signal in self.take_due() {
                if !self.child_has_signal(child, signal) {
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
                let is_signalled =
                    [Signal::SIGINT, Signal::SIGTERM].map(|it| self.has_received(it));
                if service.is_ending || is_signalled.contains(&true) {
                    service.stop_survivors();
                } else if !task.is_forking || status != 0 {
                    if status == 0 {
                        report(reports, ORPHANS);
                    }
                    return Ok(status);
                }
            }
            let remaining = service.kill_at.map(|at| at.saturating_duration_since(Instant::now()));
            if remaining.is_some_and(|remaining| remaining.is_zero()) {
                warn("the command has not stopped in time: killing it; see --stop-timeout");
                return Ok(service.status.unwrap_or(KILLED));
            }
            self.wait(remaining)?;
            for signal in self.take_due() {
                if signal == Signal::SIGKILL {
                    return Ok(service.status.unwrap_or(KILLED));
                }
                service.on_signal(signal, self.child_has_signal(service.command, signal))?;
            }
        }
    }

    /// Kills all descendants. The reaper deals with those that take long.
    fn kill_survivors(&mut self) -> io::Result<()> {
        let started = Instant::now();
        self.due.clear();
        while tree::reap(|_, _| ())? && started.elapsed() < KILL_WAIT {
            tree::signal_all(rustix::process::Signal::KILL);
            self.wait(Some(GROUP_DELAY))?;
        }
        Ok(())
    }

    /// Waits for a signal or an order, and records it. Returns whether the guard has ended.
    fn wait(&mut self, limit: Option<Duration>) -> io::Result<bool> {
        let next =
            self.due.iter().map(|(_, due)| due.saturating_duration_since(Instant::now())).min();
        let timeout = limit.into_iter().chain(next).min().map_or(PollTimeout::NONE, |remaining| {
            let millis = remaining.as_millis() + u128::from(!remaining.is_zero());
            PollTimeout::try_from(millis).unwrap_or(PollTimeout::MAX)
        });
        let mut fds = [self.signals.as_fd(), self.orders.as_fd()]
            .map(|end| PollFd::new(end, PollFlags::POLLIN));
        match poll(&mut fds, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        while let Some(signal) = self.signals.read_signal()? {
            let signal = i32::try_from(signal.ssi_signo).map(Signal::try_from);
            if let Ok(Ok(signal)) = signal {
                self.received.retain(|(other, _)| *other != signal);
                self.received.push((signal, Instant::now()));
            }
        }
        let mut orders = [0; 64];
        match self.orders.read(&mut orders) {
            Ok(0) => return Ok(true),
            Ok(length) => orders[..length].iter().for_each(|order| self.queue_order(*order)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    fn queue_order(&mut self, order: u8) {
        let (signal, delay) = match Signal::try_from(i32::from(order)) {
            Ok(Signal::SIGKILL) => (Signal::SIGKILL, Duration::ZERO),
            Ok(signal) => (signal, GROUP_DELAY),
            // The deadline has passed.
            Err(_) => (Signal::SIGTERM, Duration::ZERO),
        };
        self.due.push((signal, Instant::now() + delay));
    }

    fn take_due(&mut self) -> Vec<Signal> {
        let now = Instant::now();
        self.due.extract_if(.., |(_, due)| *due <= now).map(|(signal, _)| signal).collect()
    }

    /// Whether the child has received this signal already. One that was sent to the whole group, as
    /// by a terminal or a service manager, has arrived here too.
    fn child_has_signal(&self, child: u32, signal: Signal) -> bool {
        self.has_received(signal) && getpgid(Some(pid(child))) == getpgid(None)
    }

    fn has_received(&self, signal: Signal) -> bool {
        self.received.iter().any(|(it, at)| *it == signal && at.elapsed() < GROUP_WINDOW)
    }
}

impl<'a> Service<'a> {
    fn start(task: &'a Task, numbering: Numbering) -> io::Result<Self> {
        Ok(Self {
            task,
            command: numbering.spawn(&mut stage::child(&task.command, Some(task)))?,
            status: None,
            stop_command_id: None,
            is_ending: false,
            is_stopping: false,
            are_survivors_signalled: false,
            kill_at: None,
        })
    }

    /// Notes the processes that have ended. Returns whether any are left.
    fn reap(&mut self) -> io::Result<bool> {
        let mut stopped = None;
        let has_children = tree::reap(|child, status| {
            if child == self.command && self.status.is_none() {
                self.status = Some(status);
            } else if self
                .stop_command_id
                .take_if(|stop_command_id| *stop_command_id == child)
                .is_some()
            {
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

    /// Handles a signal for `hold`. With `child_has_signal`, it was sent to the command too.
    fn on_signal(&mut self, signal: Signal, child_has_signal: bool) -> io::Result<()> {
        self.is_ending |= matches!(signal, Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM);
        let mut sent = signal;
        if signal == Signal::SIGTERM {
            let is_first = !std::mem::replace(&mut self.is_stopping, true);
            self.kill_within(self.task.stop_timeout);
            if let Some(hook) = &self.task.stop_command {
                if is_first {
                    self.stop_command_id =
                        Some(stage::child(&shell(hook), Some(self.task)).spawn()?.id());
                }
                return Ok(());
            }
            sent = self.stop_signal();
        }
        match self.status {
            None if child_has_signal && sent == signal => {}
            None => send(self.command, sent),
            // A daemon that has forked has no known main process.
            Some(_) if !self.is_ending => signal_all(sent),
            Some(_) => {}
        }
        Ok(())
    }

    /// Asks the processes that outlive the command to stop. They come second, because a daemon such
    /// as PostgreSQL stops its children in an order of its own.
    fn stop_survivors(&mut self) {
        self.is_ending = true;
        if self.stop_command_id.is_none()
            && !std::mem::replace(&mut self.are_survivors_signalled, true)
        {
            signal_all(self.stop_signal());
        }
        self.kill_within(self.task.stop_timeout.or(Some(SURVIVOR_TIMEOUT)));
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
/// How long forwarding waits, in case the command has received the signal directly.
const GROUP_DELAY: Duration = Duration::from_millis(50);
/// Signals within this window count as sent together.
const GROUP_WINDOW: Duration = Duration::from_secs(1);
/// How long processes that outlive the command have to stop, without `--stop-timeout`.
const SURVIVOR_TIMEOUT: Duration = Duration::from_secs(30);
/// How long this process waits for those that it has killed.
const KILL_WAIT: Duration = Duration::from_millis(200);
/// The status of a hook that took too long, the same as with `timeout`.
const TIMED_OUT: u8 = 124;
/// The status of a command that got SIGKILL.
const KILLED: u8 = 137;
