//! Like `std::env`. The first process has no arguments or variables.

pub use std::env::VarError;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::PathBuf;

use super::kernel::current;

pub fn args_os() -> impl Iterator<Item = OsString> {
    current().arguments.clone().into_iter()
}

pub fn current_exe() -> io::Result<PathBuf> {
    args_os().next().map(PathBuf::from).ok_or_else(|| io::ErrorKind::NotFound.into())
}

pub fn var_os(name: impl AsRef<OsStr>) -> Option<OsString> {
    current().variables.get(name.as_ref()).cloned()
}

pub fn var(name: impl AsRef<OsStr>) -> Result<String, VarError> {
    var_os(name).ok_or(VarError::NotPresent)?.into_string().map_err(VarError::NotUnicode)
}

pub fn home_dir() -> Option<PathBuf> {
    var_os("HOME").map(PathBuf::from)
}
