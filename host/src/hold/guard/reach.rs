//! Which processes are sure to end.

use std::fs;
use std::io;
use std::process::Stdio;

use clap::ValueEnum;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use super::{stage, warn};

/// Which processes end with the guard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum Reach {
    /// All that the command has started, as they have a PID namespace of their own.
    Namespace,
    /// The same for a user without privileges: the PID namespace needs a user namespace.
    UserNamespace,
    /// The command itself, unless it changes its user. The reaper kills the rest.
    #[default]
    Command,
}

impl Reach {
    /// The best one that this system allows.
    pub fn find() -> Self {
        let can_be_had = |reach: &Self| {
            let mut probe = stage::command("probe");
            probe
                .arg(reach.name())
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            probe.status().is_ok_and(|status| status.success())
        };
        if can_be_had(&Self::Namespace) {
            return Self::Namespace;
        }
        // In a user namespace a process has no privileges outside, such as that to set an address.
        let is_wanted = has_no_privileges() && can_be_had(&Self::UserNamespace);
        if is_wanted { Self::UserNamespace } else { Self::Command }
    }

    /// Has the next process that this one starts be the first in a namespace, if that is meant.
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

    /// Has this process, as the first of a namespace, and its descendants see themselves in `/proc`, as scripts
    /// expect that look for a process there. Without it they see those of the whole machine.
    pub fn show(self) {
        let shown = match self {
            Self::Namespace if has_shared_mounts() => show_namespace(),
            // Nobody outside would see what the command mounts, or it may not mount anything.
            Self::Namespace | Self::UserNamespace | Self::Command => return,
        };
        if let Err(error) = shown {
            warn(format!("the command sees the processes of the whole machine in /proc: {error}"));
        }
    }

    /// As it stands on a command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::UserNamespace => "user-namespace",
            Self::Command => "command",
        }
    }
}

/// All mounts but this one stay shared with the machine.
fn show_namespace() -> nix::Result<()> {
    let nothing = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(nothing, "/proc", nothing, MsFlags::MS_PRIVATE, nothing)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, nothing)
}

/// Whether what is mounted in a namespace for mounts is seen outside, as systemd has it.
fn has_shared_mounts() -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let is_root = |line: &&str| line.split(' ').nth(4) == Some("/");
    mounts.lines().rfind(is_root).is_some_and(|line| line.contains(" shared:"))
}

fn has_no_privileges() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    effective.is_some_and(|mask| mask.trim().bytes().all(|digit| digit == b'0'))
}
