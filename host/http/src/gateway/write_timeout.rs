//! A write timeout for connections.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::frontend::Frontend;
use super::settings::Limits;
use crate::budget::SHORT_BYTES;

/// A connection, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A stream that fails if writes stall for too long. A long response gets less time while others
/// wait for its memory.
pub struct WriteTimeout {
    stream: Box<dyn Stream>,
    frontend: Arc<Frontend>,
    /// Since when the peer has accepted no data, and the timer of the next check.
    stalled: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl WriteTimeout {
    pub fn new(stream: Box<dyn Stream>, frontend: Arc<Frontend>) -> Self {
        Self { stream, frontend, stalled: None }
    }

    /// Checks the outcome of an attempt to write `bytes`.
    fn check_stall<T>(
        &mut self,
        context: &mut Context<'_>,
        bytes: usize,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let Limits { answer, stall, .. } = self.frontend.limits;
        let is_long = bytes > SHORT_BYTES;
        let interval = if is_long { stall.min(answer) } else { answer };
        let (since, timer) =
            self.stalled.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(interval))));
        loop {
            ready!(timer.as_mut().poll(context));
            if since.elapsed() >= answer || is_long && self.frontend.is_short_of_memory() {
                return Poll::Ready(Err(ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset((Instant::now() + interval).min(*since + answer));
        }
    }
}

impl AsyncRead for WriteTimeout {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for WriteTimeout {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.check_stall(context, bytes.len(), written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.check_stall(context, parts.iter().map(|part| part.len()).sum(), written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.check_stall(context, 0, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(context);
        self.check_stall(context, 0, closed)
    }
}
