//! Batched socket calls on Linux.

use std::io;

use mio::net::UdpSocket;
use rustix::net::sockopt::{
    Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery, set_ip_mtu_discover, set_ipv6_mtu_discover,
};

use super::Endpoint;
use super::incoming::Incoming;
use super::outgoing::Outgoing;

/// A non-blocking socket.
pub struct Socket {
    inner: UdpSocket,
    incoming: Incoming,
    outgoing: Outgoing,
    /// System calls since the last `take_calls`.
    calls: u64,
}

impl Socket {
    /// Wraps a non-blocking socket.
    ///
    /// # Errors
    /// If a wildcard socket cannot report the destination of datagrams.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        allow_fragments(&socket)?;
        let (incoming, outgoing) = (Incoming::new(&socket)?, Outgoing::new(&socket)?);
        Ok(Self { inner: UdpSocket::from_std(socket), incoming, outgoing, calls: 0 })
    }

    /// The event source to register.
    pub const fn source(&mut self) -> &mut UdpSocket {
        &mut self.inner
    }

    /// Returns and resets the count of receive and send calls.
    pub const fn take_calls(&mut self) -> u64 {
        std::mem::replace(&mut self.calls, 0)
    }

    /// Notes that the socket has raised an event.
    pub const fn on_arrival(&mut self) {
        self.incoming.on_arrival();
    }

    /// Returns the next datagram, if any.
    ///
    /// # Errors
    /// Those of the system call.
    pub fn receive(&mut self, into: &mut [u8]) -> io::Result<Option<(usize, Endpoint)>> {
        self.calls += self.incoming.refill(&self.inner).inspect_err(|_| self.calls += 1)?;
        Ok(self.incoming.take().map(|(datagram, from)| {
            let length = datagram.len().min(into.len());
            into[..length].copy_from_slice(&datagram[..length]);
            (length, from)
        }))
    }

    /// Queues a datagram until [`flush`](Self::flush). `lost` is called for each that cannot be
    /// sent.
    pub fn send(
        &mut self,
        to: Endpoint,
        datagram: &[u8],
        lost: &mut dyn FnMut(Endpoint, io::Error),
    ) {
        if !self.outgoing.takes(to) {
            self.flush(lost);
        }
        self.outgoing.add(to, datagram);
    }

    /// Flushes queued datagrams.
    pub fn flush(&mut self, lost: &mut dyn FnMut(Endpoint, io::Error)) {
        self.calls += self.outgoing.flush(&self.inner, lost);
    }
}

/// Lets routers fragment datagrams. Otherwise a tunnel with a smaller MTU and no ICMP errors would
/// drop all large ones.
///
/// # Errors
/// If the socket option cannot be set.
pub fn allow_fragments(socket: &std::net::UdpSocket) -> io::Result<()> {
    // An IPv6 socket follows this option towards IPv4 addresses.
    set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::DONT)?;
    if socket.local_addr()?.is_ipv6() {
        set_ipv6_mtu_discover(socket, Ipv6PathMtuDiscovery::DONT)?;
    }
    Ok(())
}
