//! Finds users and groups by name or number.

use std::io;

use nix::unistd::{Gid, Group, Uid, User};

/// The user with this name or number, if there is one.
pub fn find_user(name: &str) -> io::Result<Option<User>> {
    Ok(match name.parse() {
        Ok(number) => User::from_uid(Uid::from_raw(number))?,
        Err(_) => User::from_name(name)?,
    })
}

/// The group with this name, if there is one. Any number is a group.
pub fn find_group(name: &str) -> io::Result<Option<Gid>> {
    Ok(match name.parse() {
        Ok(number) => Some(Gid::from_raw(number)),
        Err(_) => Group::from_name(name)?.map(|group| group.gid),
    })
}
