//! Which processes are sure to end.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::thread;

use clap::ValueEnum;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use super::stage;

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
        let can_be_had = |reach: &Self| probe(&[reach.name()]);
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

    /// Whether the namespace can have a `/proc` of its own, as scripts expect that look for a
    /// process there.
    pub fn can_mount_proc(self) -> bool {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        // A filter for system calls may kill the process that tries.
        self == Self::Namespace
            && has_shared_mounts(&mounts)
            && !is_proc_restricted(&mounts)
            && probe(&[self.name(), "--mount"])
    }

    /// Gives the next child of the namespace's first process an id that differs from run to run.
    /// With a constant one, a daemon would take a stale pid file for a running instance.
    pub fn vary_next_id(self) -> io::Result<()> {
        if self == Self::Command || std::process::id() != 1 {
            return Ok(());
        }
        let outside = fs::read_link("/proc/self")?;
        let outside: u32 = outside.to_string_lossy().parse().map_err(io::Error::other)?;
        // The id that this process has outside: a signal sent there by the pid file hits no stranger.
        let last = outside.saturating_sub(1).to_string();
        if fs::write("/proc/sys/kernel/ns_last_pid", last).is_err() {
            // Without that privilege, each thread uses up an id.
            for _ in 0..=outside % SKIPPED_IDS {
                let _ended = thread::Builder::new().spawn(|| ())?.join();
            }
        }
        Ok(())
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

fn probe(words: &[&str]) -> bool {
    let mut probe = stage::command("probe");
    probe.args(words).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    probe.status().is_ok_and(|status| status.success())
}

/// Mounts the `/proc` of this process's namespace. All other mounts stay shared with the machine.
pub fn mount_proc() -> nix::Result<()> {
    let nothing = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(nothing, "/proc", nothing, MsFlags::MS_PRIVATE, nothing)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, nothing)
}

/// Whether what is mounted in a namespace for mounts is seen outside, as systemd has it.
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

fn has_no_privileges() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    effective.is_some_and(|mask| mask.trim().bytes().all(|digit| digit == b'0'))
}

/// At most this many ids are skipped. A prime, so that a regular stride outside reaches them all.
const SKIPPED_IDS: u32 = 251;
