//! The processes of the guard, as a hidden command of this program.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use nix::sys::prctl::{set_dumpable, set_pdeathsig};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::getppid;

use super::super::program::{self, status_of};
use super::id::{self, Numbering};
use super::{
    Account, Deadline, Marker, Reach, Task, first, nanoseconds, reach, reaper, warn, watch,
};

/// `coracle guard`.
#[derive(Args)]
pub struct GuardArguments {
    #[command(subcommand)]
    stage: Stage,
}

/// Which process this is.
#[derive(Subcommand)]
enum Stage {
    /// Tries a feature, in a process of its own because a system call filter may kill it.
    Probe { feature: Feature },
    /// Checks that an account can run a program. The status is the error number.
    Check {
        #[command(flatten)]
        account: Account,
        #[arg(last = true)]
        program: OsString,
    },
    /// The reaper.
    Reap {
        #[arg(long)]
        marker: Option<PathBuf>,
        #[command(flatten)]
        link: Link,
        #[command(flatten)]
        task: TaskArguments,
    },
    /// A reaper that runs only `--on-loss`.
    Clean {
        #[arg(long)]
        marker: Option<PathBuf>,
        #[command(flatten)]
        task: TaskArguments,
    },
    /// The guard.
    Watch {
        #[command(flatten)]
        link: Link,
        #[command(flatten)]
        task: TaskArguments,
    },
    /// The guard, as the main process of a systemd unit.
    Unit {
        fifo: PathBuf,
        #[arg(last = true)]
        units: Vec<String>,
    },
    /// The first process.
    First {
        orders: i32,
        reports: i32,
        #[arg(long)]
        hook: bool,
        #[command(flatten)]
        numbering: Numbering,
        #[command(flatten)]
        task: TaskArguments,
    },
    /// The process that executes the command.
    Run {
        parent: i32,
        #[command(flatten)]
        account: Account,
        #[arg(long)]
        sockets: bool,
        #[arg(last = true)]
        command: Vec<OsString>,
    },
}

/// Something that a system may lack or forbid.
#[derive(Clone, Copy, ValueEnum)]
enum Feature {
    Namespace,
    UserNamespace,
    Mount,
    Id,
}

/// What the guard gets from its caller: the numbers of its pipes, and its first deadline.
#[derive(Args)]
pub struct Link {
    pub orders: i32,
    pub reports: i32,
    stop: u64,
    kill: u64,
    #[arg(long)]
    pub cgroup: Option<PathBuf>,
}

/// A task on a command line.
#[derive(Args)]
struct TaskArguments {
    /// All but the command, as JSON.
    #[arg(long)]
    task: String,
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl GuardArguments {
    /// Runs the named process.
    pub fn run(&self) -> ExitCode {
        ExitCode::from(self.stage.run().unwrap_or_else(|error| {
            if !matches!(self.stage, Stage::Probe { .. }) {
                warn(format!("error: the guard of the command has failed: {error}"));
            }
            BROKEN
        }))
    }
}

impl Stage {
    fn run(&self) -> io::Result<u8> {
        let open = |marker: &Option<PathBuf>| marker.clone().map(Marker::from);
        match self {
            Self::Probe { feature } => feature.probe().map(|()| 0),
            Self::Check { account, program } => {
                account.enter(&mut Command::new(program))?;
                let Err(error) = program::check(program) else { return Ok(0) };
                error.raw_os_error().and_then(|number| number.try_into().ok()).ok_or(error)
            }
            Self::Reap { marker, link, task } => {
                reaper::run(&task.task()?, link, open(marker).as_ref())
            }
            Self::Clean { marker, task } => reaper::clean(&task.task()?, open(marker).as_ref()),
            Self::Watch { link, task } => watch::run(&task.task()?, link),
            Self::Unit { fifo, units } => watch::run_as_unit(fifo, units),
            Self::First { orders, reports, hook, numbering, task } => {
                first::run(&task.task()?, *hook, *numbering, *orders, *reports)
            }
            Self::Run { parent, account, sockets, command } => {
                become_command(*parent, account, *sockets, command)
            }
        }
    }
}

impl Feature {
    fn probe(self) -> io::Result<()> {
        match self {
            Self::Namespace => Reach::Namespace.enter(),
            Self::UserNamespace => Reach::UserNamespace.enter(),
            Self::Mount => {
                // The usual filters forbid this one, and the kill must leave no core file.
                set_dumpable(false)?;
                Ok(reach::mount_proc()?)
            }
            Self::Id => id::probe(),
        }
    }
}

impl Link {
    /// The first deadline.
    pub const fn deadline(&self) -> Deadline {
        Deadline { stop: Duration::from_nanos(self.stop), kill: Duration::from_nanos(self.kill) }
    }
}

impl Deadline {
    /// Its command-line arguments.
    pub(super) fn words(self) -> [String; 2] {
        [self.stop, self.kill].map(|it| nanoseconds(it).to_string())
    }
}

impl Task {
    /// Its command-line arguments.
    pub(super) fn words(&self) -> io::Result<Vec<OsString>> {
        let words = ["--task".into(), serde_json::to_string(self)?.into(), "--".into()];
        Ok([&words[..], &self.command].concat())
    }
}

impl TaskArguments {
    fn task(&self) -> io::Result<Task> {
        Ok(Task { command: self.command.clone(), ..serde_json::from_str(&self.task)? })
    }
}

/// This program as the given stage. It works even if an upgrade has replaced the file.
pub fn command(stage: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("coracle").args(["guard", stage]);
    command
}

/// A process that succeeds if the system has this [`Feature`].
pub fn probe(feature: &str) -> Command {
    let mut probe = command("probe");
    probe.arg(feature).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    probe
}

/// A command that dies with this process, and has no signals blocked. With a `task`, it gets that
/// task's account and sockets.
pub fn child(words: &[OsString], task: Option<&Task>) -> Command {
    let mut run = command("run");
    if let Some(task) = task {
        run.args(task.has_sockets.then_some("--sockets")).args(task.account.words());
    }
    run.arg(std::process::id().to_string()).arg("--").args(words);
    run
}

/// Executes the command, after arranging that it dies with its parent.
fn become_command(
    parent: i32,
    account: &Account,
    has_sockets: bool,
    words: &[OsString],
) -> io::Result<u8> {
    let (program, arguments) =
        words.split_first().map_or((OsStr::new(""), &[][..]), |(it, rest)| (it, rest));
    let mut command = Command::new(program);
    if has_sockets {
        command.env("LISTEN_PID", std::process::id().to_string());
    }
    // This comes first, because a change of user clears the parent-death signal.
    account.enter(&mut command)?;
    set_pdeathsig(Signal::SIGKILL)?;
    if getppid().as_raw() != parent {
        return Err(io::Error::other("its parent has ended"));
    }
    SigSet::empty().thread_set_mask()?;
    let error = command.args(arguments).exec();
    warn(format!("error: {}: {error}", program.display()));
    Ok(status_of(&error))
}

/// The guard itself has failed.
pub const BROKEN: u8 = 125;
