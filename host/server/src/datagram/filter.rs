//! A hook between a node and its socket that drops, delays or repeats datagrams in tests.

use std::net::SocketAddr;

use coracle::Ticks;

/// Decides which datagrams pass, and when.
pub trait Filter {
    /// Whether a datagram to or from `other` passes now. If not, it is lost unless the filter keeps
    /// a copy.
    fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8], now: Ticks) -> bool;

    /// Returns the next delayed datagram that is due, with its remote address.
    fn next_due(&mut self, way: Way, now: Ticks) -> Option<(SocketAddr, Vec<u8>)>;

    /// When the next delayed datagram is due.
    fn deadline(&self) -> Option<Ticks>;
}

/// A direction, from the node's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Incoming datagrams.
    In,
    /// Outgoing datagrams.
    Out,
}
