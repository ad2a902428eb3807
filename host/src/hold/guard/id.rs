//! The command's process id in its PID namespace.
//!
//! With a constant id, a daemon would take a stale pid file for a running instance. With different
//! ids inside and outside, a signal sent by the pid file would reach another process.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::thread;
use std::time::Duration;

use clap::Args;
use nix::errno::Errno;
use nix::libc;

use super::{Reach, stage, warn};

/// How the first process of a namespace numbers its children.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Numbering {
    /// A recent process id outside the namespace; none without a namespace.
    #[arg(long)]
    id: Option<u32>,
    /// Whether that id is free, and the command can have it on both sides.
    #[arg(long)]
    is_shared: bool,
}

impl Numbering {
    /// Chooses the numbering. The guard calls this just before it creates the namespace.
    pub fn choose(reach: Reach) -> io::Result<Self> {
        match reach {
            Reach::Command => Ok(Self::default()),
            // Choosing an id outside takes privileges outside.
            Reach::UserNamespace => Ok(Self { id: Some(process::id()), is_shared: false }),
            Reach::Namespace => {
                // The kernel does not hand out the probe's id again until the ids wrap around.
                let mut probe = stage::probe("id").spawn()?;
                let is_shared = probe.wait()?.success();
                if !is_shared {
                    warn(format!("{ID_MISMATCH_WARNING}: clone3 with set_tid is not available"));
                }
                Ok(Self { id: Some(probe.id()), is_shared })
            }
        }
    }

    /// Its command-line arguments.
    pub fn words(self) -> impl Iterator<Item = String> {
        let id = self.id.map(|id| format!("--id={id}"));
        id.into_iter().chain(self.is_shared.then(|| "--is-shared".to_owned()))
    }

    /// Makes the ids of this process's descendants differ from run to run.
    pub fn vary(self) -> io::Result<()> {
        let Some(id) = self.id else { return Ok(()) };
        if fs::write("/proc/sys/kernel/ns_last_pid", (id - 1).to_string()).is_err() {
            // Without that privilege, each thread uses up an id.
            for _ in 0..=id % SKIPPED_IDS {
                let _ended = thread::Builder::new().spawn(|| ())?.join();
            }
        }
        Ok(())
    }

    /// Starts the command, and returns its id. This process must have no other thread.
    pub fn spawn(self, command: &mut Command) -> io::Result<u32> {
        if let Some(id) = self.id.filter(|_| self.is_shared) {
            let mut forked = fork_as(&[id, id]);
            // A thread that was joined keeps its id for another instant.
            for _ in 0..RETRIES {
                if forked.as_ref().is_err_and(|error| error.kind() == ErrorKind::AlreadyExists) {
                    thread::sleep(Duration::from_millis(10));
                    forked = fork_as(&[id, id]);
                }
            }
            match forked {
                Ok(Side::Parent) => return Ok(id),
                Ok(Side::Child) => {
                    warn(format!("error: the command cannot be started: {}", command.exec()));
                    process::exit(stage::BROKEN.into());
                }
                Err(error) => warn(format!("{ID_MISMATCH_WARNING}: {error}")),
            }
        }
        Ok(command.spawn()?.id())
    }
}

/// Checks that this process may choose a child's id, by asking for one that is taken.
pub fn probe() -> io::Result<()> {
    match fork_as(&[process::id()]) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

enum Side {
    Parent,
    Child,
}

/// Forks a child with these ids, from the innermost namespace outwards. Needs Linux 5.5.
#[expect(unsafe_code, reason = "neither std, nix nor rustix wraps clone3")]
fn fork_as(ids: &[u32]) -> io::Result<Side> {
    let arguments = CloneArguments {
        exit_signal: libc::SIGCHLD.unsigned_abs().into(),
        set_tid: ids.as_ptr().expose_provenance() as u64,
        set_tid_size: ids.len() as u64,
        ..CloneArguments::default()
    };
    // SAFETY: The kernel only reads `arguments` and `ids`, which outlive the call. Without flags
    // this is a fork, so the child has its own copy of the memory. The guard's processes have one
    // thread, so no lock in that copy is held.
    let child = unsafe {
        libc::syscall(libc::SYS_clone3, &raw const arguments, size_of::<CloneArguments>())
    };
    Ok(if Errno::result(child)? == 0 { Side::Child } else { Side::Parent })
}

/// The kernel's `struct clone_args` as of Linux 5.5. The libc crate lacks it on 32-bit targets.
#[derive(Default)]
#[repr(C, align(8))]
struct CloneArguments {
    flags: u64,
    pidfd: u64,
    child_tid: u64,
    parent_tid: u64,
    exit_signal: u64,
    stack: u64,
    stack_size: u64,
    tls: u64,
    set_tid: u64,
    set_tid_size: u64,
}

const ID_MISMATCH_WARNING: &str = "the command's process id is not valid outside its namespace";
/// At most this many ids are skipped. A prime, so that a regular stride outside reaches them all.
const SKIPPED_IDS: u32 = 251;
const RETRIES: u32 = 10;
