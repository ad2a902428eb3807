//! Repairs an `:authority` that is not a valid one.
//!
//! gRPC clients put their whole target there, such as a URL or `#initially=[A;B]`, and etcd ignores
//! it. The HTTP/2 library resets such a call, and has no option to allow it. So the value is
//! overwritten with letters before the library reads it, which keeps the length of its frame.
//!
//! Its entry in the HPACK table may become shorter. That is harmless: entries are numbered from the
//! newest, and the table only keeps old ones for longer than the client expects.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use httlib_huffman::DecoderSpeed;
use hyper::http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

// The fuzzer includes this file beside a trait of its own.
use super::Stream;

pub struct Repaired {
    stream: Box<dyn Stream>,
    state: State,
    /// Received bytes that end within a frame's head or a header block.
    buffered: Vec<u8>,
    /// How many of those have been inspected.
    inspected: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Start,
    /// The next frame begins after this many bytes.
    Before(usize),
    /// The connection is not HTTP/2, or has ended.
    Done,
}

/// A string in a header block.
struct Literal<'a> {
    /// Its first byte, whose top bit marks Huffman's code.
    head: &'a mut u8,
    bytes: &'a mut [u8],
}

impl Repaired {
    pub fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream, state: State::Start, buffered: Vec::new(), inspected: 0 }
    }
}

impl AsyncRead for Repaired {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, state, buffered, inspected } = &mut *self;
        while *inspected == 0 {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(context, buffer))?;
            let received = &mut buffer.filled_mut()[start..];
            if received.is_empty() {
                (*state, *inspected) = (State::Done, buffered.len());
                break;
            }
            let passed = if buffered.is_empty() { state.inspect(received) } else { 0 };
            buffered.extend_from_slice(&received[passed..]);
            buffer.set_filled(start + passed);
            if passed > 0 {
                return Poll::Ready(Ok(()));
            }
            *inspected = state.inspect(buffered);
        }
        let count = buffer.remaining().min(*inspected);
        buffer.put_slice(&buffered[..count]);
        buffered.drain(..count);
        *inspected -= count;
        Poll::Ready(Ok(()))
    }
}

impl State {
    /// Repairs received bytes, and returns how many may pass. The rest must be offered again.
    fn inspect(&mut self, bytes: &mut [u8]) -> usize {
        let mut next = match *self {
            Self::Start if bytes.starts_with(PREFACE) => PREFACE.len(),
            Self::Start if PREFACE.starts_with(bytes) => return 0,
            Self::Before(next) => next,
            Self::Start | Self::Done => {
                *self = Self::Done;
                return bytes.len();
            }
        };
        while let Some((&mut [a, b, c, kind, flags, ..], rest)) =
            bytes.get_mut(next..).and_then(<[u8]>::split_first_chunk_mut::<9>)
        {
            let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            if kind == HEADERS && length <= MAX_FRAME_BYTES as usize {
                let Some(payload) = rest.get_mut(..length) else { break };
                header_block(payload, flags).and_then(find_authority).into_iter().for_each(repair);
            }
            next += 9 + length;
        }
        *self = Self::Before(next.saturating_sub(bytes.len()));
        next.min(bytes.len())
    }
}

/// A HEADERS frame's payload without its priority and its padding (RFC 9113, section 6.2).
fn header_block(mut payload: &mut [u8], flags: u8) -> Option<&mut [u8]> {
    let padding = if flags & PADDED == 0 { 0 } else { *payload.split_off_first_mut()? };
    let start = if flags & PRIORITY == 0 { 0 } else { 5 };
    let end = payload.len().checked_sub(padding.into())?;
    payload.get_mut(start..end)
}

/// The value of `:authority` in a header block, if it is spelled out (RFC 7541, section 6).
fn find_authority(mut block: &mut [u8]) -> Option<Literal<'_>> {
    loop {
        let (mask, has_value) = match *block.first()? {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let (_, index) = take_integer(&mut block, mask)?;
        if has_value {
            let is_authority = match index {
                0 => take_literal(&mut block)?.decode()? == b":authority",
                index => index == AUTHORITY_INDEX,
            };
            let value = take_literal(&mut block)?;
            if is_authority {
                return Some(value);
            }
        }
    }
}

fn repair(literal: Literal<'_>) {
    // A longer entry would push others out of the table too early.
    let needs_repair = |value: Vec<u8>| {
        literal.bytes.len() <= value.len() && Authority::try_from(value.as_slice()).is_err()
    };
    if literal.decode().is_some_and(needs_repair) {
        *literal.head &= !HUFFMAN;
        literal.bytes.fill(b'x');
    }
}

/// Returns the first byte too, since it has flags.
fn take_integer<'a>(block: &mut &'a mut [u8], mask: u8) -> Option<(&'a mut u8, usize)> {
    let head = block.split_off_first_mut()?;
    let mut number = usize::from(*head & mask);
    if *head & mask < mask {
        return Some((head, number));
    }
    for shift in [0, 7, 14] {
        let byte = *block.split_off_first_mut()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((head, number));
        }
    }
    None
}

fn take_literal<'a>(block: &mut &'a mut [u8]) -> Option<Literal<'a>> {
    let (head, length) = take_integer(block, !HUFFMAN)?;
    Some(Literal { head, bytes: block.split_off_mut(..length)? })
}

impl Literal<'_> {
    fn decode(&self) -> Option<Vec<u8>> {
        if *self.head & HUFFMAN == 0 {
            return Some(self.bytes.to_vec());
        }
        let mut text = Vec::new();
        httlib_huffman::decode(self.bytes, &mut text, DecoderSpeed::FourBits).ok().map(|()| text)
    }
}

impl AsyncWrite for Repaired {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const HUFFMAN: u8 = 0x80;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY_INDEX: usize = 1;
/// The longest frame that clients may send.
pub const MAX_FRAME_BYTES: u32 = 16 << 10;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    fn literal(text: &str, is_coded: bool) -> Vec<u8> {
        let mut bytes = Vec::from(if is_coded { "" } else { text });
        if is_coded {
            httlib_huffman::encode(text.as_bytes(), &mut bytes).unwrap();
        }
        let flag = if is_coded { HUFFMAN } else { 0 };
        match u8::try_from(bytes.len()).unwrap() {
            length @ ..127 => [&[flag | length][..], &bytes].concat(),
            length => [&[flag | 127, length - 127][..], &bytes].concat(),
        }
    }

    /// Two requests that name the field in different ways, around data that looks like one.
    fn connection(value: &[u8], data: &[u8]) -> Vec<u8> {
        let frame = |kind, flags, payload: &[&[u8]]| {
            let payload = payload.concat();
            [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, 1][..], &payload]
                .concat()
        };
        let (path, name) = (literal("/a:b:c", true), literal(":authority", true));
        let first = frame(HEADERS, 4, &[&[0x20, 0x83, 0x44], &path, &[0x41], value]);
        let second = frame(HEADERS, PADDED | PRIORITY, &[&[1; 6], &[0], &name, value, &[0]]);
        [PREFACE, &first, &frame(0, 0, &[&[0x41], data]), &second].concat()
    }

    /// What the server reads if the bytes arrive in pieces of this size.
    fn received(bytes: &[u8], piece: usize) -> Vec<u8> {
        let (mut client, server) = duplex(1 << 16);
        let (mut server, mut read) = (Repaired::new(Box::new(server)), Vec::new());
        for piece in bytes.chunks(piece) {
            client.write_all(piece).now_or_never().unwrap().unwrap();
            while server.read_buf(&mut read).now_or_never().is_some() {}
        }
        drop(client);
        server.read_to_end(&mut read).now_or_never().unwrap().unwrap();
        read
    }

    #[test]
    fn every_invalid_authority_is_replaced_however_its_frame_is_split() {
        let many = ["10.0.0.1:2379"; 12].join(",");
        for text in ["http://db1:2379", "#initially=[10.0.0.1:2379;10.0.0.2:2379]", &many] {
            for is_coded in [false, true] {
                let value = literal(text, is_coded);
                let length = value.len() - if value[0] & !HUFFMAN == 127 { 2 } else { 1 };
                let expected = connection(&literal(&"x".repeat(length), false), &value);
                for piece in [1, 2, 7, 30, 1000] {
                    assert_eq!(received(&connection(&value, &value), piece), expected, "{text}");
                }
            }
        }
    }

    #[test]
    fn padding_is_not_taken_for_the_rest_of_a_value_that_continues_in_the_next_frame() {
        let head = [0, 0, 14, HEADERS, PADDED, 0, 0, 0, 1];
        let bytes = [PREFACE, &head, &[8, 0x41, 8], b"db1", &[0; 8]].concat();
        assert_eq!(received(&bytes, 1000), bytes);
    }

    #[test]
    fn everything_else_passes_unchanged_even_if_it_ends_early() {
        let valid = connection(&literal("db1:2379", true), &[]);
        for bytes in [&valid[..], b"POST /v3/kv/put HTTP/1.1\r\n\r\n"] {
            for length in 1..=bytes.len() {
                assert_eq!(received(&bytes[..length], 3), &bytes[..length]);
            }
        }
    }
}
