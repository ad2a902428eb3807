//! The interface between a session and its environment.

use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::task::Waker;
use std::time::Duration;

/// The socket, clock and randomness of a [`Session`](crate::Session).
///
/// Sessions use UDP and the system's clock by default. A simulator passes its own implementation to
/// `Session::with_transport`, and advances virtual time whenever
/// the session waits.
pub trait Transport: Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Reads a monotonic clock. The default one keeps running during a suspend on Linux.
    fn now(&self) -> Duration;

    /// Blocks for `duration`. Datagrams that arrive meanwhile stay queued.
    fn sleep(&mut self, duration: Duration);

    /// Draws the seed for client ids and salts. No two transports may return the same one.
    ///
    /// # Errors
    /// If no randomness is available.
    fn seed(&mut self) -> io::Result<[u8; 32]>;

    /// Sends a datagram. A failure counts as loss.
    fn send(&mut self, to: SocketAddr, datagram: &[u8]);

    /// Waits for a datagram, and returns its length and sender. `timeout` is never zero.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] or [`io::ErrorKind::WouldBlock`] after `timeout`. Any other
    /// error ends the wait early, as for a [refusal](Self::next_refusal).
    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)>;

    /// Like [`receive`](Self::receive), but does not wait. A transport need not support that.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if no datagram is at hand.
    fn try_receive(&mut self, _buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    /// Returns a waker with which another thread ends a wait early. Without one, a
    /// [`Remote`](crate::Remote) that waits for replies looks for new commands every millisecond.
    fn waker(&self) -> Option<Waker> {
        None
    }

    /// Returns the destination of the next datagram that was reported as undeliverable.
    fn next_refusal(&mut self) -> Option<SocketAddr> {
        None
    }

    /// Opens another socket, with its own address and the same clock.
    ///
    /// # Errors
    /// If no socket is available.
    fn open(&self) -> io::Result<Box<dyn Transport>>;
}
