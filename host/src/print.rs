//! Output of a command: answers on standard output, failures on standard error.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

use crate::logging;

/// Writes an answer and gives it away at once.
///
/// # Errors
/// When standard output is closed.
pub fn print(answer: &dyn fmt::Display) -> io::Result<()> {
    let mut output = io::stdout().lock();
    writeln!(output, "{}", inert(&answer.to_string()))?;
    output.flush()
}

/// Escapes the control characters that a terminal would act on; newlines and tabs stay.
///
/// All messages pass through this, since paths, addresses and names in them come from outside. The
/// escapes are JSON's, so a JSON document keeps its meaning.
pub fn inert(text: &str) -> Cow<'_, str> {
    let is_active = |letter: char| letter.is_control() && !['\n', '\t'].contains(&letter);
    if !text.contains(is_active) {
        return text.into();
    }
    let escape = |letter| match is_active(letter) {
        true => format!("\\u{:04x}", u32::from(letter)),
        false => letter.to_string(),
    };
    text.chars().map(escape).collect::<String>().into()
}

/// Clears the terminal, and moves the cursor to the top.
///
/// # Errors
/// When standard output is closed.
pub fn clear_screen() -> io::Result<()> {
    io::stdout().write_all(b"\x1b[2J\x1b[H")
}

/// Bytes as hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Says what was not done and why, behind what was logged before. If standard error is closed, it is
/// lost.
pub fn complain(why: impl fmt::Display) {
    logging::say(format!("{why}\n"));
}

/// Writes the answer that a command ends with. A reader that is gone is not a failure.
pub fn give(answer: &dyn fmt::Display) -> ExitCode {
    match delivered(print(answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => failed(why),
    }
}

/// The same for bytes that are written as they are.
pub fn give_bytes(bytes: &[u8]) -> ExitCode {
    let mut output = io::stdout().lock();
    match delivered(output.write_all(bytes).and_then(|()| output.flush())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => failed(why),
    }
}

/// The same for a command that has taken effect by now, so that a script does not repeat it.
pub fn give_done(answer: &dyn fmt::Display) -> ExitCode {
    match delivered(print(answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            complain(format_args!("{why}; the command took effect"));
            ExitCode::from(UNTOLD)
        }
    }
}

/// Why an answer was not written. A reader that is gone is no reason.
///
/// # Errors
/// For all other reasons.
pub fn delivered(written: io::Result<()>) -> Result<(), String> {
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("error: the answer cannot be written: {error}"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Says why a command ends with nothing done.
pub fn failed(why: impl fmt::Display) -> ExitCode {
    complain(why);
    ExitCode::FAILURE
}

/// The status of a command that took effect, but whose answer could not be written.
const UNTOLD: u8 = 4;
