//! Unambiguous names for types whose short name means something else in a sibling crate.
//!
//! Each alias is the same type as the original, so the two can be mixed freely.

use crate::admin::Change;
use crate::client::Server;
use crate::node::Event;
use crate::options::Lease;
use crate::status::Condition;

/// [`Server`]: the address of a server as a client knows it, rather than a running server.
///
/// ```
/// let server: coracle::Server<u8> = coracle::ServerAddress::new(7);
/// assert_eq!(server.address, 7);
/// ```
pub type ServerAddress<A> = Server<A>;

/// [`Lease`]: the option that lets a leader answer reads alone, rather than a lease on stored keys.
pub type ReadLease = Lease;

/// [`Change`]: a change of the members, rather than of a stored key.
pub type MembershipChange = Change;

/// [`Condition`]: whether a node is ready, rather than the condition of a transaction.
pub type NodeCondition = Condition;

/// [`Event`]: an event from polling a [`Node`](crate::Node).
pub type NodeEvent<'b, A, R> = Event<'b, A, R>;

/// [`Key`](crate::Key): a secret that seals datagrams, rather than a key in a store.
#[cfg(feature = "envelope")]
pub type EnvelopeKey = crate::envelope::Key;
