//! Reads lines of bounded length from a stream of text.

use std::io::{self, BufRead, BufReader, Read};

use coracle_server::internal::unicode::{INVALID, NOT_TEXT, Transcoder};

/// A stream of lines.
pub struct Lines<R>(BufReader<Transcoder<R>>);

/// The result of reading a line.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// A line without its newline. Nothing else is trimmed.
    Text(String),
    /// A line that was skipped, and the reason.
    Unreadable(&'static str),
    /// The end of the input.
    End,
}

impl<R: BufRead> Lines<R> {
    pub fn new(input: R) -> Self {
        Self(BufReader::new(Transcoder::new(input)))
    }

    /// Reads the next line. The last one may lack its newline.
    ///
    /// # Errors
    /// If reading fails.
    pub fn read(&mut self) -> io::Result<Line> {
        if let Some(line) = self.read_bounded()? {
            return Ok(line);
        }
        self.0.skip_until(b'\n')?;
        Ok(Line::Unreadable("the line is too long"))
    }

    /// Like [`read`](Self::read), but returns `None` as soon as the line is too long, since it may
    /// never end.
    ///
    /// # Errors
    /// If reading fails.
    pub fn read_bounded(&mut self) -> io::Result<Option<Line>> {
        let mut bytes = Vec::with_capacity(128);
        self.0.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)?;
        if bytes.len() as u64 == MAX_LINE_BYTES && !bytes.ends_with(b"\n") {
            return Ok(None);
        }
        Ok(Some(classify(str::from_utf8(&bytes).expect("the transcoder yields UTF-8"))))
    }
}

/// Reads one line without its ending, such as a password. `None` if the input is empty.
///
/// # Errors
/// If reading fails, or the line is unreadable.
pub fn first_line(input: impl BufRead) -> io::Result<Option<String>> {
    match Lines::new(input).read()? {
        Line::Text(line) => Ok(Some(line.trim_suffix('\r').to_owned())),
        Line::Unreadable(why) => Err(io::Error::new(io::ErrorKind::InvalidData, why)),
        Line::End => Ok(None),
    }
}

fn classify(line: &str) -> Line {
    // Input that was joined from several files may have a byte-order mark for each.
    let line = line.trim_prefix('\u{feff}');
    if line.is_empty() {
        Line::End
    } else if line.contains(INVALID) {
        Line::Unreadable(NOT_TEXT)
    } else if line.trim_ascii_end().contains('\r') {
        Line::Unreadable("lines end with carriage returns: end them with newlines")
    } else {
        Line::Text(line.trim_suffix('\n').to_owned())
    }
}

/// The longest line, including its newline.
pub const MAX_LINE_BYTES: u64 = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(input: &[u8]) -> Vec<Line> {
        let mut input = Lines::new(input);
        std::iter::repeat_with(|| input.read().unwrap()).take_while(|it| *it != Line::End).collect()
    }

    fn text(line: &str) -> Line {
        Line::Text(line.to_owned())
    }

    #[test]
    fn only_the_newline_is_taken_off() {
        assert_eq!(lines(b"add 10 \r\n\n get"), [text("add 10 \r"), text(""), text(" get")]);
        assert_eq!(lines(b""), []);
    }

    #[test]
    fn joined_files_may_each_have_a_mark() {
        assert_eq!(lines("\u{feff}get\n\u{feff}# two\n".as_bytes()), [text("get"), text("# two")]);
    }

    #[test]
    fn a_line_that_is_too_long_or_no_text_is_skipped_whole() {
        let mut input = "\u{20ac}".repeat(70_000).into_bytes();
        input.extend_from_slice(b"\nget\ncaf\xe9\nget\n");
        let too_long = Line::Unreadable("the line is too long");
        assert_eq!(lines(&input), [too_long, text("get"), Line::Unreadable(NOT_TEXT), text("get")]);
    }

    #[test]
    #[cfg_attr(windows, ignore = "only Unix opens a directory like a file")]
    fn a_whole_line_does_not_wait_for_more_and_an_error_is_not_the_end() {
        let half_a_line = b"\xff\xfea\0\n\0b\0";
        for (bytes, first) in [(&b"\n"[..], ""), (half_a_line, "a")] {
            let unreadable = std::fs::File::open(std::env::temp_dir()).unwrap();
            let mut input = Lines::new(BufReader::new(bytes.chain(unreadable)));
            assert_eq!(input.read().unwrap(), text(first));
            assert_eq!(input.read().unwrap_err().kind(), io::ErrorKind::IsADirectory);
        }
    }

    #[test]
    fn carriage_returns_do_not_end_lines() {
        let refused = "lines end with carriage returns: end them with newlines";
        assert_eq!(lines(b"add 5\rget\r"), [Line::Unreadable(refused)]);
        assert_eq!(lines(b"# a test\rexpect 5\r\n"), [Line::Unreadable(refused)]);
        assert_eq!(lines(b"get\r"), [text("get\r")]);
    }

    #[test]
    fn a_password_has_neither_a_mark_nor_a_line_ending() {
        let read = first_line(&b"\xef\xbb\xbf secret \r\nmore"[..]);
        assert_eq!(read.unwrap().as_deref(), Some(" secret "));
        assert_eq!(first_line(&b""[..]).unwrap(), None);
        assert_eq!(first_line(&b"caf\xe9\n"[..]).unwrap_err().to_string(), NOT_TEXT);
    }
}
