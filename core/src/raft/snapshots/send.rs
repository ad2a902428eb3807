//! Sending a snapshot in chunks to a follower that needs compacted entries (section 7).
//!
//! Chunks have lower priority than appends and heartbeats, and a quota per heartbeat.

use rand_core::Rng;

use super::chunks::ChunkProgress;
use crate::congestion::Arrived;
use crate::log::Memory;
use crate::message::{Chunk, ChunkOutcome, ChunkReply};
use crate::options::Timing;
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::link::PendingReply;
use crate::raft::replication::leader::Leader;
use crate::raft::replication::path_mtu::SAFE_DATAGRAM;
use crate::raft::replication::progress::Probe;
use crate::raft::replication::timer::TimeoutBounds;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{Index, Ticks};
use crate::wire::FULL_HEADER_BYTES;
use crate::wire::body::{self, Kind};

/// How a follower catches up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CatchUp {
    /// From the log, in memory or in the storage.
    Log,
    /// It needs a snapshot, but no suitable one is stored.
    NeedsSnapshot,
    /// A snapshot is being sent.
    Snapshot(ChunkProgress),
}

impl CatchUp {
    /// Whether the follower is sent entries, as opposed to a snapshot.
    pub(crate) const fn is_by_appends(&self) -> bool {
        matches!(self, Self::Log)
    }

    /// How many heartbeats of loss it takes to reduce the datagram size; `None` if that would not
    /// help. Transfers wait longer, because a follower answers no chunk while its storage is busy,
    /// and starts over when the chunk size changes.
    pub(crate) const fn loss_tolerance(&self) -> Option<u8> {
        match self {
            Self::Log | Self::NeedsSnapshot => Some(3),

            Self::Snapshot(chunks) if chunks.is_complete() => None,
            Self::Snapshot(chunks) if chunks.has_begun() => Some(240),
            Self::Snapshot(_) => Some(32),
        }
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Starts sending a snapshot to a follower that lacks compacted entries.
    pub(in crate::raft) fn start_snapshot_transfer(&mut self, peer: usize) {
        // A removed board gets no snapshot, which may hold wide sessions.
        #[cfg(feature = "alloc")]
        if self.small_removal(peer).is_some() {
            return self.drop_follower(peer);
        }
        let base = self.log.base().index;
        let name = self.snapshot.filter(|name| name.last.index >= self.oldest_snapshot_for(peer));
        let Some(link) = self.links.get(peer) else { return };
        let number = link.number;
        let now = self.now;
        let chunk_bytes = self.chunk_bytes(peer, link.sizes.datagram);
        let Some(progress) = self.role.progress_mut(peer) else { return };
        let chunks = name.and_then(|name| ChunkProgress::new(name, chunk_bytes, now));
        progress.catch_up = chunks.map_or(CatchUp::NeedsSnapshot, CatchUp::Snapshot);
        #[cfg(feature = "alloc")]
        progress.backlog.take();
        self.is_snapshot_wanted |= matches!(progress.catch_up, CatchUp::NeedsSnapshot);
        let next = name.map_or(base, |name| name.last.index).next();
        progress.rewind(next.max(progress.matched.next()), Probe::Ready, number);
        progress.timer.reset();
        if name.is_some() {
            count(&mut self.counters.snapshots_sent);
            self.pending_chunks.insert(peer);
        }
    }

    /// Where a snapshot must end at the earliest, for this follower to gain from it and continue.
    fn oldest_snapshot_for(&self, peer: usize) -> Index {
        let base = self.log.base().index;
        match (self.floor(), self.role.progress(peer)) {
            (Some(floor), Some(progress)) => floor.max(progress.matched.next()).min(base),
            (None, _) | (_, None) => base,
        }
    }

    /// After compaction, attends to every follower that needs the dropped entries.
    pub(super) fn serve_lagging_followers(&mut self) {
        let base = self.log.base().index;
        let followers = self.followers;
        for peer in (0..self.links.len()).filter(|peer| followers.contains(*peer)) {
            if self.is_witness_at(peer) {
                continue;
            }
            let Some(progress) = self.role.progress(peer) else { continue };
            match progress.catch_up {
                CatchUp::Log if progress.next <= self.floor().unwrap_or(base) => {
                    let had_progress = self.is_alive(progress) && progress.matched > Index::ZERO;

                    self.restart_transfer(peer, had_progress);
                }
                CatchUp::Snapshot(chunks)
                    if chunks.name.last.index < self.oldest_snapshot_for(peer) =>
                {
                    self.restart_transfer(peer, chunks.has_begun());
                }
                // Its heartbeats must name an entry that the log still has.
                CatchUp::NeedsSnapshot => self.start_snapshot_transfer(peer),
                CatchUp::Log | CatchUp::Snapshot(_) => {}
            }
        }
    }

    /// Restarts a follower's obsolete transfer. `had_progress` says whether it was making progress.
    pub(super) fn restart_transfer(&mut self, peer: usize, had_progress: bool) {
        self.start_snapshot_transfer(peer);
        if had_progress {
            self.request_wait(peer);
        }
    }

    /// Resends the data in flight after the follower's datagram size was reduced.
    pub(in crate::raft) fn send_smaller(&mut self, peer: usize) {
        let Some(progress) = self.role.progress_mut(peer) else { return };
        match progress.catch_up {
            CatchUp::Log => progress.retransmit(),
            CatchUp::Snapshot(_) => self.start_snapshot_transfer(peer),
            CatchUp::NeedsSnapshot => {}
        }
    }

    /// The snapshot bytes per chunk, for a follower that accepts `datagram` bytes.
    fn chunk_bytes(&self, peer: usize, datagram: u16) -> u16 {
        let path = self.role.progress(peer).map(|progress| progress.path);
        let datagram = path.map_or(datagram, |path| path.for_chunks().min(datagram));
        let overhead = FULL_HEADER_BYTES + Chunk::FIELDS_MAX + S::BYTES;
        let overhead = u16::try_from(overhead).unwrap_or(u16::MAX);
        datagram.min(self.options.datagram).saturating_sub(overhead).max(1)
    }

    /// The next follower to send a chunk to. Responsive ones go first, because the quota is shared
    /// and a dead follower is retried on every heartbeat. They take turns, so that none starves.
    #[inline]
    pub(in crate::raft) fn next_chunk(&self) -> Option<usize> {
        let Role::Leader(leader) = &self.role else { return None };
        let first = self.pending_chunks.first()?;
        if leader.chunks_left == 0 {
            #[cfg(feature = "alloc")]
            return self.next_due_stored();
            #[cfg(not(feature = "alloc"))]
            return None;
        }
        self.next_in_turn(leader).or(Some(first))
    }

    /// Out of line, or `poll` would grow too large to be inlined.
    #[inline(never)]
    fn next_in_turn(&self, leader: &Leader<N>) -> Option<usize> {
        let ready = self.pending_chunks.intersection(self.alive(leader));
        let later = ready.difference(PeerSet::below(leader.chunk_turn.into()));
        later.first().or(ready.first())
    }

    /// The next chunk for this peer, without its data.
    fn due_chunk(&self, peer: usize) -> Option<Chunk<'static>> {
        let progress = self.role.progress(peer)?;
        let CatchUp::Snapshot(chunks) = &progress.catch_up else { return None };
        let name = chunks.name;
        let chunk_bytes = chunks.chunk_bytes;
        let number =
            chunks.due(progress.congestion.may_send(self.links.get(peer)?.sizes.datagram))?;
        Some(Chunk { term: self.hard.term, name, chunk_bytes, number, bytes: &[] })
    }

    /// Writes a chunk. `fill` copies its bytes into place, and returns whether it succeeded.
    pub(in crate::raft) fn write_chunk(
        &mut self,
        peer: usize,
        buffer: &mut [u8],
        fill: impl FnOnce(u64, &mut [u8]) -> bool,
    ) -> Option<usize> {
        let Some(chunk) = self.due_chunk(peer) else {
            self.pending_chunks.remove(peer);
            return None;
        };
        let (offset, length) = chunk.name.chunk_extent(chunk.chunk_bytes, chunk.number);
        let written = self.seal_body(peer, Kind::Chunk, buffer, |writer| {
            body::write_chunk_head(&chunk, writer)?;
            fill(offset, writer.room(length)?).then_some(())
        });
        let Some(written) = written else {
            self.pending_chunks.remove(peer);
            self.retry_chunks_later(peer);
            return None;
        };
        self.on_chunk_sent(peer, self.links.get(peer)?.number, chunk.number, written);
        Some(written)
    }

    /// Retries a failed read when the timer expires.
    #[cold]
    pub(in crate::raft) fn retry_chunks_later(&mut self, peer: usize) {
        let now = self.now;
        let bounds = self.chunk_bounds(peer);
        if let Some(progress) = self.role.progress_mut(peer) {
            progress.timer.start(now, bounds);
            self.wake_at = self.wake_at.min(progress.timer.at());
        }
    }

    /// Counts a chunk against the quota, and gives the next follower its turn.
    fn charge_quota(&mut self, peer: usize) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.chunks_left = leader.chunks_left.saturating_sub(1);
        leader.chunk_turn = u8::try_from(peer.saturating_add(1)).unwrap_or(0);
    }

    fn on_chunk_sent(&mut self, peer: usize, number: u64, chunk: u32, length: usize) {
        let now = self.now;
        let bounds = self.chunk_bounds(peer);
        self.charge_quota(peer);
        let datagram = self.links.get(peer).map_or(0, |link| link.sizes.datagram);
        let Some(progress) = self.role.progress_mut(peer) else { return };
        let CatchUp::Snapshot(chunks) = &mut progress.catch_up else { return };
        chunks.on_sent(chunk, number, now);
        progress.congestion.on_sent(number, datagram, datagram, now);
        let has_more = chunks.due(progress.congestion.may_send(datagram)).is_some();
        // Every reply covers all chunks, so keep tracking the first large one until a reply
        // arrives. Otherwise each heartbeat's retry would replace it.
        if length > usize::from(SAFE_DATAGRAM) && progress.path.unconfirmed == 0 {
            progress.path.on_large(number, length, false);
        }
        progress.timer.on_sent(number, now);
        progress.timer.start(now, bounds);
        self.wake_at = self.wake_at.min(progress.timer.at());
        count(&mut self.counters.chunks_sent);
        if !has_more {
            self.pending_chunks.remove(peer);
        }
    }

    /// The bounds of the timeout for chunks. It must outlast a follower's sleep, because a timeout
    /// allows only one chunk.
    fn chunk_bounds(&self, peer: usize) -> TimeoutBounds {
        let bounds = self.timeout_bounds();
        let progress = self.role.progress(peer);
        let delay = progress.map_or(Ticks(0), |it| it.bursts.delay(&self.options.timing));
        TimeoutBounds {
            floor: bounds.floor.max(delay),
            ceiling: bounds.ceiling.max(delay),
            ..bounds
        }
    }

    /// Handles a chunk reply of the current term.
    pub(in crate::raft) fn on_chunk_reply(&mut self, peer: usize, reply: &ChunkReply) {
        let (base, now) = (self.log.base().index, self.now);
        let (Role::Leader(leader), Some(link)) = (&mut self.role, self.links.get(peer)) else {
            return self.count_stale();
        };
        let Some(progress) = leader.progress.get_mut(peer) else { return };
        if !self.followers.contains(peer) {
            return self.count_stale();
        }
        if reply.echo == 0 || reply.echo > link.number {
            return count(&mut self.counters.impossible);
        }
        progress.heard_at = now;
        progress.timer.on_reply(reply.echo, now, &self.options.timing);
        if matches!(progress.catch_up, CatchUp::Log)
            && !progress.has_backlog()
            && progress.matched < base
            && reply.echo > progress.resent_after
        {
            // It is still receiving a transfer from an earlier leadership, or an earlier attempt in
            // this one.
            return self.start_snapshot_transfer(peer);
        }
        if progress.probe == Probe::Tail {
            // A follower with pieces of an old transfer rejects a heartbeat in this way.
            progress.retransmit();
            self.pending_sends.insert(peer);
        }
        let CatchUp::Snapshot(chunks) = progress.catch_up else { return self.count_stale() };
        if chunks.name.last.index != reply.last {
            return self.on_reply_for_replaced_snapshot(peer, &chunks, reply.outcome);
        }
        self.on_reply_for_current_snapshot(peer, reply);
    }

    fn on_reply_for_current_snapshot(&mut self, peer: usize, reply: &ChunkReply) {
        let quota = self.expected_chunks();
        let now = self.now;
        let window = self.options.window_bytes;
        let heartbeat = self.options.timing.heartbeat;
        let bounds = self.chunk_bounds(peer);
        let (Role::Leader(leader), Some(link)) = (&mut self.role, self.links.get(peer)) else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(peer) else { return };
        let CatchUp::Snapshot(chunks) = &mut progress.catch_up else { return };
        let news = match reply.outcome {
            ChunkOutcome::Taken { upto, taken } => chunks.news(upto, taken),
            ChunkOutcome::TooLarge => 0,
        };
        let path = self.options.window_bounds(link.sizes.datagram);
        let arrived = Arrived::Bytes(news.saturating_mul(path.datagram.into()));
        progress.congestion.on_reply(reply.echo, arrived, path, now);
        let mut pause = Ticks(0);
        match reply.outcome {
            // Chunks that were still in flight must not end a back-off.
            ChunkOutcome::Taken { .. } if now < chunks.progressed_at => {}
            ChunkOutcome::Taken { upto, taken } => {
                #[cfg(feature = "alloc")]
                if chunks.is_busy(upto, taken, reply.echo, progress.path.unconfirmed) {
                    progress.path.on_chunk_reply(reply.echo, true);
                    return self.confirm_read(peer, reply.echo);
                }
                let window = chunks.window(window);
                let is_first = !chunks.has_begun();
                let from = chunks.from;
                let has_advanced = chunks.on_reply(reply.echo, upto, taken, link.number, window);
                // A disk that has damaged one snapshot may damage every one.
                if chunks.from < from {
                    pause = back_off(chunks, &self.options.timing);
                }
                if has_advanced {
                    chunks.progressed_at = now.plus(pause);
                }
                // Heartbeats get this reply too, even while chunks are being lost.
                progress.path.on_chunk_reply(reply.echo, !has_advanced);
                let begun = (is_first && has_advanced).then_some(*chunks);
                // The timer keeps running until the follower reports the snapshot as installed.
                if chunks.is_idle() {
                    progress.timer.reset();
                } else if has_advanced {
                    progress.timer.restart(now, bounds);
                    self.wake_at = self.wake_at.min(progress.timer.at());
                }
                self.pending_chunks.insert(peer);
                if let Some(chunks) = begun {
                    self.wait_for(peer, &chunks);
                    // Replies to chunks do not reveal a log that was rolled back.
                    self.queue_reply_unless_pending(peer, PendingReply::Reminder);
                }
            }
            // It has no space now, but may have when the timer expires.
            ChunkOutcome::TooLarge => {
                let beats = u64::from(chunks.next).saturating_mul(PAUSE) / quota.max(1);
                chunks.on_timeout(link.number);
                progress.path.on_chunk_reply(reply.echo, false);
                progress.timer.back_off();
                pause = Ticks(heartbeat.0.saturating_mul(beats.max(1)));
                count(&mut self.counters.snapshots_unwanted);
            }
        }
        if pause > Ticks(0) {
            self.pause_transfer(peer, now.plus(pause));
        }
        self.confirm_read(peer, reply.echo);
    }

    /// Handles a reply about an earlier snapshot than the one in transfer, which is `chunks`. If
    /// snapshots follow each other within a round trip, only such replies show progress.
    fn on_reply_for_replaced_snapshot(
        &mut self,
        peer: usize,
        chunks: &ChunkProgress,
        outcome: ChunkOutcome,
    ) {
        let Some(progress) = self.role.progress(peer) else { return };
        let has_begun = matches!(outcome, ChunkOutcome::Taken { upto: 1.., .. });
        if has_begun && !chunks.has_begun() && self.now >= progress.wait.again_from {
            if !progress.needs_wait {
                self.request_wait(peer);
            }
            self.wait_for(peer, chunks);
        }
        self.count_stale();
    }

    /// Sends this follower no chunk until then, and lets no command wait for it.
    fn pause_transfer(&mut self, peer: usize, until: Ticks) {
        let Some(progress) = self.role.progress_mut(peer) else { return };
        progress.timer.postpone(until);
        progress.wait.until = Ticks(0);
        self.wake_at = self.wake_at.min(until);
        self.pending_chunks.remove(peer);
    }

    /// Ends the transfer, if the follower durably holds enough to continue from the log.
    pub(in crate::raft) fn finish_snapshot_transfer(&mut self, peer: usize, matched: Index) {
        let base = self.log.base().index;
        #[cfg(feature = "alloc")]
        if matched < base {
            return self.continue_below_base(peer, matched);
        }
        let Some(progress) = self.role.progress_mut(peer) else { return };
        if !matches!(progress.catch_up, CatchUp::Log) && matched >= base {
            progress.catch_up = CatchUp::Log;
            progress.probe = Probe::No;
            progress.next = progress.matched.next();
            progress.oldest_in_flight = progress.next;
            progress.timer.reset();
            self.pending_chunks.remove(peer);
        }
    }
}

/// The pause before a snapshot that the follower has discarded is sent again.
fn back_off(chunks: &mut ChunkProgress, timing: &Timing) -> Ticks {
    let longest = timing.election_max.times(MAX_BACKOFF);
    timing.heartbeat.times(chunks.back_off().into()).min(longest)
}

/// The pause after a follower refuses a snapshot, as a multiple of the time that the wasted chunks
/// took.
const PAUSE: u64 = 8;

/// The longest pause before a discarded snapshot is sent again, in maximum election timeouts.
const MAX_BACKOFF: u64 = 4;
