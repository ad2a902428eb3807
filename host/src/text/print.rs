//! Output of a command: answers on standard output, failures on standard error.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

use crate::os;
use crate::text::logging::{self, inert};

/// Prints a line and flushes it.
///
/// # Errors
/// If standard output is closed.
pub fn print(answer: &dyn fmt::Display) -> io::Result<()> {
    let mut output = os::stdout().lock();
    writeln!(output, "{}", inert(&answer.to_string()))?;
    output.flush()
}

/// Clears the terminal, and moves the cursor to the top.
///
/// # Errors
/// If standard output is closed.
pub fn clear_screen() -> io::Result<()> {
    os::stdout().write_all(b"\x1b[2J\x1b[H")
}

/// Prints a line to standard error, after any queued log lines. It is lost if that is closed.
pub fn complain(why: impl fmt::Display) {
    logging::say(format!("{why}\n"));
}

/// Prints a command's final answer. A closed pipe is not a failure.
pub fn give(answer: &dyn fmt::Display) -> ExitCode {
    match delivered(print(answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => failed(why),
    }
}

/// Like [`give`], but writes raw bytes.
pub fn give_bytes(bytes: &[u8]) -> ExitCode {
    let mut output = os::stdout().lock();
    match delivered(output.write_all(bytes).and_then(|()| output.flush())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => failed(why),
    }
}

/// Like [`give`], for a command that took effect. A write error has its own exit status, so that
/// scripts do not repeat the command.
pub fn give_done(answer: &dyn fmt::Display) -> ExitCode {
    match delivered(print(answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            complain(format_args!("{why}; the command took effect"));
            ExitCode::from(OUTPUT_FAILED)
        }
    }
}

/// Turns a write error into a message, ignoring a closed pipe.
///
/// # Errors
/// For any other write error.
pub fn delivered(written: io::Result<()>) -> Result<(), String> {
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("error: the answer cannot be written: {error}"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Prints an error, and returns the failure status.
pub fn failed(why: impl fmt::Display) -> ExitCode {
    complain(why);
    ExitCode::FAILURE
}

/// The status of a command that took effect, but whose answer could not be written.
const OUTPUT_FAILED: u8 = 4;
