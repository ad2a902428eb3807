//! The processes of the guard, as a hidden command of this program.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode};
use std::time::Duration;

use clap::{Args, Subcommand};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::getppid;

use super::super::program::status_of;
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
    /// Tries whether there can be such a namespace.
    Probe {
        reach: Reach,
        #[arg(long)]
        mount: bool,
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
    /// The first process.
    First {
        orders: i32,
        reports: i32,
        #[arg(long)]
        hook: bool,
        #[command(flatten)]
        task: TaskArguments,
    },
    /// What becomes the command.
    Run {
        parent: i32,
        #[arg(long)]
        user: Option<String>,
        #[arg(long)]
        group: Option<String>,
        #[arg(long)]
        sockets: bool,
        #[arg(last = true)]
        command: Vec<OsString>,
    },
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
    /// Is the process that they name.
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
            Self::Probe { reach, mount: false } => reach.enter().map(|()| 0),
            Self::Probe { mount: true, .. } => Ok(reach::mount_proc().map(|()| 0)?),
            Self::Reap { marker, link, task } => {
                reaper::run(&task.task()?, link, open(marker).as_ref())
            }
            Self::Clean { marker, task } => reaper::clean(&task.task()?, open(marker).as_ref()),
            Self::Watch { link, task } => watch::run(&task.task()?, link),
            Self::First { orders, reports, hook, task } => {
                first::run(&task.task()?, *hook, *orders, *reports)
            }
            Self::Run { parent, user, group, sockets, command } => {
                let account = Account { user: user.clone(), group: group.clone() };
                become_command(*parent, &account, *sockets, command)
            }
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
    /// The words that name it.
    pub(super) fn words(self) -> [String; 2] {
        [self.stop, self.kill].map(|it| nanoseconds(it).to_string())
    }
}

impl Task {
    /// The words that name it.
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

/// This program as that process, also if its file was replaced since it began.
pub fn command(stage: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("coracle").args(["guard", stage]);
    command
}

/// Starts a command that dies with this process, and has no signals blocked. With a `task`, it
/// gets the account and sockets of that.
pub fn spawn(words: &[OsString], task: Option<&Task>) -> io::Result<Child> {
    let mut run = command("run");
    if let Some(Task { account: Account { user, group }, has_sockets, .. }) = task {
        run.args(has_sockets.then_some("--sockets"));
        run.args(user.iter().map(|user| format!("--user={user}")));
        run.args(group.iter().map(|group| format!("--group={group}")));
    }
    run.arg(std::process::id().to_string()).arg("--").args(words).spawn()
}

/// Runs the command in the place of this process, so that it dies with its parent.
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
        return Err(io::Error::other("it has ended"));
    }
    SigSet::empty().thread_set_mask()?;
    let error = command.args(arguments).exec();
    warn(format!("error: {}: {error}", program.display()));
    Ok(status_of(&error))
}

/// The guard itself has failed.
const BROKEN: u8 = 125;
