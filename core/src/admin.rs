//! What an operator may ask of a cluster beside its status, and why it is refused.

use serde::{Deserialize, Serialize};

use crate::configuration::Address;
use crate::sizes::Sizes;
use crate::types::{Epoch, MemberId, NodeId, Term};

/// One change of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change {
    /// Adds a member. It receives the whole log, and a voter votes once it has it. If another
    /// incarnation of its id is a member, that one is removed when this one gets its vote. A member
    /// that is there already gets this address, and keeps its part.
    Add {
        /// The node, and its incarnation.
        member: MemberId,
        /// What it has room for.
        sizes: Sizes,
        /// How others reach it.
        address: Address,
        /// Whether it becomes a voter.
        is_voter: bool,
    },
    /// Removes a member.
    Remove(NodeId),
    /// Makes a learner a voter, once it has the log.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
}

/// Why a change of the members is refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ChangeError {
    /// Another node leads: this one, if it is known.
    NotLeader(Option<NodeId>),
    /// We lead, but the first entry of our term is not committed yet, or we are handing over.
    NotReady,
    /// An earlier change is still under way.
    InProgress,
    /// The node is a member already, at this address.
    AlreadyMember,
    /// No member has this id.
    UnknownMember,
    /// The member is a voter, or a learner, already.
    NothingToDo,
    /// No voter would be left.
    LastVoter,
    /// A node has no room for more members than this.
    TooManyMembers {
        /// The capacity.
        capacity: u8,
    },
    /// The new member takes smaller datagrams than the others, whose commands might not fit.
    DatagramTooSmall {
        /// The smallest datagram that it must take, in bytes.
        least: u16,
    },
    /// The voters of a cluster that stores nothing keep the ids that it was formed with; only
    /// learners can be added.
    FixedVoters,
    /// The log is full.
    LogFull,
    /// The node has failed.
    Failed,
    /// Witnesses would be a majority of the voters, and nobody might hold the data.
    TooManyWitnesses,
}

/// Why a transfer of leadership is refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum TransferError {
    /// Another node leads: this one, if it is known.
    NotLeader(Option<NodeId>),
    /// A transfer or a change of members is under way.
    InProgress,
    /// No member has this id, or it is this node.
    UnknownMember,
    /// That member does not vote.
    NotAVoter,
    /// The member, or every other voter, has not been heard for the shortest election timeout, or
    /// lacks too much of the log.
    Unreachable,
    /// The node has failed.
    Failed,
    /// That member is a witness, which has no log to lead with.
    Witness,
}

/// Why a node does not start a new cluster alone. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum FoundAloneError {
    /// The node is in another epoch than the one to be given up; zero if it is in none.
    OtherEpoch(Epoch),
    /// The node holds no data.
    Blank,
    /// There is a leader, or there was one within the shortest election timeout: this one, if it is
    /// known.
    HasLeader(Option<NodeId>),
    /// A majority of the voters answers, and will elect a leader.
    HasQuorum,
    /// The node has not asked the others for their votes yet, or only just now.
    TooEarly,
    /// The node stores its state: stop it, and recover from its storage.
    Stored,
    /// The embedder does not allow it: see [`Node::allow_founding`](crate::Node::allow_founding).
    NotAllowed,
    /// The storage has no room for a snapshot.
    NoRoom,
    /// The terms or the indices are used up.
    Exhausted,
    /// The node has failed.
    Failed,
    /// The node is in another term than the one in which this was to be done.
    OtherTerm(Term),
    /// The log holds a command of another state machine, or of a later version. It would be lost.
    Undecodable,
}

/// The earlier name of [`FoundAloneError`].
#[deprecated(note = "it is called FoundAloneError")]
pub type FoundError = FoundAloneError;
