//! Asks the operator before a step that cannot be undone.

use std::io;

use crate::os::{self, IsTerminal};
use crate::text::print::print;

/// Returns whether the operator types yes. Without a terminal, the answer is no.
///
/// # Errors
/// If the question cannot be written.
pub fn ask() -> io::Result<bool> {
    if !os::stdin().is_terminal() {
        return Ok(false);
    }
    print(&"\nType yes to continue:")?;
    let mut line = String::new();
    Ok(os::stdin().read_line(&mut line).is_ok() && line.trim().eq_ignore_ascii_case("yes"))
}

/// The exit status of a command that was not confirmed.
pub const NOT_CONFIRMED_STATUS: u8 = 2;
