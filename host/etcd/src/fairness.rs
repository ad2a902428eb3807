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

/// What a connection does in one poll.
#[derive(Clone, Default)]
pub struct Turn(Arc<Counts>);

#[derive(Default)]
struct Counts {
    bytes_left: AtomicUsize,
    calls: AtomicUsize,
}

/// A stream that yields once its connection has read enough for one turn.
pub struct Throttled<S> {
    stream: S,
    turn: Turn,
}

impl Turn {
    pub fn throttle<S>(&self, stream: S) -> Throttled<S> {
        Throttled { stream, turn: self.clone() }
    }

    pub fn count_call(&self) {
        self.0.calls.fetch_add(1, Ordering::Relaxed);
    }

    /// Lets the tasks that are ready run before each poll. Otherwise the runtime polls a connection
    /// right after each response, and each takes a system call and a packet of its own.
    pub async fn run<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        let (mut has_yielded, mut bytes) = (false, MIN_BYTES);
        poll_fn(|context| {
            has_yielded = !has_yielded;
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.0.bytes_left.store(bytes, Ordering::Relaxed);
            let poll = connection.as_mut().poll(context);
            // Calls cannot be counted before they are read, and one may take only twenty bytes.
            if self.0.calls.swap(0, Ordering::Relaxed) > CALLS_PER_TURN {
                bytes = (bytes / 2).max(MIN_BYTES);
            } else if self.0.bytes_left.load(Ordering::Relaxed) == 0 {
                bytes = (bytes * 2).min(MAX_BYTES);
            }
            poll
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Throttled<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = self.turn.0.bytes_left.load(Ordering::Relaxed);
        if left == 0 {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(left.min(buffer.remaining())));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
        let length = part.filled().len();
        buffer.advance(length);
        self.turn.0.bytes_left.store(left - length, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Throttled<S> {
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

/// About how many calls a turn starts.
const CALLS_PER_TURN: usize = 64;
const MIN_BYTES: usize = 1 << 10;
const MAX_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::Waker;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[test]
    fn a_turn_grows_until_it_has_enough_calls_or_bytes() {
        for (call_bytes, most) in [(32, 2 * CALLS_PER_TURN), (16 << 10, MAX_BYTES / (16 << 10))] {
            let (turn, input, calls) = (Turn::default(), vec![0; 1 << 20], Cell::new(0));
            let connection = pin!(async {
                let (mut stream, mut call) = (turn.throttle(&input[..]), vec![0; call_bytes]);
                while stream.read_exact(&mut call).await.is_ok() {
                    turn.count_call();
                    calls.update(|it| it + 1);
                }
            });
            let (mut task, mut turns) = (pin!(turn.run(connection)), Vec::new());
            while task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                turns.push(calls.take());
            }
            assert_eq!(turns.iter().sum::<usize>() + calls.get(), input.len() / call_bytes);
            assert_eq!(turns.iter().max(), Some(&most));
        }
    }
}
