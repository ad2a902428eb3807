//! Signals and reaps the descendants of this process.
//!
//! Only for processes of the guard. They have one thread, and no children but those they started or
//! adopted, whereas `hold` may have inherited some.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Once;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, geteuid, getpid, kill_process, pidfd_send_signal, wait,
};

use super::warn;

/// Reaps the children that have ended, and passes each to `ended` with its status as a shell
/// reports it. Returns whether any are left.
pub fn reap(mut ended: impl FnMut(u32, u8)) -> io::Result<bool> {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((child, status))) => {
                let signal = status.terminating_signal().map(|signal| 128 + signal);
                let code = status.exit_status().or(signal).and_then(|it| u8::try_from(it).ok());
                ended(child.as_raw_pid().unsigned_abs(), code.unwrap_or(1));
            }
            Ok(None) => return Ok(true),
            Err(Errno::CHILD) => return Ok(false),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Signals a child that was not reaped yet. If it is a [wrapper](Process::is_wrapper), signals the
/// process that it wraps instead.
pub fn signal_child(child: u32, signal: Signal) {
    let children = Process::own_children();
    let wrapper = children.into_iter().find(|it| it.has_id(child) && it.is_wrapper());
    let Some(wrapper) = wrapper else {
        // If it has ended, that is seen next.
        let _sent = Pid::from_raw(child.cast_signed()).map(|child| kill_process(child, signal));
        return;
    };
    let mut unvisited = wrapper.children();
    while let Some(process) = unvisited.pop() {
        if process.is_wrapper() {
            unvisited.extend(process.children());
        } else {
            process.signal(signal);
        }
    }
}

/// Signals every descendant; wrappers get only SIGKILL. A process that forks meanwhile, or that
/// this user may not signal, can be missed: only [`reap`] tells that all are gone.
pub fn signal_all(signal: Signal) {
    let (is_kill, is_init) = (signal == Signal::KILL, getpid().is_init());
    // All are found before any is signalled, since an orphan moves to another parent.
    let mut all = if is_kill && is_init { Vec::new() } else { descendants() };
    let found = all.len();
    all.retain(|process| is_kill || !process.is_wrapper());
    if is_init && all.len() == found {
        // This reaches every process in the namespace, and none outside.
        let signal = nix::sys::signal::Signal::try_from(signal.as_raw()).ok();
        let _sent = nix::sys::signal::kill(nix::unistd::Pid::from_raw(-1), signal);
        return;
    }
    all.iter().for_each(|process| process.signal(signal));
}

fn descendants() -> Vec<Process> {
    let (mut unvisited, mut all) = (Process::own_children(), Vec::new());
    while let Some(process) = unvisited.pop() {
        unvisited.extend(process.children());
        all.push(process);
    }
    all
}

/// A descendant, by a handle that can never refer to another process. It also works if `/proc`
/// belongs to an outer namespace.
enum Process {
    /// Its id in `/proc`, which it keeps until this process reaps it. It takes no descriptor, so
    /// any number of processes can be killed, generation by generation.
    Child(Pid),
    /// Its open directory in `/proc`.
    Other(File),
}

impl Process {
    fn own_children() -> Vec<Self> {
        list_children(Path::new("/proc/self")).into_iter().map(Self::Child).collect()
    }

    fn children(&self) -> Vec<Self> {
        let open = |child| Some((child, ok_or_warn(File::open(Self::Child(child).path()))?));
        let opened: Vec<_> = list_children(&self.path()).into_iter().filter_map(open).collect();
        // An id may have been reused before it was opened.
        let current = list_children(&self.path());
        let opened = opened.into_iter().filter(|(child, _)| current.contains(child));
        opened.map(|(_, directory)| Self::Other(directory)).collect()
    }

    /// Whether it is `runuser` or `su` with a child. These answer SIGTERM by killing that child
    /// 2 s later, and swallow other signals. They exit when the child does.
    fn is_wrapper(&self) -> bool {
        // Only root may signal the child.
        geteuid().is_root()
            && self.read("comm").is_some_and(|name| matches!(name.trim_end(), "runuser" | "su"))
            && !list_children(&self.path()).is_empty()
    }

    /// Whether it has this id in its own namespace.
    fn has_id(&self, id: u32) -> bool {
        self.read("status").is_some_and(|status| {
            let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
            ids.and_then(|ids| ids.split_whitespace().last()?.parse().ok()) == Some(id)
        })
    }

    fn signal(&self, signal: Signal) {
        // It may have ended, or belong to another user. Its parent waits for it either way.
        let _sent = match self {
            Self::Child(child) if has_own_proc() => kill_process(*child, signal),
            Self::Child(_) => {
                let Some(directory) = ok_or_warn(File::open(self.path())) else { return };
                pidfd_send_signal(directory, signal)
            }
            Self::Other(directory) => pidfd_send_signal(directory, signal),
        };
    }

    fn read(&self, name: &str) -> Option<String> {
        let bytes = ok_or_warn(fs::read(self.path().join(name)))?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn path(&self) -> PathBuf {
        PathBuf::from(match self {
            Self::Child(child) => format!("/proc/{}", child.as_raw_pid()),
            Self::Other(directory) => format!("/proc/self/fd/{}", directory.as_raw_fd()),
        })
    }
}

/// Whether the ids in `/proc` are those of this process's namespace.
fn has_own_proc() -> bool {
    let own = getpid().as_raw_pid().to_string();
    ok_or_warn(fs::read_link("/proc/self")).is_some_and(|link| link.as_os_str() == own.as_str())
}

fn list_children(parent: &Path) -> Vec<Pid> {
    let threads =
        ok_or_warn(fs::read_dir(parent.join("task"))).into_iter().flatten().filter_map(ok_or_warn);
    let lists = threads.filter_map(|it| ok_or_warn(fs::read_to_string(it.path().join("children"))));
    let numbers = lists.collect::<Vec<_>>().join(" ");
    numbers.split_whitespace().filter_map(|number| Pid::from_raw(number.parse().ok()?)).collect()
}

/// The result of a read in `/proc`. Warns once of any error other than an ended process. The search
/// continues, because the other processes must still get their signal.
fn ok_or_warn<T>(read: io::Result<T>) -> Option<T> {
    static WARNING: Once = Once::new();
    let warn_of = |error: &io::Error| {
        if error.kind() != ErrorKind::NotFound && Errno::from_io_error(error) != Some(Errno::SRCH) {
            WARNING.call_once(|| warn(format!("some processes may miss a signal: /proc: {error}")));
        }
    };
    read.inspect_err(warn_of).ok()
}
