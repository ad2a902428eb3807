//! Splits serial input into lines.

use heapless::Vec;

/// The line being typed. CR and LF both end it, so CRLF adds an empty line, which is skipped.
#[derive(Default)]
pub(crate) struct Line {
    bytes: Vec<u8, LINE_BYTES>,
    is_too_long: bool,
}

impl Line {
    /// Adds a byte, and returns the line if that completes it.
    pub(crate) fn push(&mut self, byte: u8) -> Option<Self> {
        match byte {
            b'\r' | b'\n' => return Some(core::mem::take(self)),
            BACKSPACE | DELETE => {
                // Remove a whole UTF-8 character.
                while self.bytes.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
            }
            CONTROL_C | CONTROL_U => *self = Self::default(),
            _ => self.is_too_long |= self.bytes.push(byte).is_err(),
        }
        None
    }

    /// The command on this line, or `None` for a blank line or a comment.
    ///
    /// The board's own output consists of comments, so a port that echoes it does no harm.
    pub(crate) fn command(&self) -> Option<Result<&str, &'static str>> {
        let bytes = self.bytes.trim_ascii_start();
        match bytes.first() {
            Some(b'#') => None,
            _ if self.is_too_long => Some(Err("the line is longer than 255 bytes")),
            None => None,
            Some(_) => {
                let text = str::from_utf8(bytes).ok().filter(|it| !it.contains(char::is_control));
                Some(text.ok_or("the line has control characters, or is not UTF-8"))
            }
        }
    }
}

const LINE_BYTES: usize = 255;
const CONTROL_C: u8 = 0x03;
const BACKSPACE: u8 = 0x08;
const CONTROL_U: u8 = 0x15;
const DELETE: u8 = 0x7f;
