//! Portable socket calls, one datagram at a time.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use mio::net::UdpSocket;

use super::{Endpoint, is_undelivered};

/// Would let routers fragment datagrams, but there is no portable option for that.
///
/// # Errors
/// Never on this platform.
#[allow(clippy::unnecessary_wraps, reason = "the other kind can fail")]
#[cfg(any(not(target_os = "linux"), coracle_portable))]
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

    /// Does nothing, since every `receive` asks the system.
    #[cfg(any(not(target_os = "linux"), coracle_portable))]
    pub const fn on_arrival(&mut self) {}

    /// Returns the next datagram, if any.
    ///
    /// # Errors
    /// Those of the system call.
    pub fn receive(&mut self, into: &mut [u8]) -> io::Result<Option<(usize, Endpoint)>> {
        next_datagram(|| {
            self.calls += 1;
            self.inner.recv_from(into)
        })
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

/// Skips reports of undelivered datagrams. Windows gives one for each that was sent to a dead peer.
fn next_datagram(
    mut receive: impl FnMut() -> io::Result<(usize, SocketAddr)>,
) -> io::Result<Option<(usize, Endpoint)>> {
    loop {
        return match receive() {
            Ok((length, from)) => Ok(Some((length, from.into()))),
            Err(error) if is_undelivered(&error) => continue,
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addressing::loopback;

    #[test]
    fn reports_of_a_closed_peer_do_not_hide_the_datagrams_behind_them() {
        let (reset, peer) = (Err(ErrorKind::ConnectionReset), loopback(7));
        let script = [reset, reset, Ok((5, peer)), reset, Err(ErrorKind::WouldBlock)];
        let mut script = script.into_iter().chain([Err(ErrorKind::OutOfMemory)]);
        let mut next = || next_datagram(|| Ok(script.next().unwrap()?));
        assert_eq!(next().unwrap(), Some((5, peer.into())));
        assert_eq!(next().unwrap(), None);
        assert_eq!(next().unwrap_err().kind(), ErrorKind::OutOfMemory);
    }

    #[test]
    fn a_report_of_an_expired_datagram_is_skipped() {
        let mut script =
            [Err(io::Error::from_raw_os_error(10052)), Ok((5, loopback(7)))].into_iter();
        let received = next_datagram(|| script.next().unwrap());
        assert_eq!(received.unwrap(), Some((5, loopback(7).into())));
    }
}
