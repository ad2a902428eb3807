//! How one survivor starts a new cluster alone, when its operator says so.
//!
//! When a majority is permanently lost, it is not known what was committed, and no leader can be
//! elected. So the cluster is given up, and a survivor starts a new one with itself as the only
//! member. It treats its whole log as committed, since it may have been. It takes a new
//! incarnation, so that to all others the old one has crashed, and a new epoch, in which messages
//! of the old members do not count. The new log begins with an entry that exists nowhere else: the
//! one that names the node alone, committed and applied. So a node that joins gets a snapshot of
//! the new epoch, and never an entry or a snapshot of the old one.
//!
//! That entry has a distant, random index. Clients keep indexes as versions and lease ids, and the
//! lost members may have handed out those that follow the survivor's log.

use rand_core::Rng;

use super::fate::AppliedTerms;
use super::role::{Follower, Role};
use super::{Apply, Raft, nonzero};
use crate::admin::FoundAloneError;
use crate::configuration::{Configuration, Member};
use crate::hash::Hash;
use crate::log::Memory;
use crate::machine::{Full, Sink};
use crate::raft::link::Link;
use crate::seal::Seal;
use crate::snapshot::{Head, Summary};
use crate::types::{EntryId, Epoch, HardState, Incarnation, Index};

/// A new cluster of one member that is about to start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Founding {
    /// The new incarnation, its epoch, and the term that it leads.
    pub(crate) hard: HardState,
    /// The entry that names it alone, far behind all that the log holds.
    pub(crate) last: EntryId,
    pub(crate) member: Member,
}

impl Founding {
    pub(crate) fn configuration<const N: usize>(&self) -> Configuration<N> {
        let mut members = heapless::Vec::new();
        // A node has room for itself.
        let _room = members.push(self.member);
        Configuration { index: self.last.index, members }
    }

    /// Writes what a snapshot of the applied state begins with in the new cluster.
    pub(crate) fn write_head<const N: usize, K: Sink + ?Sized>(
        &self,
        sink: &mut K,
    ) -> Result<(), Full> {
        let (epoch, last) = (self.hard.epoch, self.last);
        Head::<N> { epoch, last, configuration: self.configuration() }.write(sink)
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Whether this node may give up `epoch` and start a new cluster alone, as far as it can tell:
    /// it is in that epoch, hears no leader, and has asked the others for votes in vain. Only its
    /// operator can know that no majority of them runs elsewhere, cut off from this node.
    ///
    /// # Errors
    /// [`FoundAloneError`] says why not.
    pub fn may_found_alone(&self, epoch: Epoch) -> Result<(), FoundAloneError> {
        self.can_found_alone()?;
        if self.hard.epoch != epoch {
            return Err(FoundAloneError::OtherEpoch(self.hard.epoch));
        }
        if self.hears_leader() {
            // A node that was just restarted only assumes that there is one.
            let is_assumed = self.leader().is_none() && self.now < self.options.timing.loyalty();
            return Err(match is_assumed {
                true => FoundAloneError::TooEarly,
                false => FoundAloneError::HasLeader(self.leader()),
            });
        }
        let heartbeat = self.options.timing.heartbeat;
        match &self.role {
            Role::PreCandidate(campaign) | Role::Candidate(campaign) => {
                if self.quorums.has_quorum(campaign.answered) {
                    return Err(FoundAloneError::HasQuorum);
                }
                let has_asked = self.now >= campaign.since.plus(heartbeat);
                has_asked.then_some(()).ok_or(FoundAloneError::TooEarly)
            }
            // A node without a vote never asks for votes.
            Role::Follower(_) if !self.quorums.has_us() => Ok(()),
            Role::Follower(_) | Role::Blank(_) | Role::Leader(_) => Err(FoundAloneError::TooEarly),
        }
    }

    /// Whether the node holds data, and the new cluster can go on from it.
    fn can_found_alone(&self) -> Result<(), FoundAloneError> {
        if self.is_poisoned() {
            return Err(FoundAloneError::Failed);
        }
        let last = self.log.last();
        if last.index == Index::ZERO || self.hard.epoch == Epoch(0) {
            return Err(FoundAloneError::Blank);
        }
        // The new cluster must be able to go on from there.
        let has_next =
            self.hard.term.next().next() > self.hard.term.next() && self.log.free_indices() > 1;
        has_next.then_some(()).ok_or(FoundAloneError::Exhausted)
    }

    /// Takes the whole log for committed. In its own epoch this node must say nothing any more.
    pub(crate) fn take_all_for_committed(&mut self) -> Result<(), FoundAloneError> {
        self.can_found_alone()?;
        self.become_follower(self.hard.term, None);
        self.forget_replies();
        self.incoming = None;
        self.advance_commit(self.log.last().index);
        Ok(())
    }

    /// The next command to be applied, before anything else is done.
    pub(crate) fn next_to_apply(&mut self) -> Option<Apply<'_, M, R, S, N>> {
        if self.is_poisoned() || self.applied >= self.commit {
            return None;
        }
        Some(Apply::of(self))
    }

    /// A new incarnation in a cluster of its own, behind all that is applied.
    pub(crate) fn plan_founding(&mut self) -> Founding {
        let is_stored = self.hard.incarnation.is_stored();
        let incarnation = Incarnation(nonzero(&mut self.random)).of_kind(is_stored);
        let us = crate::types::MemberId { id: self.options.id, incarnation };
        let mut hash = Hash::new(self.options.cluster.0);
        hash.add(u64::from(us.id.0));
        hash.add(incarnation.0);
        let (epoch, term) = (Epoch(hash.nonzero()), self.hard.term.next());
        // What founds it may have another log than the process that goes on with it.
        let told = self.configuration.find(self.member());
        let sizes = told.map_or_else(|| self.sizes(), |member| member.sizes);
        let member = Member { address: self.options.address, ..Member::voter(us, sizes) };
        let index = distant_index(self.log.last().index, self.random.next_u64());
        let last = EntryId { term, index };
        Founding {
            hard: HardState { incarnation, epoch, term, vote: Some(us), commit: last.index },
            last,
            member,
        }
    }

    /// The new cluster is there: this node leads it. Where there is a medium it keeps all of that, and
    /// a snapshot.
    pub(crate) fn found(&mut self, founding: &Founding, kept: Option<Summary>) {
        let last = founding.last;
        self.hard = founding.hard;
        self.log.reset(last);
        self.durability.replaced(last.index);
        (self.commit, self.applied, self.everywhere) = (last.index, last.index, last.index);
        self.applied_terms = AppliedTerms::skip(last.index);
        self.hard_changed();
        self.durability.all_durable(last.index);
        self.loyal_until = self.now;
        self.snapshot = None;
        self.is_snapshot_wanted = false;
        (self.saving, self.incoming) = (None, None);
        // No other node has been met in this epoch.
        for link in &mut self.links {
            *link = Link::new(link.id);
        }
        self.role = Role::Follower(Follower::new(None, self.now, last.index));
        self.base_configuration = founding.configuration();
        self.adopt_configuration();
        self.lead_from(last.index, last.index);
        if let Some(summary) = kept {
            self.snapshot_saved(last, summary);
        }
        self.check_invariants();
    }

    /// From now on a leader adds, as voters, nodes that it was started with and that its
    /// configuration does not name. Only for clusters that store nothing, where such an id can be
    /// missing for one reason only: another one of these nodes has started a new cluster alone.
    pub(crate) fn take_back(&mut self) {
        self.takes_back = true;
    }
}

/// The first index of a new history that continues from `last`.
///
/// The fixed gap skips what the lost members have written. The random part separates recoveries that
/// do not know of each other, such as two from one backup. It is a fraction of the room that is left,
/// so that there is room for the next recovery too.
fn distant_index(last: Index, random: u64) -> Index {
    let spread = (USUAL_END.saturating_sub(last.0) / 8).max(GAP);
    let index = last.plus(GAP).plus(random.checked_rem(spread).unwrap_or(0));
    if index.plus(GAP).0 < EXACT_END { index } else { last.next() }
}

/// More entries than a member can be behind: twelve days at a million per second.
const GAP: u64 = 1 << 40;
/// The first few dozen recoveries stay below this, which leaves room for numbers that are derived from
/// indexes, such as fencing tokens.
const USUAL_END: u64 = 1 << 50;
/// From here on JSON readers and metrics round integers. No jump goes that far.
const EXACT_END: u64 = 1 << 53;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_of_recoveries_each_leave_a_gap_and_stay_exact_in_json() {
        for random in [0, GAP - 1, u64::MAX / 3, u64::MAX] {
            let mut last = Index(1);
            for count in 0..3500 {
                let next = distant_index(last, random);
                assert!(next.since(last) >= GAP && next.0 < EXACT_END, "{count}: {next}");
                assert!(count >= 30 || next.0 < USUAL_END, "{count}: {next}");
                last = next;
            }
        }
    }

    #[test]
    fn the_first_recovery_chooses_among_2_to_the_46_indexes_and_more() {
        let (last, far) = (Index(1_000_000), 1 << 46);
        assert_eq!(distant_index(last, far).since(distant_index(last, 0)), far);
    }

    #[test]
    fn a_log_without_room_for_a_jump_continues_with_the_next_index() {
        for last in [EXACT_END - GAP, EXACT_END, u64::MAX - 3].map(Index) {
            assert_eq!(distant_index(last, u64::MAX), last.next());
        }
    }
}
