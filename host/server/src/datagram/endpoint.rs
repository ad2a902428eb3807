//! The addresses of a datagram.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The two addresses of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// The remote address.
    pub remote: SocketAddr,
    /// The local address, if it is known and the socket has several. Replies are sent from it,
    /// since peers ignore a reply from an address that they did not contact.
    pub local: Option<IpAddr>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.remote.fmt(f)
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(remote: SocketAddr) -> Self {
        Self { remote, local: None }
    }
}
