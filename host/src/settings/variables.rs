//! Environment variables that stand for switches. Unlike an unknown flag or setting, an unknown
//! variable never keeps a program from starting.

use std::ffi::OsString;
use std::io;

use crate::os::env;

/// Looks a variable up in the environment of some process.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Looks a variable up in the environment of this process.
pub fn own(name: &str) -> Option<OsString> {
    env::var_os(name)
}

/// Whether a variable turns its switch on.
///
/// # Errors
/// If its value means neither on nor off.
pub fn is_enabled(name: &str, variables: Variables<'_>) -> io::Result<bool> {
    let value = variables(name).unwrap_or_default();
    match value.to_string_lossy().trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(io::Error::other(format!("{name} is {value:?}: set it to 1 or 0"))),
    }
}

/// Stands for `--plain`.
pub const PLAIN: &str = "CORACLE_PLAIN";
/// Stands for `--memory`, unless the node has a directory.
pub const MEMORY: &str = "CORACLE_MEMORY";
/// Stands for `--http-plain`.
pub const HTTP_PLAIN: &str = "CORACLE_HTTP_PLAIN";
