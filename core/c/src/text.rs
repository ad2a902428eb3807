//! Formats `#define` lines at compile time.

pub(crate) const TEXT_BYTES: usize = 1536;

/// A string built at compile time.
pub(crate) struct Text {
    pub(crate) bytes: [u8; TEXT_BYTES],
    length: usize,
}

#[allow(clippy::indexing_slicing, reason = "evaluated at compile time")]
impl Text {
    /// Starts with a newline, so that `grep` sees the first line on its own.
    pub(crate) const EMPTY: Self = Self { bytes: [b'\n'; TEXT_BYTES], length: 1 };

    pub(crate) const fn define(self, name: &str, value: usize) -> Self {
        let mut text = self.add(b"#define ").add(name.as_bytes()).add(b" ");
        #[allow(clippy::cast_possible_truncation, reason = "a digit")]
        const fn digit(value: usize) -> u8 {
            b'0' + (value % 10) as u8
        }
        let mut scale = 1;
        while value / scale >= 10 {
            scale *= 10;
        }
        while scale > 0 {
            text = text.add(&[digit(value / scale)]);
            scale /= 10;
        }
        text.add(b"\n")
    }

    const fn add(mut self, bytes: &[u8]) -> Self {
        let mut at = 0;
        while at < bytes.len() {
            self.bytes[self.length + at] = bytes[at];
            at += 1;
        }
        self.length += bytes.len();
        self
    }
}
