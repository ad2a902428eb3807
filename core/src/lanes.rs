//! Wide sessions, which carry many commands at once.
//!
//! A wide session has [`LANES`] lanes, and the low bits of a sequence number name one. Each lane is
//! like a plain session: it carries one command at a time, and keeps the last response. So a command
//! whose outcome is unknown can be retried for as long as its client leaves that lane alone.

use serde::{Deserialize, Serialize};

use crate::types::{ClientId, NodeId};

/// The number of lanes in a wide session.
pub const LANES: u16 = 4096;

/// The kind of session that a client asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum SessionKind {
    /// One command at a time.
    #[default]
    Plain,
    /// One command in each lane.
    Wide,
    /// A wide session that no client can evict, until this member opens another.
    Member(NodeId),
}

/// The lane of a sequence number.
#[must_use]
pub fn lane_of(sequence: u64) -> u16 {
    u16::try_from(sequence % u64::from(LANES)).unwrap_or(0)
}

/// The id under which a client sends the commands of one lane. A node holds one request for each id.
#[must_use]
pub fn lane_client(client: ClientId, lane: u16) -> ClientId {
    // The id after the client's own is that of its stream.
    ClientId(client.0.wrapping_add(2).wrapping_add(lane.into()))
}
