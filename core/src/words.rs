//! `Display` messages for errors that do not define their own.

use core::error::Error;
use core::fmt::{Debug, Display, Formatter, Result};

use crate::admin::{ChangeError, FoundAloneError, TransferError};
use crate::client::{ClientDropped, ClientSetupError, RetryError, StartError};
use crate::machine::{BadSnapshot, Full};
use crate::message::Refusal;
use crate::node::NodeError;
use crate::raft::{BufferTooSmall, Dropped, ProposeError, ReadError, RecoverError, Violation};
use crate::types::{Epoch, NodeId};
use crate::wire::DecodeError;

/// Implements `Display` from one `write!` format per variant.
macro_rules! words {
    ($($error:ty { $($case:pat => $words:tt),* $(,)? })*) => { $(
        impl Display for $error {
            fn fmt(&self, f: &mut Formatter<'_>) -> Result {
                match self { $($case => words!(f, $words)),* }
            }
        }

        impl Error for $error {}
    )* };
    ($f:ident, $text:literal) => { $f.write_str($text) };
    ($f:ident, ($($arguments:tt)*)) => { write!($f, $($arguments)*) };
}

words! {
    BufferTooSmall {
        Self { needed } => ("the buffer needs {needed} bytes"),
    }
    Full {
        Self => "the snapshot does not fit",
    }
    BadSnapshot {
        Self => "this is not a snapshot of this state machine",
    }
    DecodeError {
        Self::TooShort => "the datagram is too short",
        Self::Version => "the datagram has an unsupported version",
        Self::Kind => "the datagram has an unknown message kind",
        Self::Tag => "the datagram's tag does not match its address",
        Self::Seal => "the datagram is damaged, or has a different seal",
        Self::Body => "the datagram's message is malformed",
    }
    Dropped {
        Self::Undecodable(why) => ("{why}"),
        Self::UnknownSender => "the sender is not a known member",
        Self::Misdirected => "the datagram is for another cluster, node, incarnation or epoch",
        Self::Impossible => "no correct node sends such a message",
        Self::Failed => "the node has failed",
    }
    ClientDropped {
        Self::Undecodable(why) => ("{why}"),
        Self::Misdirected => "the datagram is not for this client",
        Self::Stale => "the datagram answers no current request",
        Self::Unexpected => "the datagram does not answer this kind of request",
    }
    ClientSetupError {
        Self::NoServers => "there are no servers",
        Self::TooManyServers { limit } => ("there are more than {limit} servers"),
        Self::Servers => "two servers have the same address or the same id",
        Self::Retry => "the shortest retry timeout is zero, or above the longest",
        Self::DatagramTooSmall { minimum } => ("datagrams must have at least {minimum} bytes"),
        Self::Busy => "a request to one server is under way",
    }
    StartError {
        Self::Busy => "another operation is under way",
        Self::TooLarge { limit } => ("only {limit} bytes fit"),
        Self::NoSuchServer => "there is no such server",
        Self::Exhausted => "the client has exhausted its datagram numbers: create a new one",
    }
    RetryError {
        Self::Busy => "an operation is under way",
        Self::NothingToRetry => "no command was cancelled after it was sent",
    }
    Refusal {
        Self::Malformed => "the state machine does not know this command or query",
        Self::TooLarge(limit) => ("the command has more than {limit} bytes"),
        Self::AnswerLongerThanRequest(bytes) => ("the request must be padded to {bytes} bytes"),
    }
    ProposeError {
        Self::NotLeader(leader) => ("{}", Elsewhere(*leader)),
        Self::NotReady => "the leader is not ready yet, or is transferring leadership: try again",
        Self::LogFull => "the log is full: try again",
        Self::TooLarge { limit } => ("the command has more than {limit} bytes"),
        Self::Failed => "the node has failed",
        Self::TooFewCopies => "too few servers are available to store the command",
        Self::Undecodable => "the command cannot be decoded from its own encoding",
    }
    ReadError {
        Self::NoLeader => "no leader is known: try again",
        Self::Failed => "the node has failed",
    }
    ChangeError {
        Self::NotLeader(leader) => ("{}", Elsewhere(*leader)),
        Self::NotReady => "the leader is not ready yet, or is transferring leadership: try again",
        Self::InProgress => "another change is under way",
        Self::AlreadyMember => "the node is a member already",
        Self::UnknownMember => "there is no such member",
        Self::NothingToDo => "the member already has this role",
        Self::LastVoter => "no voter would be left",
        Self::TooManyMembers { capacity } => ("a node's capacity is {capacity} members"),
        Self::DatagramTooSmall { least } => ("the new member must accept datagrams of {least} bytes"),
        Self::FixedVoters => "a cluster that stores nothing cannot change its voters",
        Self::LogFull => "the log is full: try again",
        Self::Failed => "the node has failed",
        Self::TooManyWitnesses => "witnesses would be a majority of the voters",
        Self::Unconfirmed(id) => ("node {id} is down, is a board, or runs an earlier version"),
    }
    TransferError {
        Self::NotLeader(leader) => ("{}", Elsewhere(*leader)),
        Self::InProgress => "a transfer or a change of members is under way",
        Self::UnknownMember => "there is no such other member",
        Self::NotAVoter => "the member does not vote",
        Self::Unreachable => "no responsive voter has enough of the log",
        Self::Failed => "the node has failed",
        Self::Witness => "a witness has no log to lead with",
    }
    FoundAloneError {
        Self::OtherEpoch(Epoch(0)) => "the node is in no epoch",
        Self::OtherEpoch(epoch) => ("the node is in epoch {epoch}"),
        Self::Blank => "the node holds no data",
        Self::HasLeader(Some(leader)) => ("node {leader} is or recently was the leader"),
        Self::HasLeader(None) => "a leader was heard recently",
        Self::HasQuorum => "a majority of the voters answers, and will elect a leader",
        Self::TooEarly => "the node has not asked the other voters yet",
        Self::Stored => "the node stores its state: stop it, and recover from its storage",
        Self::NotAllowed => "the node does not allow it",
        Self::NoRoom => "the storage has no room for a snapshot",
        Self::Exhausted => "the terms or the indices are used up",
        Self::Undecodable => "the log holds a command that this program cannot decode",
        Self::Failed => "the node has failed",
        Self::OtherTerm(term) => ("the node is in term {term}"),
    }
    Violation {
        Self::Commit => "the commit index would fall, or pass the end of the log",
        Self::Apply => "an entry would be applied out of order",
        Self::Durable => "the durable index is past the end of the log",
        Self::Progress => "a follower would have more than it was sent",
        Self::Truncate => "a committed entry would be removed",
        Self::NumbersExhausted => "the datagram numbers are exhausted: restart the node",
        Self::Install => "the wrong snapshot would be installed",
        Self::MissingEntry => "the log lacks an entry",
        Self::Level => "the log has a command that this program does not know, or has no room for",
        Self::Configuration => "the voters would change without a joint configuration",
        Self::Undecodable => "the next committed command cannot be decoded",
        Self::RolledBack => "the log lacks entries that this incarnation has acknowledged",
    }
}

/// Describes the leader in a "not leader" error.
struct Elsewhere(Option<NodeId>);

impl Display for Elsewhere {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self.0 {
            Some(leader) => write!(f, "node {leader} leads"),
            None => f.write_str("the node does not lead, and knows no leader"),
        }
    }
}

impl Error for RecoverError {}

impl<E: Debug + Display> Error for NodeError<E> {}

#[cfg(feature = "envelope")]
words! {
    crate::envelope::Refused {
        Self::Malformed => "the datagram is not an envelope",
        Self::Plain => "the datagram is not sealed",
        Self::OtherKey(name) => ("the datagram is sealed with another key: {name}"),
        Self::Unknown => "the sender has not completed a handshake",
        Self::Late => "the sender has not recently proved that it is alive",
        Self::Repeated => "the datagram is a replay",
        Self::Forged => "the datagram was modified, or its sender lacks the key",
        Self::NotAllowed => "the sender's key does not allow this",
        Self::Full => "the client table is full",
        Self::Misdirected => "a node with another id has answered the greeting",
    }
}
