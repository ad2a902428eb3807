//! Administrative requests and their errors.

use serde::{Deserialize, Serialize};

use crate::configuration::Address;
use crate::sizes::Sizes;
use crate::types::{Epoch, MemberId, NodeId, Term};

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change {
    /// Adds a member, which receives the whole log. A voter gets its vote once it has caught up,
    /// replacing any other incarnation of its id. For an existing member, only the address is
    /// updated.
    Add {
        /// Its id and incarnation.
        member: MemberId,
        /// Its datagram and log capacities.
        sizes: Sizes,
        /// The address at which others reach it.
        address: Address,
        /// Whether it becomes a voter.
        is_voter: bool,
    },
    /// Removes a member.
    Remove(NodeId),
    /// Makes a learner a voter, once it has caught up.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
}

/// The reason a membership change was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ChangeError {
    /// This node is not the leader. Holds the leader, if known.
    NotLeader(Option<NodeId>),
    /// The leader has not yet committed an entry of its term, or is handing over.
    NotReady,
    /// An earlier change is still in progress.
    InProgress,
    /// The node is already a member at this address.
    AlreadyMember,
    /// No member has this id.
    UnknownMember,
    /// The member already has this role.
    NothingToDo,
    /// No voter would be left.
    LastVoter,
    /// The change exceeds a node's member capacity.
    TooManyMembers {
        /// The capacity.
        capacity: u8,
    },
    /// The new member's datagrams are too small for the cluster's commands.
    DatagramTooSmall {
        /// The required datagram size, in bytes.
        least: u16,
    },
    /// A cluster that stores nothing keeps its original voter ids; only learners can be added.
    FixedVoters,
    /// The log is full.
    LogFull,
    /// The node has failed.
    Failed,
    /// Witnesses would be a majority of the voters, so a quorum might hold no data.
    TooManyWitnesses,
    /// This member has not confirmed that it applies wide sessions.
    Unconfirmed(NodeId),
}

/// The reason a leadership transfer was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum TransferError {
    /// This node is not the leader. Holds the leader, if known.
    NotLeader(Option<NodeId>),
    /// A transfer or a membership change is in progress.
    InProgress,
    /// No member has this id, or it is this node.
    UnknownMember,
    /// That member does not vote.
    NotAVoter,
    /// The target, or every other voter, lags too far or has been silent for the minimum election
    /// timeout.
    Unreachable,
    /// The node has failed.
    Failed,
    /// The target is a witness, which cannot lead.
    Witness,
}

/// The reason a node refused to start a new cluster alone. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum FoundAloneError {
    /// The node is not in the epoch to be abandoned. Holds its epoch, or zero.
    OtherEpoch(Epoch),
    /// The node holds no data.
    Blank,
    /// A leader was heard within the minimum election timeout.
    HasLeader(Option<NodeId>),
    /// A majority of the voters answers, and will elect a leader.
    HasQuorum,
    /// The node has not yet had time to ask the others for votes.
    TooEarly,
    /// The node is durable. Stop it and recover from its storage.
    Stored,
    /// Not enabled; see [`Node::allow_founding`](crate::Node::allow_founding).
    NotAllowed,
    /// The storage has no space for a snapshot.
    NoRoom,
    /// The terms or indices are exhausted.
    Exhausted,
    /// The node has failed.
    Failed,
    /// The node is not in the term that the request named.
    OtherTerm(Term),
    /// The log holds a command of another state machine, or of a later version. It would be lost.
    Undecodable,
}
