//! The events that a client yields.

use crate::message::{AdminAnswer, Refusal};
use crate::status::{PeerPage, Status};
use crate::types::{EntryId, Epoch, Index, NodeId};
use crate::wire::DecodeError;

/// An event from polling a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[allow(clippy::large_enum_variant, reason = "nothing is kept: it lives until the next poll")]
pub enum ClientEvent<'b, A> {
    /// Send a request.
    Send {
        /// The server.
        to: A,
        /// The whole datagram.
        datagram: &'b [u8],
    },
    /// The operation has finished, and another can be started.
    Finished {
        /// The server that answered.
        from: NodeId,
        /// The server's epoch. Terms and indices start over in each epoch.
        epoch: Epoch,
        /// The outcome.
        outcome: Outcome<'b>,
    },
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[allow(clippy::large_enum_variant, reason = "nothing is kept: it lives until the next poll")]
pub enum Outcome<'b> {
    /// The command was committed and applied exactly once.
    Applied {
        /// The entry that took effect.
        entry: EntryId,
        /// The postcard bytes of the state machine's response.
        response: &'b [u8],
    },
    /// The query was answered. The answer reflects everything committed before it was asked.
    Answered {
        /// The last entry applied when the query ran.
        index: Index,
        /// The postcard bytes of the state machine's answer.
        answer: &'b [u8],
    },
    /// The status of the server.
    Status(Status),
    /// One page of the server's peers.
    Peers {
        /// The number of peers skipped.
        first: u8,
        /// The total number of peers. If this page ends before that, ask for the next one.
        total: u8,
        /// The peers of this page.
        peers: PeerPage<'b>,
    },
    /// The answer to an operator's request.
    Admin(AdminAnswer<'b>),
    /// The request can never be served.
    Refused {
        /// The reason.
        refusal: Refusal,
        /// Unknown for a command that was too large or was sent more than once, because another
        /// copy may take effect.
        fate: Fate,
    },
    /// The session has ended, and the next command opens a new one. A command's outcome is unknown,
    /// because an earlier copy may have taken effect. A query can be repeated.
    SessionExpired,
    /// The session's epoch has ended and the cluster has formed again, as happens when every member
    /// of a cluster without storage restarts.
    ///
    /// [`ClientEvent::Finished`] names the new epoch, in which the next command opens a session.
    /// The command can no longer take effect, but it may have done so in the old epoch. A query can
    /// be repeated.
    EpochEnded,
    /// The answer does not fit the client, the buffer passed to `poll`, or a datagram. A command
    /// may have taken effect.
    AnswerTooLong {
        /// The size that the response, answer or datagram needs.
        bytes: usize,
    },
}

/// Whether an unanswered operation may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Fate {
    /// No command was sent.
    NothingHappened,
    /// A command was sent: it may have taken effect, or may still do so.
    Unknown,
}

/// Why a datagram was dropped. It was counted; nothing else has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ClientDropped {
    /// It cannot be decoded.
    Undecodable(DecodeError),
    /// It is meant for a member, another client or another cluster.
    Misdirected,
    /// It answers no current request, or is a duplicate.
    Stale,
    /// It does not match the kind of request that was sent.
    Unexpected,
}

/// Event counts since the start. Each saturates at its maximum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ClientCounters {
    /// Datagrams dropped: wrong format, version or seal.
    pub undecodable: u32,
    /// Datagrams dropped: not for this client.
    pub misdirected: u32,
    /// Datagrams dropped: late or duplicate.
    pub stale: u32,
    /// Datagrams dropped: they do not match the kind of request that was sent.
    pub unexpected: u32,
    /// Requests sent.
    pub sent: u32,
    /// Requests that timed out.
    pub timeouts: u32,
    /// Replies that the server is not the leader.
    pub redirects: u32,
    /// Replies that ask for a retry later.
    pub deferrals: u32,
    /// The deferrals in which the server was busy or full, so the request had no effect.
    pub busy: u32,
    /// Polls with a buffer too short for the request.
    pub short_buffers: u32,
}
