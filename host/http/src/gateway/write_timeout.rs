//! A write timeout for connections.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::frontend::Frontend;
use super::settings::Limits;
use crate::budget::{Holdings, PROGRESS_BYTES, SHORT_BYTES};

/// A connection, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A stream that fails if writes stall for too long. A long response gets less time while others
/// wait for its memory.
pub struct WriteTimeout {
    stream: Box<dyn Stream>,
    frontend: Arc<Frontend>,
    stall: Option<Stall>,
    holdings: Vec<Arc<Holdings>>,
}

/// A write that was blocked, and has made little progress since.
struct Stall {
    /// When the peer last accepted data.
    since: Instant,
    written: usize,
    next_check: Pin<Box<Sleep>>,
}

impl WriteTimeout {
    pub fn new(stream: Box<dyn Stream>, frontend: Arc<Frontend>) -> Self {
        Self { stream, frontend, stall: None, holdings: Vec::new() }
    }

    /// Reports all written bytes as progress.
    pub fn report_to(&mut self, holdings: Arc<Holdings>) {
        self.holdings.push(holdings);
    }

    /// Checks the outcome of an attempt to write `bytes`.
    fn check_stall(
        &mut self,
        context: &mut Context<'_>,
        bytes: usize,
        outcome: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = outcome? {
            self.holdings.iter().for_each(|holdings| holdings.advance(written));
            // A trickle must not restart the timer, or it could hold memory for ever.
            self.stall.take_if(|stall| {
                (stall.since, stall.written) = (Instant::now(), stall.written + written);
                written == bytes || stall.written >= PROGRESS_BYTES
            });
            return Poll::Ready(Ok(written));
        }
        let Limits { answer, stall, .. } = self.frontend.limits;
        // With a protocol, its holdings show whose memory is contended. A write alone cannot.
        let is_long = bytes > SHORT_BYTES && self.holdings.is_empty();
        let interval = if is_long { stall.min(answer) } else { answer };
        let Stall { since, next_check: timer, .. } = self.stall.get_or_insert_with(|| Stall {
            since: Instant::now(),
            written: 0,
            next_check: Box::pin(sleep(interval)),
        });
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
        self.check_stall(context, 0, flushed.map_ok(|()| 0)).map_ok(drop)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(context);
        self.check_stall(context, 0, closed.map_ok(|()| 0)).map_ok(drop)
    }
}
