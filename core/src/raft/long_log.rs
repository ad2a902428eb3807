//! Compaction for a storage that keeps more entries than the log holds (thesis 5.1.2).
//!
//! A snapshot of a large state costs far more than the entries that it frees. So the log drops
//! applied entries without one, and the storage asks for a snapshot once it holds entries in
//! proportion to the state. A restart replays the dropped entries, which is safe because the stored
//! commit index always covers them.
//!
//! Followers are served from the log in memory only. One that lags beyond it needs a new snapshot,
//! which is taken when it answers.

use rand_core::Rng;

use super::Raft;
use super::leader::Leader;
use super::progress::Progress;
use super::role::Role;
use super::send_snapshot::CatchUp;
use crate::log::Memory;
use crate::seal::Seal;
use crate::types::Index;

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Whether [`shorten_log`](Self::shorten_log) or a snapshot may be needed.
    #[inline]
    pub(crate) fn is_log_crowded(&self) -> bool {
        self.has_less_room_than(4) || self.log.is_pressed()
    }

    /// Drops the applied entries that no follower is about to need, if they are enough.
    pub(crate) fn shorten_log(&mut self) {
        let most = self.base_behind_snapshot();
        let upto = match &self.role {
            Role::Leader(leader) => self.kept_for_followers(leader, most),
            Role::Blank(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => most,
        };
        if self.is_worth_it(upto) {
            // This is written before any entry that takes the freed space.
            if self.hard.commit < upto {
                self.store_commit();
            }
            self.drop_entries(upto);
        }
    }

    /// The highest base, up to `most`, with which every follower can continue. Silent followers
    /// count only until the log is nearly full, unless the leader waits for one.
    fn kept_for_followers(&self, leader: &Leader<N>, most: Index) -> Index {
        let base = self.log.base().index;
        let (has_room, is_waiting) = (!self.is_nearly_full(), self.is_waiting_for_follower());
        let needed = self.servers(leader).filter_map(|progress| {
            let is_heard = self.is_recent(progress.heard_at);
            let is_awaited = has_room || is_waiting && self.now < progress.wait.until;
            match progress.catch_up {
                CatchUp::Log if is_heard || is_awaited => Some(progress.matched),
                CatchUp::Sending(chunks) if is_heard || is_awaited => Some(chunks.name.last.index),
                CatchUp::Wanting if is_heard => self.saving.map(|saving| saving.applied.index),
                CatchUp::Log | CatchUp::Sending(_) | CatchUp::Wanting => None,
            }
        });
        // A follower that is below the base gains nothing from the entries above it.
        needed.filter(|index| *index >= base).fold(most, Index::min)
    }

    /// Whether to take a snapshot now: the storage `is_asking` for one, a follower that answers
    /// needs one, or a lagging follower keeps the log full.
    pub(crate) fn needs_snapshot_of_long_log(&self, is_asking: bool) -> bool {
        let is_wanting = |progress: &Progress| {
            matches!(progress.catch_up, CatchUp::Wanting) && self.is_recent(progress.heard_at)
        };
        let is_wanted = self.is_snapshot_wanted
            && matches!(&self.role, Role::Leader(leader) if self.servers(leader).any(is_wanting));
        // A storage that is slow to allocate refuses entries too, which no snapshot cures.
        let is_full = self.has_less_room_than(3) || self.log.is_pressed() && !self.is_medium_full();
        let is_blocked = is_full && self.is_worth_it(self.base_behind_snapshot());
        (is_asking || is_wanted || is_blocked) && self.can_save_snapshot()
    }

    fn servers<'l>(&self, leader: &'l Leader<N>) -> impl Iterator<Item = &'l Progress> {
        let peers = leader.progress.iter().enumerate();
        let servers =
            peers.filter(|(peer, _)| self.followers.contains(*peer) && !self.is_witness_at(*peer));
        servers.map(|(_, progress)| progress)
    }

    /// Drops all applied entries of a node that has not run yet.
    pub(crate) fn drop_replayed(&mut self) {
        self.drop_entries(self.applied);
    }
}
