//! Namespaces, which decide how many of the processes the kernel kills.

use std::fs;
use std::io;
use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use super::stage;

/// Which processes end with the guard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Reach {
    /// All of the command's descendants, through a PID namespace.
    Namespace,
    /// The same for an unprivileged user, whose PID namespace needs a user namespace.
    UserNamespace,
    /// The command itself, unless it changes its user. The reaper kills the rest.
    #[default]
    Command,
}

impl Reach {
    /// Finds the best one that this system allows.
    ///
    /// # Errors
    /// When the system cannot be examined.
    pub fn find() -> io::Result<Self> {
        if probe("namespace")? {
            return Ok(Self::Namespace);
        }
        // In a user namespace a process has no privileges outside, such as that to set an address.
        let is_usable = has_no_privileges()? && probe("user-namespace")?;
        Ok(if is_usable { Self::UserNamespace } else { Self::Command })
    }

    /// Makes the next child the first process of a new namespace, if there is to be one.
    pub fn enter(self) -> io::Result<()> {
        match self {
            Self::Namespace => unshare(CloneFlags::CLONE_NEWPID)?,
            Self::UserNamespace => {
                let (user, group) = (geteuid(), getegid());
                unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWPID)?;
                fs::write("/proc/self/setgroups", "deny")?;
                fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
                fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
            }
            Self::Command => {}
        }
        Ok(())
    }

    /// Whether the namespace can have its own `/proc`, in which scripts find their processes.
    ///
    /// # Errors
    /// When the system cannot be examined.
    pub fn can_mount_proc(self) -> io::Result<bool> {
        if self != Self::Namespace {
            return Ok(false);
        }
        let mounts = read("/proc/self/mountinfo")?;
        Ok(has_shared_mounts(&mounts) && !is_proc_restricted(&mounts) && probe("mount")?)
    }
}

/// Mounts the `/proc` of this process's namespace. All other mounts stay shared with the machine.
pub fn mount_proc() -> nix::Result<()> {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(none, "/proc", none, MsFlags::MS_PRIVATE, none)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, none)
}

/// Whether mounts propagate out of a new mount namespace, as they do under systemd.
fn has_shared_mounts(mounts: &str) -> bool {
    let is_root = |line: &&str| line.split(' ').nth(4) == Some("/");
    mounts.lines().rfind(is_root).is_some_and(|line| line.contains(" shared:"))
}

/// Whether parts of `/proc` are read-only or hidden, which a new mount would undo.
fn is_proc_restricted(mounts: &str) -> bool {
    mounts.lines().any(|line| {
        let mut fields = line.split(' ').skip(4);
        let is_proc = fields.next().is_some_and(|point| Path::new(point).starts_with("/proc"));
        let is_read_only = fields.next().is_some_and(|options| options.starts_with("ro"));
        is_proc && (is_read_only || line.contains("hidepid=") || line.contains("subset="))
    })
}

fn has_no_privileges() -> io::Result<bool> {
    let status = read("/proc/self/status")?;
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    Ok(effective.is_some_and(|mask| mask.trim().bytes().all(|digit| digit == b'0')))
}

/// Reads a file of `/proc`, in which names need not be UTF-8.
fn read(path: &str) -> io::Result<String> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"));
    Ok(String::from_utf8_lossy(&fs::read(path).map_err(named)?).into_owned())
}

fn probe(name: &str) -> io::Result<bool> {
    Ok(stage::probe(name).status()?.success())
}
