//! The default transport: a blocking UDP socket and the system's clock.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use log::debug;

use super::{Transport, refusals};
use crate::shell::clock::system_clock;
use crate::shell::socket::allow_fragments;

/// A socket that stays on loopback, and on IPv4, until a destination needs more.
pub struct Udp {
    socket: UdpSocket,
    source: IpAddr,
    /// Where the socket reaches itself.
    own: SocketAddr,
    /// The socket's timeout for receiving.
    timeout: Option<Duration>,
    /// IPv4 destinations of an IPv6 socket, which reports them in mapped form.
    mapped: Vec<SocketAddr>,
}

impl Udp {
    /// Binds a socket that reaches all of these addresses.
    pub fn reaching(addresses: impl Iterator<Item = IpAddr>) -> io::Result<Self> {
        Self::bind(addresses.map(source_for).reduce(widen).unwrap_or(Ipv4Addr::LOCALHOST.into()))
    }

    fn bind(source: IpAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind((source, 0))?;
        refusals::enable(&socket);
        allow_fragments(&socket)?;
        let loopback: IpAddr =
            if source.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        let own = SocketAddr::new(loopback, socket.local_addr()?.port());
        Ok(Self { socket, source, own, timeout: None, mapped: Vec::new() })
    }

    fn try_send(&mut self, mut to: SocketAddr, datagram: &[u8]) -> io::Result<usize> {
        let source = widen(self.source, source_for(to.ip()));
        if source != self.source {
            *self = Self::bind(source)?;
        }
        if let (IpAddr::V6(_), IpAddr::V4(ip)) = (source, to.ip()) {
            if !self.mapped.contains(&to) {
                self.mapped.push(to);
            }
            to.set_ip(ip.to_ipv6_mapped().into());
        }
        match self.socket.send_to(datagram, to) {
            // The error is about an earlier datagram, and this one was not sent.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                self.socket.send_to(datagram, to)
            }
            sent => sent,
        }
    }

    /// Distinguishes the wake-up of a [`SocketWaker`] from a datagram.
    fn accept(&self, (length, from): (usize, SocketAddr)) -> io::Result<(usize, SocketAddr)> {
        (from != self.own).then(|| (length, self.unmap(from))).ok_or(ErrorKind::Interrupted.into())
    }

    /// Restores the form in which the session knows an address.
    fn unmap(&self, address: SocketAddr) -> SocketAddr {
        let plain = SocketAddr::new(address.ip().to_canonical(), address.port());
        if self.mapped.contains(&plain) { plain } else { address }
    }
}

impl Transport for Udp {
    fn now(&self) -> Duration {
        system_clock()
    }

    fn sleep(&mut self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn seed(&mut self) -> io::Result<[u8; 32]> {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed)
            .map_err(|error| io::Error::other(format!("no random numbers: {error}")))?;
        Ok(seed)
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        if let Err(error) = self.try_send(to, datagram) {
            debug!("a datagram to {to} is lost: {error}");
        }
    }

    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)> {
        if self.timeout != Some(timeout) {
            self.socket.set_read_timeout(Some(timeout))?;
            self.timeout = Some(timeout);
        }
        self.accept(self.socket.recv_from(buffer)?)
    }

    #[cfg(unix)]
    fn try_receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        use rustix::net::{RecvFlags, recvfrom};

        let (length, _, from) = recvfrom(&self.socket, buffer, RecvFlags::DONTWAIT)?;
        self.accept((length, from.ok_or(ErrorKind::InvalidData)?.try_into()?))
    }

    fn waker(&self) -> Option<Waker> {
        Some(Arc::new(SocketWaker { socket: self.socket.try_clone().ok()?, own: self.own }).into())
    }

    fn next_refusal(&mut self) -> Option<SocketAddr> {
        refusals::next(&self.socket).map(|to| self.unmap(to))
    }

    fn open(&self) -> io::Result<Box<dyn Transport>> {
        Ok(Box::new(Self::bind(self.source)?))
    }
}

/// Ends a wait with an empty datagram from the socket to itself.
struct SocketWaker {
    socket: UdpSocket,
    own: SocketAddr,
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Err(error) = self.socket.send_to(&[], self.own) {
            debug!("a session cannot be woken: {error}");
        }
    }
}

/// The narrowest local address that reaches `to`.
fn source_for(to: IpAddr) -> IpAddr {
    match (to.is_ipv4(), to.is_loopback()) {
        (true, true) => Ipv4Addr::LOCALHOST.into(),
        (true, false) => Ipv4Addr::UNSPECIFIED.into(),
        (false, true) => Ipv6Addr::LOCALHOST.into(),
        (false, false) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// The narrowest local address that reaches whatever either of these does.
fn widen(one: IpAddr, other: IpAddr) -> IpAddr {
    match (one, other) {
        _ if one == other => one,
        (IpAddr::V4(_), IpAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        _ => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn one_socket_reaches_both_families_and_reports_addresses_as_they_were_given() {
        let ipv4 = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut udp = Udp::reaching([ipv4.local_addr().unwrap().ip()].into_iter()).unwrap();
        assert!(udp.source.is_loopback());
        // Some containers have no IPv6.
        let ipv6 = UdpSocket::bind("[::1]:0").ok();
        for server in [Some(&ipv4), ipv6.as_ref(), Some(&ipv4)].into_iter().flatten() {
            let (address, mut buffer) = (server.local_addr().unwrap(), [0; 8]);
            server.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            udp.send(address, b"ping");
            let (_, from) = server.recv_from(&mut buffer).unwrap();
            server.send_to(b"pong!", from).unwrap();
            assert_eq!(udp.receive(&mut buffer, Duration::from_secs(30)).unwrap(), (5, address));
        }
    }

    #[test]
    fn a_socket_for_both_families_learns_of_a_closed_ipv4_port() {
        let Ok(mut udp) = Udp::bind(Ipv6Addr::UNSPECIFIED.into()) else { return };
        // A connected socket refuses other senders, and keeps the port from being reused.
        let closed = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = closed.local_addr().unwrap();
        closed.connect(address).unwrap();
        udp.send(address, b"ping");
        let error = udp.receive(&mut [0; 8], Duration::from_secs(30)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(udp.next_refusal(), Some(address));
    }

    #[test]
    fn a_waker_ends_a_wait_and_is_no_datagram() {
        let mut udp = Udp::bind(Ipv4Addr::UNSPECIFIED.into()).unwrap();
        assert_eq!(udp.try_receive(&mut [0; 8]).unwrap_err().kind(), ErrorKind::WouldBlock);
        udp.waker().unwrap().wake();
        let error = udp.receive(&mut [0; 8], Duration::from_secs(30)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Interrupted);
    }
}
