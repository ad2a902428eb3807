//! Repairs the `:authority` that etcd's Go client 3.4 sends with maintenance calls.
//!
//! Given a URL, as in `etcdctl endpoint status --cluster`, it sends all of it, scheme included. The
//! HTTP/2 library rejects that, and has no option to allow it. So `://` becomes `x--` in the first
//! header block, which keeps all lengths. Later requests refer to that entry of the HPACK table.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use coracle_http::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub struct Repaired {
    stream: Box<dyn Stream>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Start,
    /// The next frame begins after this many bytes.
    Before(usize),
    Done,
}

impl Repaired {
    pub fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream, state: State::Start }
    }
}

impl State {
    /// Inspects received bytes. It gives up on a frame that is split, which then stays as it is.
    fn after(self, bytes: &mut [u8]) -> Self {
        let mut next = match self {
            Self::Start if bytes.starts_with(PREFACE) => PREFACE.len(),
            Self::Before(next) => next,
            Self::Start | Self::Done => return Self::Done,
        };
        while next < bytes.len() {
            let Some((&mut [a, b, c, kind, ..], rest)) = bytes[next..].split_first_chunk_mut::<9>()
            else {
                return Self::Done;
            };
            let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            if kind == HEADERS {
                rest.get_mut(..length).into_iter().for_each(repair);
                return Self::Done;
            }
            next += 9 + length;
        }
        Self::Before(next - bytes.len())
    }
}

/// Looks for a literal `:authority` (0x41) whose Huffman-coded value starts with a scheme.
fn repair(block: &mut [u8]) {
    for at in 0..block.len() {
        match &mut block[at..] {
            [0x41, 0x80..=0xff, 0x9d, 0x29, a @ 0xae, b @ 0xe3, c @ 0x0c, ..] => {
                (*a, *b, *c) = (0xaf, 0xca, 0xcb);
            }
            [0x41, 0x80..=0xff, 0x9d, 0x29, 0xad, a @ 0x17, b @ 0x18, c @ 0x60..=0x63, ..] => {
                (*a, *b, *c) = (0x1e, 0x56, 0x58 | *c & 3);
            }
            _ => {}
        }
    }
}

impl AsyncRead for Repaired {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.state = self.state.after(&mut buffer.filled_mut()[filled..]);
        Poll::Ready(Ok(()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_header_block_is_changed() {
        let frame = |kind, value: [u8; 3]| {
            [&[0, 0, 7, kind, 0, 0, 0, 0, 1, 0x41, 0x85, 0x9d, 0x29][..], &value].concat()
        };
        let (url, repaired) = ([0xae, 0xe3, 0x0c], [0xaf, 0xca, 0xcb]);
        let connection = |first| {
            [PREFACE, &frame(4, url), &frame(HEADERS, first), &frame(0, url), &frame(1, url)]
                .concat()
        };
        let mut bytes = connection(url);
        let (first, second) = bytes.split_at_mut(PREFACE.len() + 12);
        assert_eq!(State::Start.after(first).after(second), State::Done);
        assert_eq!(bytes, connection(repaired));
    }
}
