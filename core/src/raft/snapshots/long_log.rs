//! Compaction for a storage that keeps more entries than the log holds (thesis 5.1.2).
//!
//! A snapshot of a large state costs far more than the entries that it frees. So the log drops
//! applied entries without one, and the storage asks for a snapshot once it holds entries in
//! proportion to the state. A restart replays the dropped entries, which is safe because the stored
//! commit index always covers them.
//!
//! A follower that lags beyond the memory is served from the storage (`stored`). If that cannot
//! read its entries back, the follower needs a new snapshot, which is taken when it answers.

use rand_core::Rng;

use super::send::CatchUp;
use crate::log::Memory;
use crate::raft::Raft;
use crate::raft::replication::progress::Progress;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::types::Index;

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Whether [`shorten_log`](Self::shorten_log) or a snapshot may be needed.
    pub(crate) fn is_log_crowded(&self) -> bool {
        self.has_less_space_than(4) || self.log.was_full()
    }

    /// The index before the oldest entry that the storage can read for a follower.
    pub(crate) fn floor(&self) -> Option<Index> {
        #[cfg(feature = "alloc")]
        return self.floor.map(|floor| floor.index);
        #[cfg(not(feature = "alloc"))]
        None
    }

    /// Drops the applied entries, if they are enough.
    pub(crate) fn shorten_log(&mut self) {
        let mut upto = self.base_behind_snapshot();
        // If the storage cannot read them back, what a member lacks stays as long as it may.
        if self.floor().is_none() {
            if !self.is_nearly_full() || self.is_waiting_for_follower() {
                upto = upto.min(self.compactable());
            } else if let Some(saving) = self.saving.filter(|_| self.is_asked()) {
                upto = upto.min(saving.applied.index);
            }
        }
        if self.is_worth_compacting(upto) {
            // This is written before any entry that takes the freed space.
            if self.hard.commit < upto {
                self.store_commit();
            }
            self.drop_entries(upto);
        }
    }

    /// Whether to take a snapshot now: the storage `is_asking` for one, or a follower is.
    pub(crate) fn needs_snapshot_of_long_log(&self, is_asking: bool) -> bool {
        (is_asking || self.is_asked()) && self.can_save_snapshot()
    }

    /// Whether a follower that answers needs a new snapshot.
    pub(super) fn is_asked(&self) -> bool {
        let is_wanting = |progress: &Progress| {
            matches!(progress.catch_up, CatchUp::NeedsSnapshot) && self.is_alive(progress)
        };
        self.is_snapshot_wanted
            && matches!(&self.role, Role::Leader(leader) if leader.progress.iter().any(is_wanting))
    }

    /// Drops all applied entries of a node that has not run yet.
    pub(crate) fn drop_replayed(&mut self) {
        self.drop_entries(self.applied);
    }
}
