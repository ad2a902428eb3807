//! Commands given as bytes, for gateways that serve many callers through one [`Handle`](crate::Handle).

use std::time::Duration;

use coracle::{EntryId, Epoch};

use crate::failure::{Failure, Retry};

/// A command for `Handle::submit`.
#[derive(Clone, Debug)]
#[must_use]
pub struct Submission {
    pub(crate) kind: Kind,
    pub(crate) bytes: Vec<u8>,
    pub(crate) epoch: Option<Epoch>,
    pub(crate) substitute: Option<Vec<u8>>,
    /// The command that belongs to a ticket, if it is too long to be in it.
    pub(crate) long: Option<Vec<u8>>,
    /// The calls among which it keeps its order, if any.
    pub(crate) order: Option<Order>,
    pub(crate) limit: Option<Duration>,
    pub(crate) needs_copies: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A command that is applied after the ordered ones before it.
    Ordered,
    Unordered,
    /// The ticket of an earlier command.
    Ticket,
    /// A query for the leader.
    Renewal,
}

/// A retry is no predecessor for a new command: if it took effect long ago, it would let that command
/// pass all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Commands,
    Retries,
}

impl Kind {
    pub const fn is_new_command(self) -> bool {
        matches!(self, Self::Ordered | Self::Unordered)
    }
}

/// The outcome of a [`Submission`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Submitted<R> {
    /// The command has taken effect.
    Applied {
        /// The epoch that `entry` belongs to.
        epoch: Epoch,
        /// The command's entry.
        entry: EntryId,
        /// The state machine's response.
        response: R,
    },
    /// A node does not understand the command: see `Session::try_change`.
    NotUnderstood,
    /// The command was refused for its length, and nothing happened.
    TooLong {
        /// The longest command that the cluster takes now.
        limit: usize,
    },
    /// The command was not sent, because the cluster is in another epoch.
    OtherEpoch,
    /// The command may have taken effect, or may still do so.
    Unknown {
        /// The reason.
        failure: Failure,
        /// A token with which any client can find out: see [`Submission::resume`].
        token: Option<String>,
    },
}

impl Submission {
    /// A command, given as its postcard bytes.
    pub const fn new(command: Vec<u8>) -> Self {
        Self::of(Kind::Unordered, command)
    }

    /// Retries the command of a [decoded token](crate::decode_token). It takes effect at most once.
    pub const fn resume(ticket: Vec<u8>) -> Self {
        Self::of(Kind::Ticket, ticket)
    }

    /// Retries the command of this failure. A failure that cannot be retried is returned unchanged.
    pub(crate) fn retry(failure: &Failure) -> Result<Self, Failure> {
        let Retry { ticket, long } = failure.retry().ok_or_else(|| failure.clone())?.clone();
        Ok(Self { long, order: Some(Order::Retries), ..Self::resume(ticket) })
    }

    pub(crate) const fn of(kind: Kind, bytes: Vec<u8>) -> Self {
        Self {
            kind,
            bytes,
            epoch: None,
            substitute: None,
            long: None,
            order: if matches!(kind, Kind::Ordered) { Some(Order::Commands) } else { None },
            limit: None,
            needs_copies: true,
        }
    }

    /// The bytes that must reach the leader.
    pub(crate) fn length(&self) -> usize {
        self.long.as_ref().unwrap_or(&self.bytes).len()
    }

    /// Marks a command that [needs no copies](coracle::StateMachine::needs_copies), so that a
    /// session can be opened for it while the cluster has too few.
    pub const fn without_copies(mut self) -> Self {
        self.needs_copies = false;
        self
    }

    /// Lets the command take effect in this epoch only.
    pub const fn in_epoch(mut self, epoch: Epoch) -> Self {
        self.epoch = Some(epoch);
        self
    }

    /// Gives a long command a token: see [`Session::token_with`](crate::Session::token_with).
    pub fn substitute(mut self, command: Vec<u8>) -> Self {
        self.substitute = Some(command);
        self
    }

    /// Sets the time limit, instead of [`Server::patience`](crate::Server::patience).
    pub const fn within(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }
}
