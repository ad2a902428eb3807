//! A contender's requests and their outcomes.

use std::time::Duration;

use coracle::{Epoch, Status};
use coracle_machines::store::{Answer, Query, Response};

use crate::machine::Key;

/// A request to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// Its content.
    pub ask: Ask,
    /// Its timeout.
    pub longest: Duration,
}

impl Question {
    /// Whether it goes to other nodes, which a member's handle cannot ask.
    #[must_use]
    pub const fn needs_session(&self) -> bool {
        matches!(self.ask, Ask::Status)
    }
}

/// The content of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// An encoded command.
    Command(Vec<u8>),
    /// A linearizable read.
    Query(Query<Key>),
    /// The status of any node.
    Status,
}

/// The reply to a request.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "it lives no longer than a call")]
pub enum Reply<'a> {
    /// A command was applied: the index of its entry, and the response.
    Applied(u64, Response),
    /// A query was answered by a node in this epoch.
    Answered(Epoch, Answer<'a>),
    /// A node's status, and the time since 1970. If [`needs_date`](super::Contender::needs_date) is
    /// true, that must be the members' [`agreed_date`](super::agreed_date); otherwise it is
    /// ignored.
    Status(Status, Duration),
}

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// It timed out, or no node understands it. A command may have taken effect, or may still do
    /// so.
    Unanswered,
    /// The epoch of earlier answers has ended.
    FormedAnew,
}
