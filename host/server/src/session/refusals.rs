//! Reports of undeliverable datagrams: closed ports and missing routes. Only Linux passes them to
//! an unconnected socket.

#[cfg(all(target_os = "linux", not(coracle_portable)))]
pub use linux::{enable, next};
#[cfg(any(not(target_os = "linux"), coracle_portable))]
pub use other::{enable, next};

#[cfg(all(target_os = "linux", not(coracle_portable)))]
mod linux {
    use std::io::IoSliceMut;
    use std::net::{SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};
    use std::os::fd::AsRawFd;

    use log::debug;
    use nix::sys::socket::{MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};

    /// Enables the reports. Calls on the socket may then fail because of an earlier datagram.
    pub fn enable(socket: &UdpSocket) {
        // An IPv6 socket needs both options, since it may also send to IPv4.
        let mut result = setsockopt(socket, sockopt::Ipv4RecvErr, &true);
        if socket.local_addr().is_ok_and(|address| address.is_ipv6()) {
            result = result.and(setsockopt(socket, sockopt::Ipv6RecvErr, &true));
        }
        if let Err(error) = result {
            debug!("closed ports cannot be detected: {error}");
        }
    }

    /// Returns the destination of the next undeliverable datagram.
    pub fn next(socket: &UdpSocket) -> Option<SocketAddr> {
        let mut none = [IoSliceMut::new(&mut [])];
        let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
        let result = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut none, None, flags);
        let to = result.ok()?.address?;
        let ipv4 = to.as_sockaddr_in().map(|it| SocketAddrV4::from(*it).into());
        ipv4.or_else(|| to.as_sockaddr_in6().map(|it| SocketAddrV6::from(*it).into()))
    }
}

#[cfg(any(not(target_os = "linux"), coracle_portable))]
mod other {
    use std::net::{SocketAddr, UdpSocket};

    pub const fn enable(_: &UdpSocket) {}

    pub const fn next(_: &UdpSocket) -> Option<SocketAddr> {
        None
    }
}
