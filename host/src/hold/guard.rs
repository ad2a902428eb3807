//! Runs a command that is ended in time, even if its caller hangs or dies.
//!
//! Three processes stand between the caller and the command, all of them this program:
//!
//! - The **reaper** adopts every orphan below it. When the guard has ended, it kills what is left,
//!   confirms that it is gone, and runs `--on-loss`. A kernel timer resumes it if it is stopped.
//! - The **guard** has a kernel timer that kills it. Each renewal of the lock moves that timer.
//! - The **first process** runs `--on-gain` or the command, and dies with the guard. If the system
//!   allows it, the command's is the first of a PID namespace, whose processes all die with it.
//!
//! If the caller dies, the guard asks the command to stop at once.
//!
//! A guard can also be the main process of a systemd unit, and get its orders through a FIFO.
//! It kills the units that are bound to that one before it exits. If it cannot, systemd takes the
//! reaper's part.

mod account;
mod cgroup;
mod first;
mod fuse;
mod id;
mod marker;
mod reach;
mod reaper;
mod stage;
mod tree;
pub mod units;
mod watch;

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde::{Deserialize, Serialize};

use cgroup::Cgroup;

use crate::system::threads;

pub use account::Account;
pub use fuse::Fuse;
pub use marker::{Cleanup, Marker};
pub use reach::Reach;
pub use stage::GuardArguments;

/// What runs under the guard.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Task {
    /// Runs in a shell first. If it fails, the command is not run.
    pub on_gain: Option<String>,
    /// The command with its arguments. Without one, nothing runs until the end is asked for.
    #[serde(skip)]
    pub command: Vec<OsString>,
    /// Runs in a shell last, whatever has happened before.
    pub on_loss: Option<String>,
    /// A failed `on_loss` is retried for this long, while the caller is alive.
    pub on_loss_retry: Duration,
    /// A hook is killed after this time.
    pub hook_timeout: Duration,
    /// Which processes the kernel ends.
    pub reach: Reach,
    /// Whether `/proc` is mounted for the namespace.
    pub has_own_proc: bool,
    /// Whether the command is told that the sockets of a service manager are its own.
    pub has_sockets: bool,
    /// Who runs the command and the stop command.
    pub account: Account,
    /// Whether the task lasts until the command's last descendant has ended.
    pub is_forking: bool,
    /// The signal that asks the command to stop, if not SIGTERM.
    pub stop_signal: Option<i32>,
    /// Runs in a shell instead of that signal.
    pub stop_command: Option<String>,
    /// Everything is killed this long after it was asked to stop.
    pub stop_timeout: Option<Duration>,
}

/// A task's deadlines, as time since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// When it is asked to stop. Later renewals are ignored.
    pub stop: Duration,
    /// When the kernel kills it.
    pub kill: Duration,
}

/// An event in the life of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskEvent {
    /// `--on-gain` has failed, so the command is not run.
    Failed,
    /// The deadline has passed, so the command is asked to stop.
    Late,
    /// The command has ended by itself, and the processes that it left are killed.
    Orphans,
    /// The guard was killed. Its processes may still run.
    Killed,
    /// Some processes have outlived SIGKILL so far.
    Survivors,
    /// `--on-loss` has failed, and is retried.
    Retrying,
    /// `--on-loss` has failed for the last time.
    Unclean,
    /// The last report: the task's status, or `None` if its processes are not known to be gone.
    Ended(Option<u8>),
}

/// A running task.
#[derive(Clone, Debug)]
pub struct Guarded {
    orders: Arc<PipeWriter>,
}

/// Environment variables to set, or to remove.
pub type Environment<'a> = [(&'a str, Option<String>)];

impl Guarded {
    /// Starts a task. Its `marker` is set until `--on-loss` has run.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(
        task: &Task,
        deadline: Deadline,
        environment: &Environment<'_>,
        marker: Option<&Marker>,
    ) -> io::Result<(Self, Receiver<TaskEvent>)> {
        let (orders_reader, orders) = io::pipe()?;
        let (mut reports, reports_writer) = io::pipe()?;
        let needs_cgroup = task.reach == Reach::Command && !task.command.is_empty();
        let cgroup = needs_cgroup.then(Cgroup::create).flatten();
        let mut reaper = with_environment("reap", environment, marker);
        reaper.arg(inherit(&orders_reader)?).arg(inherit(&reports_writer)?).args(deadline.words());
        reaper.args(option("--cgroup", cgroup.as_ref().map(Cgroup::path)));
        let reaper = reaper.args(task.words()?).spawn();
        let mut reaper = reaper.inspect_err(|_| cgroup.iter().for_each(Cgroup::remove))?;
        drop((orders_reader, reports_writer));

        let guarded = Self { orders: Arc::new(orders) };
        let (sender, receiver) = channel();
        let (killer, end_sender) = (guarded.clone(), sender.clone());
        let reader = threads::spawn("reports", move || {
            let (mut byte, mut is_gone) = ([0], false);
            while reports.read_exact(&mut byte).is_ok() {
                is_gone |= byte[0] == GONE;
                if let Some((_, report)) = REPORTS.iter().find(|(code, _)| *code == byte[0]) {
                    // The caller may have ended.
                    let _sent = sender.send(*report);
                }
            }
            is_gone
        })?;
        threads::spawn("reaper", move || {
            let status = reaper.wait().ok().filter(|status| status.code().is_some());
            // If the reaper was killed, the command must not go on without it.
            killer.kill();
            cgroup.iter().for_each(Cgroup::kill);
            let is_gone = reader.join().unwrap_or(false);
            cgroup.iter().for_each(Cgroup::remove);
            let _sent =
                end_sender.send(TaskEvent::Ended(status.filter(|_| is_gone).map(super::code)));
        })?;
        Ok((guarded, receiver))
    }

    /// Creates the FIFO that `coracle guard unit` reads, with a first deadline in it. That guard
    /// ends once this value is dropped.
    ///
    /// # Errors
    /// When the FIFO exists already, or cannot be created.
    #[cfg_attr(not(feature = "service"), expect(dead_code, reason = "only services use it"))]
    pub fn through_fifo(path: &Path, deadline: Deadline) -> io::Result<Self> {
        mkfifo(path, Mode::S_IRUSR | Mode::S_IWUSR)?;
        // Opening it for reading too keeps `open` from waiting for the guard.
        let mut options = File::options();
        let fifo = options.read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits());
        let guarded = Self { orders: Arc::new(OwnedFd::from(fifo.open(path)?).into()) };
        guarded.renew(deadline);
        Ok(guarded)
    }

    /// Extends the deadline, unless the task was asked to stop.
    pub fn renew(&self, deadline: Deadline) {
        self.order(nanoseconds(deadline.stop), nanoseconds(deadline.kill));
    }

    /// Asks the task to stop. Its last deadline still applies.
    pub fn end(&self) {
        self.order(0, 0);
    }

    /// Kills the command and its descendants.
    pub fn kill(&self) {
        self.forward(Signal::SIGKILL as i32);
    }

    /// Forwards a signal to the hook or command, unless that got it too, as from a terminal.
    pub fn forward(&self, signal: i32) {
        self.order(0, u64::from(signal.unsigned_abs()));
    }

    fn order(&self, first: u64, second: u64) {
        let mut order = [0; ORDER_BYTES];
        order[..8].copy_from_slice(&first.to_le_bytes());
        order[8..].copy_from_slice(&second.to_le_bytes());
        // A guard that has ended needs no order, and its end is reported.
        let _written = (&*self.orders).write_all(&order);
    }
}

/// The process that runs only the task's `--on-loss`. With a `marker`, it does so only if that is
/// set and has no owner.
///
/// # Errors
/// When the task cannot be encoded.
pub fn cleanup(
    task: &Task,
    environment: &Environment<'_>,
    marker: Option<&Marker>,
) -> io::Result<Command> {
    let mut command = with_environment("clean", environment, marker);
    command.args(task.words()?);
    Ok(command)
}

fn with_environment(
    stage: &str,
    environment: &Environment<'_>,
    marker: Option<&Marker>,
) -> Command {
    let mut command = stage::command(stage);
    command.args(option("--marker", marker.map(Marker::path)));
    for (name, value) in environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

fn option(name: &str, path: Option<&Path>) -> Option<OsString> {
    let mut word = OsString::from(format!("{name}="));
    word.push(path?);
    Some(word)
}

/// Writes a line to standard error, unless that would block.
fn warn(line: impl Display) {
    let errors = io::stderr();
    let mut fds = [PollFd::new(errors.as_fd(), PollFlags::POLLOUT)];
    if poll(&mut fds, WARN_MILLISECONDS) == Ok(1) {
        // If it is closed there is nobody to tell.
        let _written = errors.lock().write_all(format!("{line}\n").as_bytes());
    }
}

/// Sends a report. The caller may have died.
fn report(mut reports: &File, report: u8) {
    let _sent = reports.write_all(&[report]);
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Lets the next child inherit one end of a pipe, and returns its descriptor number.
fn inherit(end: &(impl AsRawFd + AsFd)) -> io::Result<String> {
    fcntl(end, FcntlArg::F_SETFD(FdFlag::empty()))?;
    Ok(end.as_raw_fd().to_string())
}

/// Reopens an inherited end of a pipe as non-blocking and close-on-exec.
fn inherited(number: i32, is_writer: bool) -> io::Result<File> {
    let file = File::options()
        .read(!is_writer)
        .write(is_writer)
        .custom_flags(OFlag::O_NONBLOCK.bits())
        .open(format!("/proc/self/fd/{number}"))?;
    nix::unistd::close(number)?;
    Ok(file)
}

/// The variable that holds the fencing token.
pub const TOKEN: &str = "CORACLE_TOKEN";
/// The pause before a failed `--on-loss` runs again.
pub const RETRY_AFTER: Duration = Duration::from_secs(1);
const ORDER_BYTES: usize = 16;
const FAILED: u8 = b'f';
const LATE: u8 = b't';
const ORPHANS: u8 = b'o';
const KILLED: u8 = b'k';
const SURVIVORS: u8 = b's';
const RETRYING: u8 = b'r';
const UNCLEAN: u8 = b'u';
/// The reaper has no descendant left.
const GONE: u8 = b'g';
const REPORTS: [(u8, TaskEvent); 7] = [
    (FAILED, TaskEvent::Failed),
    (LATE, TaskEvent::Late),
    (ORPHANS, TaskEvent::Orphans),
    (KILLED, TaskEvent::Killed),
    (SURVIVORS, TaskEvent::Survivors),
    (RETRYING, TaskEvent::Retrying),
    (UNCLEAN, TaskEvent::Unclean),
];
/// How long a warning waits for standard error to become writable.
const WARN_MILLISECONDS: u8 = 100;
