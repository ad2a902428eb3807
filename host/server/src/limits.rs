//! The capacities of a member on a host.

/// The most members of one cluster.
pub const MAX_NODES: usize = 32;

/// The largest datagram that a member sends or accepts.
pub const DATAGRAM_BYTES: u16 = 1200;

/// The most client sessions. All members need the same capacity, since one with less could not follow
/// the log.
pub const MAX_SESSIONS: u16 = 5000;

/// The most client requests that may wait at one member.
pub const MAX_PENDING: u16 = 5000;

/// A command of up to this length fits one entry, and works with every version and with boards.
pub const SHORT_BYTES: usize = 1000;

/// The default for the longest command, query, response or answer: 1 MiB, and 64 KiB for its keys.
pub const COMMAND_BYTES: usize = (1 << 20) + (64 << 10);

/// The highest value of [`Server::command_bytes`](crate::Server::command_bytes).
pub const MAX_COMMAND_BYTES: usize = 64 << 20;

/// A member's memory for long requests that are arriving, or twice the longest one if that is more.
/// Long replies that are leaving have as much again. Further clients wait for their turn.
pub const TRANSFER_BYTES: usize = 16 << 20;

/// The most requests that a leader holds in that queue. Further clients are told to retry.
pub const MAX_UPLOADS: usize = 1024;

/// The bytes of long responses that all sessions together keep for retries, or twice the longest one
/// if that is more. A retry of an older command ends with an unknown outcome.
pub const RESPONSE_BYTES: usize = 64 << 20;

/// For at least this long, a burst of more is kept too.
pub(crate) const RESPONSE_GRACE: coracle::Ticks = coracle::Ticks(10_000_000);

/// The time in one round for each of receiving, applying and answering.
pub(crate) const MAX_TURN: coracle::Ticks = coracle::Ticks(10_000);
