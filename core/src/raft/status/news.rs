//! Change notifications: who leads, and whether this node is ready.

use rand_core::Rng;

use crate::log::Memory;
use crate::raft::Raft;
use crate::seal::Seal;
use crate::status::{Condition, RoleName};
use crate::types::{Epoch, Index, NodeId, Term};

/// A summary of a node's position in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Situation {
    /// Its epoch; zero while it is blank.
    pub epoch: Epoch,
    /// Its term.
    pub term: Term,
    /// Its role.
    pub role: RoleName,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// Whether it is joining, ready, or unable to continue.
    pub condition: Condition,
    /// The index of its current configuration. [`Raft::configuration`] has the members.
    pub members: Index,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The node's current situation.
    #[must_use]
    pub(crate) fn situation(&self) -> Situation {
        Situation {
            epoch: self.hard.epoch,
            term: self.hard.term,
            role: self.role(),
            leader: self.leader(),
            condition: self.condition(),
            members: self.configuration.index,
        }
    }

    /// The node's situation, if it has changed since the last call.
    pub fn news(&mut self) -> Option<Situation> {
        let situation = self.situation();
        let before = self.reported_situation.replace(situation);
        (before != Some(situation)).then_some(situation)
    }
}
