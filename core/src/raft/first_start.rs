//! How a majority forms a cluster when its operators state that this is the first start.
//!
//! A blank node is either new or has lost its data. So a majority of blank nodes proves nothing by
//! itself: some may have been in a cluster whose other part is cut off. Only nodes whose operators
//! state that this is the first start count here. A majority of all ids names itself with its
//! incarnations, and the absent ones without. These join later, as incarnations that replace silent
//! ones (`replace`).
//!
//! The epoch is what binds a node. Its coordinator stores it before it tells the others, and a node
//! that takes the first append stores it before it answers. An incarnation joins one epoch only,
//! and quorums are counted of all ids, so at most one of two epochs that were begun at the same
//! time ever commits anything.

use rand_core::Rng;

use super::Raft;
use super::link::PeerSet;
use super::role::Role;
use crate::configuration::Members;
use crate::log::Memory;
use crate::seal::Seal;

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The nodes with which we start the cluster now, if we may do so without the silent ones.
    ///
    /// They have had half a round to answer; if all nodes are there and blank, no cluster can count on a
    /// lost disk, and all form the epoch. A node that is in an epoch, or was started with other ids,
    /// shows that this is not a first start. One that is blank, and does not say that this is its first
    /// start, may have lost its disk, and counts as absent. Of the others the lowest id coordinates.
    pub(super) fn first_start(&self) -> Option<PeerSet> {
        let Role::Blank(formation) = &self.role else { return None };
        let has_waited = formation.round_ends.since(self.now).times(2) <= formation.span;
        let may_start = self.options.is_first_start
            && formation.booting.is_none()
            && has_waited
            && formation.answered == formation.blank
            && formation.blank != self.everybody()
            && self.is_majority(formation.starting.len() + 1);
        (may_start && self.coordinates(formation.starting)).then_some(formation.starting)
    }

    /// Whether the others have started the cluster without us, or can at any moment. Until a leader
    /// takes us in, the cluster tolerates one failure less, so we ask with every heartbeat.
    pub(super) fn may_be_left_out(&self) -> bool {
        let Role::Blank(formation) = &self.role else { return false };
        let can_start =
            self.is_majority(formation.starting.len()) && !self.coordinates(formation.starting);
        self.options.is_first_start && (formation.answered != formation.blank || can_start)
    }

    /// Whether a proposal that leaves some out is of a majority of our ids, while all that we have
    /// heard in this round is blank and our operator says that this is the first start.
    pub(super) fn accepts_first_start(&self, members: Members<'_>) -> bool {
        let Role::Blank(formation) = &self.role else { return false };
        let present = members.iter().filter(|member| member.member.has_incarnation()).count();
        let is_ours = members.iter().all(|member| {
            let id = member.member.id;
            id == self.options.id || self.links.iter().any(|link| link.id == id)
        });
        self.options.is_first_start
            && formation.answered == formation.blank
            && self.is_majority(present)
            && is_ours
    }

    /// Whether `count` nodes are more than half of the ids that we were started with.
    fn is_majority(&self, count: usize) -> bool {
        count > self.links.len().div_ceil(2)
    }

    /// Says no longer that this is the first start: a node that forgets everything when it stops
    /// cannot know.
    pub(crate) fn waive_first_start(&mut self) {
        self.options.is_first_start = false;
    }
}
