//! Portable socket calls, one datagram at a time.

use std::io::{self, ErrorKind};

use mio::net::UdpSocket;

use super::Endpoint;

/// Would let routers fragment datagrams, but there is no portable option for that.
///
/// # Errors
/// Never on this platform.
#[allow(clippy::unnecessary_wraps, reason = "the other kind can fail")]
#[cfg(not(target_os = "linux"))]
pub const fn allow_fragments(_socket: &std::net::UdpSocket) -> io::Result<()> {
    Ok(())
}

/// A non-blocking socket.
pub struct Socket {
    inner: UdpSocket,
    /// System calls since the last `take_calls`.
    calls: u64,
}

impl Socket {
    /// Wraps a non-blocking socket.
    ///
    /// # Errors
    /// Never on this platform.
    #[allow(clippy::unnecessary_wraps, reason = "the other kind can fail")]
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        Ok(Self { inner: UdpSocket::from_std(socket), calls: 0 })
    }

    /// The event source to register.
    pub const fn source(&mut self) -> &mut UdpSocket {
        &mut self.inner
    }

    /// Returns and resets the count of receive and send calls.
    pub const fn take_calls(&mut self) -> u64 {
        std::mem::replace(&mut self.calls, 0)
    }

    /// Returns the next datagram, if any.
    ///
    /// # Errors
    /// Those of the system call.
    pub fn receive(&mut self, into: &mut [u8]) -> io::Result<Option<(usize, Endpoint)>> {
        self.calls += 1;
        match self.inner.recv_from(into) {
            Ok((length, from)) => Ok(Some((length, from.into()))),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a datagram. `lost` is called if that fails.
    pub fn send(
        &mut self,
        to: Endpoint,
        datagram: &[u8],
        lost: &mut dyn FnMut(Endpoint, io::Error),
    ) {
        self.calls += 1;
        if let Err(error) = self.inner.send_to(datagram, to.remote) {
            lost(to, error);
        }
    }

    /// Does nothing, since no datagram is queued.
    pub const fn flush(&mut self, _lost: &mut dyn FnMut(Endpoint, io::Error)) {}
}
