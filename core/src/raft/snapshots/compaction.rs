//! When to compact the log and take a snapshot, and how long to wait for a follower (section 7).
//!
//! The log drops entries that every member holds, or that the stored snapshot covers. A snapshot is
//! taken when it would free space in a half-full log, or when a follower needs one. A large log
//! does not wait until it is half full while the state is small and no member lags.
//!
//! If commands fill the log faster than a snapshot can be sent, the leader's next snapshot replaces
//! the one in transfer, and the follower starts over. That could repeat forever. So after it has
//! happened once, the next snapshot waits for the follower, and commands are refused while the log
//! is full. The wait lasts only while the follower makes progress, and ends at a deadline set when
//! it accepts its first chunks. It also ends if the follower has every chunk but does not install
//! them in time. That follower then gets no other wait for eight times as long.
//!
//! Progress means accepting a chunk within a minimum election timeout. The expected transfer time
//! assumes at most 256 chunks per heartbeat. It includes storing the snapshot, which the leader
//! estimates at twelve of its own write times, and at most twelve maximum election timeouts. It
//! lets its own storage stall that much longer before it transfers leadership.
//!
//! Servers pay only for the pages of the log that they touch, which is why a large log is compacted
//! early, unless the last snapshot exceeded a sixteenth of its contents. Up to 8 MiB of remaining
//! entries then move to the ring's start.

use rand_core::Rng;

use super::chunks::{CHUNK_WINDOW, ChunkProgress};
use super::send::CatchUp;
use crate::log::Memory;
use crate::raft::Raft;
use crate::raft::replication::leader::Leader;
use crate::raft::replication::leader::USUAL_WINDOW_BYTES;
use crate::raft::replication::progress::Progress;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{Index, Ticks};

/// The period in which our next snapshot waits for a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    /// When the wait ends.
    pub(crate) until: Ticks,
    /// The earliest start of another wait. Not before `until`.
    pub(crate) again_from: Ticks,
}

impl Wait {
    pub(crate) const NONE: Self = Self { until: Ticks(0), again_from: Ticks(0) };
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Whether it is time to compact: some entries can be dropped, and either an append has failed
    /// for lack of space or more than half of the log's bytes or slots are in use.
    ///
    /// On 64-bit targets, a log of at least 524,288 slots is also due once every member holds the
    /// entries in three sixteenths of them, if the last snapshot was far smaller than the log.
    #[must_use]
    pub fn needs_compaction(&self) -> bool {
        let is_half_full = self.has_less_space_than(4);
        let is_large =
            cfg!(target_pointer_width = "64") && self.log.slot_count() >= LARGE_LOG_SLOTS;
        if !(is_half_full || self.log.was_full() || (is_large && self.is_wasting_memory())) {
            return false;
        }
        self.has_enough_to_drop() || self.may_save_snapshot()
    }

    /// Whether a large log keeps many entries that no member needs, and a snapshot would be cheap.
    fn is_wasting_memory(&self) -> bool {
        let base = self.log.base().index;
        let many = to_u64(self.log.slot_count() / 16 * 3);
        self.log.last().index.since(base) > many
            && self.compactable().since(base) > many
            && self.snapshot.is_none_or(|name| name.length <= to_u64(self.log.used_bytes() / 16))
    }

    /// Whether every member holds enough entries to make dropping them worthwhile: a quarter of the
    /// log, or a single entry if an append has failed for lack of space.
    #[must_use]
    pub(crate) fn has_enough_to_drop(&self) -> bool {
        self.is_worth_compacting(self.compactable())
    }

    /// The last entry that may be dropped: it is applied and durable here, and every member has it.
    #[must_use]
    pub fn compactable(&self) -> Index {
        let replicated_on_all = match &self.role {
            Role::Leader(leader) => self.index_on_all_members(leader),
            Role::Blank(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.replicated_on_all
            }
        };
        replicated_on_all.min(self.applied).min(self.durability.durable_last())
    }

    /// Drops entries up to `upto` and returns the new base.
    ///
    /// It drops only entries that are applied and durable, and that every member holds
    /// ([`compactable`](Self::compactable)) or the stored snapshot covers. A node with durable
    /// storage must first store a snapshot that covers them.
    pub fn compact(&mut self, upto: Index) -> Index {
        let covered = self.snapshot.map_or(Index::ZERO, |name| name.last.index);
        let covered = covered.min(self.applied).min(self.durability.durable_last());
        let upto = upto.min(self.compactable().max(covered));
        self.drop_entries(upto);
        self.log.base().index
    }

    /// Drops applied and durable entries up to `upto`.
    pub(super) fn drop_entries(&mut self, upto: Index) {
        if upto > self.log.base().index {
            self.remember_base_configuration(upto);
            self.log.compact(upto);
            count(&mut self.counters.compactions);
            self.serve_lagging_followers();
            self.append_term_entry();
            self.advance_configuration();
        }
    }

    /// Whether a follower needs a snapshot and no suitable one is stored.
    #[must_use]
    pub fn wants_snapshot(&self) -> bool {
        self.is_snapshot_wanted && self.is_anybody_waiting()
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    fn is_anybody_waiting(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        // A snapshot that can be sent costs far more than a checkpoint, so silence earns none.
        #[cfg(feature = "alloc")]
        if self.has_checkpoints && !self.is_asked() {
            return false;
        }
        leader.progress.iter().any(|progress| matches!(progress.catch_up, CatchUp::NeedsSnapshot))
            && self.now >= self.snapshot_retry_at
    }

    /// Whether a snapshot of the applied state is possible and useful now.
    ///
    /// All applied entries must be durable, the snapshot must free space or be needed by a
    /// follower, the retry delay after a refused snapshot must have passed, and the storage must
    /// not be replacing another snapshot. During a transfer, the next snapshot waits until the log
    /// is nearly full, and longer if that follower's previous transfer was cut short.
    #[must_use]
    pub fn may_save_snapshot(&self) -> bool {
        let is_useful =
            self.wants_snapshot() || self.is_worth_compacting(self.base_behind_snapshot());
        is_useful && self.can_save_snapshot()
    }

    pub(crate) fn can_save_snapshot(&self) -> bool {
        self.applied <= self.durability.durable_last()
            && !self.is_replacing_snapshot()
            && self.now >= self.snapshot_retry_at
            && !self.would_interrupt_transfer()
    }

    /// Whether a new snapshot would interrupt a transfer that should finish first.
    fn would_interrupt_transfer(&self) -> bool {
        if self.floor().is_some() {
            // The storage knows of the transfer, and postpones its snapshot as long as it can.
            false
        } else if self.is_nearly_full() {
            self.is_waiting_for_follower()
        } else {
            self.is_sending_snapshot()
        }
    }

    /// Whether a snapshot is being sent to a responsive follower. A new snapshot would restart that
    /// transfer.
    #[must_use]
    pub(crate) fn is_sending_snapshot(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.progress.iter().any(|progress| {
            matches!(progress.catch_up, CatchUp::Snapshot(_)) && self.is_alive(progress)
        })
    }

    /// Whether a follower is accepting chunks, or may still be installing them. One whose disk is
    /// full or hangs answers too, but must not postpone our next snapshot.
    #[cfg(feature = "alloc")]
    #[must_use]
    pub(crate) fn is_transfer_advancing(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.progress.iter().enumerate().any(|(peer, progress)| {
            let CatchUp::Snapshot(chunks) = &progress.catch_up else { return false };
            let span = match chunks.is_complete() {
                true => self.installing_span(peer, chunks),
                false => self.stall_time(),
            };
            chunks.has_begun() && self.now.since(chunks.progressed_at()) < span
        })
    }

    /// The base that the log would have after a snapshot taken now.
    ///
    /// An eighth of the log is kept for followers that lag slightly, unless an append has failed
    /// for lack of space. Until the log is nearly full, a leader also keeps the entries that
    /// responsive followers lack. Otherwise a follower that has just received one snapshot would
    /// need the next.
    #[must_use]
    pub fn base_behind_snapshot(&self) -> Index {
        let most = self.applied.min(self.durability.durable_last());
        if self.log.was_full() {
            return most;
        }
        let tail = self.log.first_within(self.log.capacity_bytes() / 8).previous();
        let slots = u64::try_from(self.log.slot_count() / 8).unwrap_or(0);
        let tail = tail.max(Index(self.log.last().index.0.saturating_sub(slots)));
        let tail = match &self.role {
            Role::Leader(leader) if !self.is_nearly_full() => {
                self.lacked_by_followers(leader, tail)
            }
            Role::Leader(_)
            | Role::Blank(_)
            | Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_) => tail,
        };
        tail.min(most).max(self.log.base().index)
    }

    /// The lowest match index among responsive followers that are served from memory, but at most
    /// `most`.
    fn lacked_by_followers(&self, leader: &Leader<N>, most: Index) -> Index {
        let peers = leader.progress.iter().enumerate();
        let heard = peers.filter(|(peer, progress)| {
            self.followers.contains(*peer)
                && !self.is_witness_at(*peer)
                && matches!(progress.catch_up, CatchUp::Log)
                && self.is_alive(progress)
                && (self.floor().is_none() || progress.matched >= self.log.base().index)
        });
        heard.map(|(_, progress)| progress.matched).fold(most, Index::min)
    }

    /// Whether less than `eighths`/8 of the log's bytes or slots are free.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn has_less_space_than(&self, eighths: usize) -> bool {
        self.log.free_bytes() < self.log.capacity_bytes() / 8 * eighths
            || self.log.free_entries() < self.log.slot_count() / 8 * eighths
    }

    /// Whether an append has failed for lack of space, or less than three eighths of the log are
    /// free. Commands may use only three quarters of the slots.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.log.was_full() || self.has_less_space_than(3)
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn is_worth_compacting(&self, upto: Index) -> bool {
        let base = self.log.base().index;
        let held = self.log.last().index.since(base);
        upto.since(base) > if self.log.was_full() { 0 } else { held / 4 }
    }

    /// Whether our next snapshot must wait for a follower that is making progress on the previous
    /// snapshot or the entries after it. A leader that has committed nothing in its term never
    /// waits.
    pub(super) fn is_waiting_for_follower(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if self.commit < leader.term_start {
            return false;
        }
        let mut awaited = leader.progress.iter().enumerate().filter(|(peer, progress)| {
            // A removed member stays a follower for a while, but has probably exited.
            self.links.get(*peer).is_some_and(|link| link.is_listed)
                && self.now < progress.wait.until
        });
        awaited.any(|(peer, progress)| {
            match &progress.catch_up {
                // The follower is installing, which may never finish if its storage hangs.
                CatchUp::Snapshot(chunks) if chunks.is_complete() => {
                    self.now.since(chunks.progressed_at()) < self.installing_span(peer, chunks)
                }
                // Our own quota holds the chunks back.
                CatchUp::Snapshot(chunks) if chunks.is_idle() => self.is_alive(progress),
                // It accepts no chunk while it stores the previous snapshot, and often acknowledges
                // the last ones only after installing this one.
                CatchUp::Snapshot(chunks) => self.is_recent(
                    progress,
                    chunks.progressed_at().plus(self.snapshot_time()).min(progress.heard_at),
                ),
                // A follower with full storage replies, but accepts nothing. One that has missed
                // entries gets them only after a timeout.
                CatchUp::Log => {
                    let bounds = progress.timeout_bounds(self.now, self.timeout_bounds());
                    let resend = progress.timer.timeout(bounds);
                    self.is_recent(
                        progress,
                        progress.progressed_at.plus(self.write_time()).plus(resend),
                    ) && progress.matched < self.base_behind_snapshot()
                }
                CatchUp::NeedsSnapshot => false,
            }
        })
    }

    /// Records that a transfer was cut short while the follower was making progress.
    pub(super) fn request_wait(&mut self, peer: usize) {
        count(&mut self.counters.transfers_cut_short);
        if let Some(progress) = self.role.progress_mut(peer) {
            progress.needs_wait = true;
        }
    }

    /// Called when the follower accepts its first chunks, of this snapshot or a replaced one.
    /// Starts a wait if it needs one and has not had one recently.
    pub(super) fn wait_for(&mut self, peer: usize, chunks: &ChunkProgress) {
        let now = self.now;
        let span = self.sending_span(peer, chunks);
        let Some(progress) = self.role.progress_mut(peer) else { return };
        if progress.needs_wait && now >= progress.wait.again_from {
            let until = now.plus(span);
            let again_from = until.plus(Ticks(span.0.saturating_mul(PAUSE)));
            progress.needs_wait = false;
            progress.wait = Wait { until, again_from };
            count(&mut self.counters.transfers_awaited);
        }
    }

    /// The length of a wait: the longest election timeout, plus twice the expected time to send and
    /// store the snapshot, and then to send the whole log at one window per round trip.
    fn sending_span(&self, peer: usize, chunks: &ChunkProgress) -> Ticks {
        let window = self.options.window_bytes.min(USUAL_WINDOW_BYTES);
        let capacity = self.log.capacity_bytes();
        let log = span(to_u64(capacity), self.round_trip(peer), to_u64(window));
        let expected = self.chunks_span(peer, chunks).saturating_add(log);
        self.options.timing.election_max.plus(Ticks(expected.saturating_mul(2)))
    }

    /// The time allowed for installing: the expected transfer time, plus the time for which our own
    /// storage may stall before we transfer leadership.
    fn installing_span(&self, peer: usize, chunks: &ChunkProgress) -> Ticks {
        self.stall_time().plus(Ticks(self.chunks_span(peer, chunks)))
    }

    /// The expected time to send and store the snapshot.
    fn chunks_span(&self, peer: usize, chunks: &ChunkProgress) -> u64 {
        let Role::Leader(leader) = &self.role else { return 0 };
        let behind = |progress: &&Progress| !matches!(progress.catch_up, CatchUp::Log);
        let sharing = leader.progress.iter().filter(behind).count();
        let count = u64::from(chunks.count());
        let quota = self.expected_chunks();
        let window = chunks.window(self.options.window_bytes).min(CHUNK_WINDOW);
        let heartbeat = self.options.timing.heartbeat.0;
        let at_quota = span(count.saturating_mul(to_u64(sharing)), heartbeat, quota);
        let sending = at_quota.max(span(count, self.round_trip(peer), u64::from(window)));
        sending.saturating_add(self.snapshot_time().0)
    }

    /// The chunks per heartbeat that a transfer is expected to reach. A larger quota is only a cap.
    pub(super) fn expected_chunks(&self) -> u64 {
        u64::from(self.options.snapshot_chunks.min(EXPECTED_CHUNKS))
    }

    fn round_trip(&self, peer: usize) -> u64 {
        let timing = &self.options.timing;
        let Some(progress) = self.role.progress(peer) else { return timing.heartbeat.0 };
        progress.timer.round_trip().unwrap_or(timing.heartbeat).max(progress.bursts.delay(timing)).0
    }
}

/// The time to send `amount`, at a rate of `at_a_time` per `each`.
#[inline(never)]
fn span(amount: u64, each: u64, at_a_time: u64) -> u64 {
    amount.saturating_mul(each).checked_div(at_a_time).unwrap_or(u64::MAX)
}

fn to_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// The size from which a log is compacted early.
const LARGE_LOG_SLOTS: usize = 1 << 19;

/// The pause between two waits for one follower, as a multiple of the wait.
const PAUSE: u64 = 8;

const EXPECTED_CHUNKS: u16 = 256;
