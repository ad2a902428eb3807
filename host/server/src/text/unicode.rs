//! Turns bytes into text: UTF-8, or what a byte-order mark says.
//!
//! Text has no zero bytes, so UTF-16 without a mark is refused rather than misread.

use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, Read};
use std::mem;

use encoding_rs::{Decoder, DecoderResult, UTF_8};
use zeroize::Zeroizing;

/// Decodes the contents of a file, and drops its byte-order mark. It leaves no copies behind, since
/// the file may hold keys.
///
/// # Errors
/// Names the first line that is not text.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut text = Zeroizing::new(transcode(&mut UTF_8.new_decoder(), bytes, true));
    match text.split('\n').position(|line| line.contains(INVALID)) {
        Some(before) => {
            Err(io::Error::new(ErrorKind::InvalidData, format!("line {}: {NOT_TEXT}", before + 1)))
        }
        None => Ok(mem::take(&mut text)),
    }
}

/// Decodes a stream like [`decode`], and yields UTF-8. It never waits for more than a character.
///
/// What is not text becomes [`INVALID`], so that the reader can refuse that line and go on.
pub struct Transcoder<R> {
    input: R,
    /// `None` once the input has ended.
    decoder: Option<Decoder>,
    decoded: VecDeque<u8>,
}

impl<R: BufRead> Transcoder<R> {
    /// Wraps the input, without reading from it.
    pub fn new(input: R) -> Self {
        Self { input, decoder: Some(UTF_8.new_decoder()), decoded: VecDeque::new() }
    }
}

impl<R: BufRead> Read for Transcoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.input.fill_buf()?;
            self.decoded = transcode(decoder, bytes, bytes.is_empty()).into_bytes().into();
            match bytes.len() {
                0 => self.decoder = None,
                length => self.input.consume(length),
            }
        }
        self.decoded.read(buffer)
    }
}

fn transcode(decoder: &mut Decoder, mut bytes: &[u8], is_last: bool) -> String {
    let most = decoder.max_utf8_buffer_length(bytes.len()).expect("the bytes fit in memory");
    let mut text = String::with_capacity(most);
    loop {
        let (result, read) =
            decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        bytes = &bytes[read..];
        match result {
            DecoderResult::InputEmpty => return text,
            DecoderResult::Malformed(..) => text.push(INVALID),
            DecoderResult::OutputFull => unreachable!("there is room for the worst case"),
        }
    }
}

/// Stands for bytes that are not text. Unlike U+FFFD, no text has it.
pub const INVALID: char = '\0';
/// The reason to refuse a line with [`INVALID`].
pub const NOT_TEXT: &str = "the text is not UTF-8, or has a zero byte: save it as UTF-8, or as \
    UTF-16 with a byte-order mark";

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    const TEXT: &str = "add 5\r\n\nset \u{20ac}\u{10a} \u{1f6f6}\u{fffd}\u{feff}\n";

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    /// Decodes a stream that arrives byte by byte.
    fn streamed(bytes: &[u8]) -> String {
        io::read_to_string(Transcoder::new(BufReader::with_capacity(1, bytes))).unwrap()
    }

    #[test]
    fn a_byte_order_mark_chooses_the_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let wide = [u16::to_le_bytes, u16::to_be_bytes].map(|order| utf16(&marked, order));
        for bytes in [TEXT.into(), marked.into_bytes()].into_iter().chain(wide) {
            assert_eq!(decode(&bytes).unwrap(), TEXT, "{bytes:?}");
            assert_eq!(streamed(&bytes), TEXT, "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn what_is_not_text_is_refused_with_its_line() {
        for (bytes, line) in [
            (b"a\ncaf\xe9\nb".to_vec(), 2),
            (b"a\n\n\xe2\x82".to_vec(), 3),
            (b"\xef\xbb".to_vec(), 1),
            (utf16("a\nb", u16::to_le_bytes), 1),
            (utf16("a\nb", u16::to_be_bytes), 1),
            // Half a surrogate pair, half a unit, and UTF-32.
            (b"\xff\xfe\n\0\0\xd8a\0".to_vec(), 2),
            (b"\xff\xfe\n\0a".to_vec(), 2),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), 1),
            (vec![0x80; 10_000], 1),
        ] {
            let error = decode(&bytes).unwrap_err();
            assert_eq!(error.to_string(), format!("line {line}: {NOT_TEXT}"), "{bytes:?}");
            let first = streamed(&bytes).lines().position(|it| it.contains(INVALID));
            assert_eq!(first, Some(line - 1), "{bytes:?}");
        }
    }
}
