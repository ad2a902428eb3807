//! What a contender asks the cluster, and what it is told.

use std::time::Duration;

use coracle::{Epoch, Status};
use coracle_machines::store::{Answer, Query, Response};

use crate::Key;

/// A question to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// What is asked.
    pub ask: Ask,
    /// After this time without an answer it is given up.
    pub longest: Duration,
}

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// A command, as its postcard bytes.
    Command(Vec<u8>),
    /// A linearizable read.
    Query(Query<Key>),
    /// The status of any node.
    Status,
}

/// The answer to a question.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "it lives no longer than a call")]
pub enum Reply<'a> {
    /// A command was applied: the index of its entry, and the response.
    Applied(u64, Response),
    /// A query was answered by a node in this epoch.
    Answered(Epoch, Answer<'a>),
    /// The status of a node, and the time since 1970. Where [`needs_date`](super::Contender::needs_date) says so,
    /// that must be the [`agreed_date`](super::agreed_date) of the members; otherwise it is ignored.
    Status(Status, Duration),
}

/// Why a question has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Nobody has answered in time, or no node understands it. A command may have taken effect, or may still do so.
    Unanswered,
    /// The epoch of earlier answers has ended.
    FormedAnew,
}
