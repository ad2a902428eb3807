//! How a leader whose storage hangs or is full transfers leadership to a member that can write.
//!
//! The other members commit commands without it, and it remains the leader, until its log is full
//! of entries that it cannot store. Then the whole cluster stands still, though most storages work.
//! The paper has no rule for this: here a leader transfers leadership when its storage has made no
//! progress for a while.

use rand_core::Rng;

use super::Raft;
use super::role::Role;
use crate::log::Memory;
use crate::seal::Seal;
use crate::types::{Index, Ticks};

/// How the own medium has fared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Medium {
    /// The last entry that it was seen to have, and the snapshot that it was seen to save.
    durable: Index,
    saving: Index,
    /// Since when it has made no progress, or had no room; `NEVER` while it is well.
    ailing_since: Ticks,
    /// When another member was asked last to take over, and how many times our patience must pass before the next.
    asked_at: Ticks,
    pause: u64,
}

impl Medium {
    pub(crate) const WELL: Self = Self {
        durable: Index::ZERO,
        saving: Index::ZERO,
        ailing_since: Ticks::NEVER,
        asked_at: Ticks(0),
        pause: 0,
    };

    /// The content, for fingerprints: what was seen, and for how long it has ailed.
    pub(crate) fn words(&self, now: Ticks) -> [u64; 5] {
        let Self { durable, saving, ailing_since, asked_at, pause } = *self;
        let ails_for =
            if ailing_since == Ticks::NEVER { Ticks::NEVER } else { now.since(ailing_since) };
        let asked_for = if pause == 0 { 0 } else { now.since(asked_at).0 };
        [durable.0, saving.0, ails_for.0, asked_for, pause]
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Whether commands find no room on the medium.
    pub(crate) fn is_medium_full(&self) -> bool {
        self.log.headroom() < self.entry_limit
    }

    /// Whether commands find no room in the log for want of a snapshot that the medium had no room for.
    pub(crate) fn lacks_snapshot(&self) -> bool {
        self.snapshot_retry_at > Ticks(0) && self.log.is_pressed()
    }

    /// A leader looks at its medium with each heartbeat, and hands over when that has ailed for long.
    pub(super) fn tend_medium(&mut self) {
        let durable = self.durability.durable_last();
        let saving = self.saving.map_or(Index::ZERO, |saving| saving.applied.index);
        // A large snapshot takes its time, which matters when the log is full meanwhile.
        let is_full = self.log.is_pressed() || !self.log.leaves_reserve();
        let is_held_up = saving > Index::ZERO && is_full;
        let is_stuck = durable < self.log.last().index && durable == self.medium.durable
            || is_held_up && saving == self.medium.saving;
        (self.medium.durable, self.medium.saving) = (durable, saving);
        if !is_stuck && !self.is_medium_full() {
            // Pauses grow only while leadership goes round among media that are all full.
            (self.medium.ailing_since, self.medium.pause) =
                (Ticks::NEVER, self.medium.pause.min(PAUSE));
            return;
        }
        let patience = self.options.timing.election_max.times(PATIENCE);
        self.medium.ailing_since = self.medium.ailing_since.min(self.now);
        let has_waited = self.now.since(self.medium.ailing_since) >= patience;
        let (paused, pause) = (self.now.since(self.medium.asked_at), self.medium.pause);
        if !has_waited || paused < patience.times(pause) || self.is_changing() {
            return;
        }
        if !self.is_transferring()
            && let Some(peer) = self.best_successor().filter(|peer| self.has_written_more(*peer))
        {
            // All media may be full, and each successor hands over in turn.
            let is_in_turn = !is_stuck && paused < patience.times(2 * pause + PAUSE);
            let longer = if is_in_turn { (2 * pause).clamp(PAUSE, LONGEST_PAUSE) } else { PAUSE };
            (self.medium.asked_at, self.medium.pause) = (self.now, longer);
            // A successor may take as long for a write as we may.
            self.begin_transfer(peer, patience);
        }
    }

    /// Whether this follower has on its medium what we have not, or all there is where ours is full.
    fn has_written_more(&self, peer: usize) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let matched = leader.progress.get(peer).map_or(Index::ZERO, |progress| progress.matched);
        matched > self.durability.durable_last() || matched == self.log.last().index
    }
}

/// For how many of the longest election timeouts a medium may ail.
pub(super) const PATIENCE: u64 = 4;

/// If no member could take over, the next attempt waits this many times as long; each one behind that twice as long
/// as the one before, where the medium is full.
const PAUSE: u64 = 4;
const LONGEST_PAUSE: u64 = 64;
