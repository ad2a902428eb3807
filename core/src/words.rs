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
        Self => "there is no room for the snapshot",
    }
    BadSnapshot {
        Self => "this is no snapshot of the state machine",
    }
    DecodeError {
        Self::TooShort => "the datagram is too short",
        Self::Version => "the datagram is of another version",
        Self::Kind => "the datagram is of an unknown kind",
        Self::Tag => "the datagram's tag does not match its address",
        Self::Seal => "the datagram is damaged, or sealed in another way",
        Self::Body => "the datagram's message is malformed",
    }
    Dropped {
        Self::Undecodable(why) => ("{why}"),
        Self::UnknownSender => "the sender is no known member",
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
        Self::Retry => "the shortest time between two tries is zero, or above the longest",
        Self::DatagramTooSmall { minimum } => ("datagrams must have at least {minimum} bytes"),
    }
    StartError {
        Self::Busy => "another operation is under way",
        Self::TooLarge { limit } => ("only {limit} bytes fit"),
        Self::NoSuchServer => "there is no such server",
        Self::Exhausted => "the client has used up its numbers: create a new one",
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
        Self::NotReady => "the leader does not take commands yet, or hands over: try again",
        Self::LogFull => "the log is full: try again",
        Self::TooLarge { limit } => ("the command has more than {limit} bytes"),
        Self::Failed => "the node has failed",
        Self::TooFewCopies => "too few servers are there to hold the command",
        Self::Undecodable => "the command cannot be decoded from its own encoding",
    }
    ReadError {
        Self::NoLeader => "no leader is known: try again",
        Self::Failed => "the node has failed",
    }
    ChangeError {
        Self::NotLeader(leader) => ("{}", Elsewhere(*leader)),
        Self::NotReady => "the leader takes no changes yet, or hands over: try again",
        Self::InProgress => "another change is under way",
        Self::AlreadyMember => "the node is a member already",
        Self::UnknownMember => "there is no such member",
        Self::NothingToDo => "the member has this part already",
        Self::LastVoter => "no voter would be left",
        Self::TooManyMembers { capacity } => ("a node has room for {capacity} members only"),
        Self::DatagramTooSmall { least } => ("the new member must take datagrams of {least} bytes"),
        Self::FixedVoters => "a cluster that stores nothing keeps its voters",
        Self::LogFull => "the log is full: try again",
        Self::Failed => "the node has failed",
        Self::TooManyWitnesses => "witnesses would be a majority of the voters",
    }
    TransferError {
        Self::NotLeader(leader) => ("{}", Elsewhere(*leader)),
        Self::InProgress => "a transfer or a change of members is under way",
        Self::UnknownMember => "there is no such other member",
        Self::NotAVoter => "the member does not vote",
        Self::Unreachable => "no voter that answers has enough of the log",
        Self::Failed => "the node has failed",
        Self::Witness => "a witness has no log to lead with",
    }
    FoundAloneError {
        Self::OtherEpoch(Epoch(0)) => "the node is in no epoch",
        Self::OtherEpoch(epoch) => ("the node is in epoch {epoch}"),
        Self::Blank => "the node holds no data",
        Self::HasLeader(Some(leader)) => ("node {leader} leads, or did just now"),
        Self::HasLeader(None) => "there was a leader just now",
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
        Self::Durable => "more would be durable than there is",
        Self::Progress => "a follower would have more than it was sent",
        Self::Truncate => "a committed entry would be removed",
        Self::NumbersExhausted => "the numbers of datagrams are used up: start the node again",
        Self::Install => "a snapshot would be installed that is not wanted",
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
        Self::Malformed => "the datagram is no envelope",
        Self::Plain => "the datagram is not sealed",
        Self::OtherKey(name) => ("the datagram is sealed with another key: {name}"),
        Self::Unknown => "the sender was not met",
        Self::Late => "the sender has not proved lately that it runs",
        Self::Repeated => "the datagram was heard before",
        Self::Forged => "the datagram was changed, or its sender has not the key",
        Self::NotAllowed => "the sender's key does not allow this",
        Self::Full => "there is no room for another client",
    }
}
