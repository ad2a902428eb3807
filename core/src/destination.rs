//! The addressee of an outgoing datagram, shared by nodes, witnesses and envelopes.

use crate::configuration::Address;
use crate::types::NodeId;

/// The receiver of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Destination<A> {
    /// Another member, and its address if the configuration has one.
    Peer(NodeId, Address),
    /// A client.
    Client(A),
}
