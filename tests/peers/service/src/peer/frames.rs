//! Buffered messages on a TCP connection: a length of four bytes, and then a value in postcard.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

pub struct Connection {
    pub reader: Reader,
    pub writer: Writer,
}

pub struct Reader {
    socket: OwnedReadHalf,
    buffer: BytesMut,
}

pub struct Writer {
    socket: OwnedWriteHalf,
    buffer: Vec<u8>,
    /// The bytes at the start of the buffer that the socket has taken.
    written: usize,
}

impl Connection {
    pub fn new(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let (read, write) = socket.into_split();
        Ok(Self {
            reader: Reader { socket: read, buffer: BytesMut::with_capacity(BUFFER_BYTES) },
            writer: Writer { socket: write, buffer: Vec::new(), written: 0 },
        })
    }
}

impl Reader {
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        poll_fn(|context| self.poll_receive(context)).await
    }

    pub fn poll_receive<T: DeserializeOwned>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        loop {
            let length = self.buffer.first_chunk().map_or(0, |head| u32::from_le_bytes(*head));
            let end = HEAD_BYTES + length as usize;
            if let Some(body) = self.buffer.get(HEAD_BYTES..end) {
                let message = postcard::from_bytes(body).map_err(io::Error::other);
                self.buffer.advance(end);
                return Poll::Ready(message);
            }
            self.buffer.reserve((end - self.buffer.len()).max(BUFFER_BYTES / 4));
            if ready!(pin!(self.socket.read_buf(&mut self.buffer)).poll(context))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}

impl Writer {
    pub fn queue(&mut self, message: &impl Serialize) -> io::Result<()> {
        encode(message, &mut self.buffer)
    }

    /// Whether it should be flushed before more is queued.
    pub const fn is_full(&self) -> bool {
        self.buffer.len() >= BUFFER_BYTES
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_flush(context)).await
    }

    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let rest @ [_, ..] = &self.buffer[self.written..] {
            self.written += ready!(Pin::new(&mut self.socket).poll_write(context, rest))?;
        }
        self.buffer.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

/// Appends a message to a buffer. After an error, the buffer must be discarded.
pub fn encode(message: &impl Serialize, buffer: &mut Vec<u8>) -> io::Result<()> {
    let start = buffer.len();
    buffer.extend([0; HEAD_BYTES]);
    postcard::to_extend(message, buffer).map_err(io::Error::other)?;
    let length = u32::try_from(buffer.len() - start - HEAD_BYTES).map_err(io::Error::other)?;
    buffer[start..start + HEAD_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

const HEAD_BYTES: usize = 4;
const BUFFER_BYTES: usize = 256 << 10;
