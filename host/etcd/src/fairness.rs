//! Shares the serving thread among connections.
//!
//! Each call is a task. A connection that read all that had arrived would queue thousands of them
//! ahead of another's renewal, even if they are only refused.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The bytes that a connection has read in its current poll.
#[derive(Clone, Default)]
pub struct Turn(Arc<AtomicUsize>);

/// A stream that yields once its connection has read enough for one turn.
pub struct Rationed<S> {
    stream: S,
    turn: Turn,
}

impl Turn {
    pub fn ration<S>(&self, stream: S) -> Rationed<S> {
        Rationed { stream, turn: self.clone() }
    }

    /// Lets the tasks that are ready run before each poll. Otherwise the runtime polls a connection
    /// right after each response, and each takes a system call and a packet of its own.
    pub async fn run<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        let mut has_yielded = false;
        poll_fn(|context| {
            has_yielded = !has_yielded;
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.0.store(0, Ordering::Relaxed);
            connection.as_mut().poll(context)
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Rationed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.turn.0.load(Ordering::Relaxed) >= TURN_BYTES {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.turn.0.fetch_add(buffer.filled().len() - before, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Rationed<S> {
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

const TURN_BYTES: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::Waker;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[test]
    fn a_connection_with_much_input_reads_one_share_in_each_turn() {
        let (turn, input, read) = (Turn::default(), vec![0; 3 * TURN_BYTES], Cell::new(0));
        let connection = pin!(async {
            let mut stream = turn.ration(&input[..]);
            while let Ok(length @ 1..) = stream.read(&mut [0; 1024]).await {
                read.update(|it| it + length);
            }
        });
        let mut task = pin!(turn.run(connection));
        for turns in [0, 1, 1, 2, 2, 3, 3] {
            assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            assert_eq!(read.get(), turns * TURN_BYTES);
        }
        assert!(task.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    }
}
