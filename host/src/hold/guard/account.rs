//! The user and group that run the command.

use std::ffi::{CString, OsStr};
use std::io::{self, Error};
use std::process::Command;

use clap::Args;
use nix::unistd::{Gid, User, geteuid, initgroups, setgid, setgroups, setuid};
use serde::{Deserialize, Serialize};

use super::super::{code, program};
use super::stage;
use crate::system::accounts::{find_group, find_user};

/// A user and a group, each by name or number. By default both stay as they are.
#[derive(Args, Clone, Debug, Default, Deserialize, Serialize)]
pub struct Account {
    /// Brings its own groups.
    #[arg(long)]
    pub user: Option<String>,
    /// Replaces the primary group.
    #[arg(long)]
    pub group: Option<String>,
}

impl Account {
    /// Checks that both exist, and that this process may switch to them.
    ///
    /// # Errors
    /// If either is unknown, or this process is not root.
    pub fn check(&self) -> io::Result<()> {
        let is_requested = self.user()?.is_some() | self.group()?.is_some();
        if is_requested && !geteuid().is_root() {
            return Err(Error::other("--user and --group need root"));
        }
        Ok(())
    }

    /// Checks that the account can run a program.
    ///
    /// # Errors
    /// What running it would fail with.
    pub fn check_program(&self, name: &OsStr) -> io::Result<()> {
        if self.user.is_none() && self.group.is_none() {
            return program::check(name);
        }
        match code(stage::command("check").args(self.words()).arg("--").arg(name).status()?) {
            0 => Ok(()),
            stage::BROKEN.. => Err(Error::other("cannot switch to --user and --group")),
            number => Err(Error::from_raw_os_error(number.into())),
        }
    }

    /// Its command-line arguments.
    pub(super) fn words(&self) -> impl Iterator<Item = String> {
        let user = self.user.iter().map(|user| format!("--user={user}"));
        user.chain(self.group.iter().map(|group| format!("--group={group}")))
    }

    /// Switches this process to the account, and describes it in the environment of `command`.
    pub(super) fn enter(&self, command: &mut Command) -> io::Result<()> {
        let user = self.user()?;
        let Some(group) = self.group()?.or(user.as_ref().map(|user| user.gid)) else {
            return Ok(());
        };
        setgid(group)?;
        let Some(user) = user else { return Ok(setgroups(&[group])?) };
        initgroups(&CString::new(&*user.name)?, group)?;
        command.env("USER", &user.name).env("LOGNAME", &user.name).env("HOME", &user.dir);
        Ok(setuid(user.uid)?)
    }

    fn user(&self) -> io::Result<Option<User>> {
        let Some(name) = &self.user else { return Ok(None) };
        let user = find_user(name)?;
        user.map(Some).ok_or_else(|| Error::other(format!("--user: there is no user {name:?}")))
    }

    fn group(&self) -> io::Result<Option<Gid>> {
        let Some(name) = &self.group else { return Ok(None) };
        let group = find_group(name)?;
        group.map(Some).ok_or_else(|| Error::other(format!("--group: there is no group {name:?}")))
    }
}
