//! How a leader writes an append (figure 2, "AppendEntries RPC: arguments").
//!
//! Appends are pipelined (thesis 10.2.2): `next` advances when entries are sent, not when they are
//! acknowledged, and goes back after a rejection or a timeout. The entries of an append are a
//! *run*, which is one slice of the log's encoded bytes.

use rand_core::Rng;

use super::path_mtu::SAFE_DATAGRAM;
use super::progress::{Probe, Progress};
use super::timer::TimeoutBounds;
use crate::log::{Log, Memory};
use crate::message::Append;
use crate::raft::Raft;
use crate::raft::invariant::Violation;
use crate::raft::link::Link;
use crate::raft::role::Role;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Index, Ticks};
use crate::varint;
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, FULL_HEADER_BYTES, HEADER_BYTES, Header};

/// The entries of an append.
struct Run<'a> {
    from: Index,
    /// The last entry.
    upto: Index,
    bytes: &'a [u8],
    /// Whether the follower's window had room for entries.
    #[cfg_attr(
        not(feature = "alloc"),
        expect(dead_code, reason = "no entries are read from storage")
    )]
    may_send: bool,
}

/// The entries of an append that was sent, and the length of its datagram.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) from: Index,
    /// The last entry.
    pub(super) upto: Index,
    pub(super) length: usize,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Writes an append with as many entries as fit, or a heartbeat.
    pub(in crate::raft) fn encode_append(
        &mut self,
        peer: usize,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let link = self.links.get(peer)?;
        if link.sizes.is_witness() {
            return self.encode_to_witness(peer, buffer);
        }
        let Role::Leader(leader) = &self.role else { return None };
        let progress = leader.progress.get(peer)?;

        let is_tagged = self.is_append_tagged(link, progress);
        let next = self.next_run(&self.log, peer, link, progress, is_tagged, buffer.len());
        let Run { from, upto, bytes: run, .. } = next;
        let has_entries = !run.is_empty();
        #[cfg(feature = "alloc")]
        if !has_entries && next.may_send && self.is_next_stored(progress) {
            // Reading them has the low priority of a snapshot's chunks.
            self.pending_chunks.insert(peer);
        }
        if !has_entries && !progress.is_heartbeat_due {
            self.pending_sends.remove(peer);
            return None;
        }

        // `prevLogIndex` and `prevLogTerm`. Unlike in figure 2, a heartbeat names the follower's
        // `matchIndex`, so that entries in flight cannot cause a rejection.
        let index = if has_entries { from.previous() } else { progress.heartbeat_prev() };
        let prev = match self.log.term_at(index) {
            Some(term) => EntryId { term, index },
            None if !has_entries && index < self.log.base().index => self.heartbeat_below(progress),
            None => {
                self.poison(Violation::MissingEntry);
                return None;
            }
        };
        let append = Append {
            term: self.hard.term,
            prev,
            commit: self.commit,
            replicated_on_all: self.index_on_all_members(leader),
            run,
        };
        let is_heartbeat = progress.is_heartbeat_due;
        let number = link.number.saturating_add(1);
        let header = Header { number, route: self.route_as(link, is_tagged) };
        let write = |writer: &mut Writer<'_>| body::write_append(&append, writer);
        let written = wire::encode_with(&header, Kind::Append, &self.seal, buffer, write);
        if self.next_number(peer).is_none() || written.is_none() {
            // Drop a datagram that cannot be encoded, or `poll` would offer it forever.
            self.pending_sends.remove(peer);
            return None;
        }
        let length = written?;
        self.on_append_sent(peer, number, has_entries.then_some(Sent { from, upto, length }));
        if length > usize::from(SAFE_DATAGRAM) {
            self.on_large_sent(peer, number, length, is_heartbeat);
        }
        Some(length)
    }

    /// Chooses as many entries as fit the datagram, from the follower's `nextIndex` or, as a
    /// precaution against loss, from a little before it.
    fn next_run<'l>(
        &self,
        log: &'l Log<M>,
        peer: usize,
        link: &Link,
        progress: &Progress,
        is_tagged: bool,
        room: usize,
    ) -> Run<'l> {
        let end = self.last_sendable_index(peer);
        let (from, may_send) = self.first_to_send(link, progress, end);
        let datagram = link.sizes.datagram.min(progress.path.limit);
        let limit = run_limit::<S>(is_tagged, datagram, room);
        let is_unbounded = end == log.last().index;
        let limit_from =
            |from| if is_unbounded { limit } else { self.limit_upto(from, end, limit) };
        let (from, run, upto) = match log.run(from, limit_from(from)) {
            _ if !may_send => (from, &[][..], from),
            // Where the ring wraps, a repeated run may end before the new entries.
            (_, upto) if upto < progress.next && from < progress.next => {
                let (run, upto) = log.run(progress.next, limit_from(progress.next));
                (progress.next, run, upto)
            }
            (run, upto) => (from, run, upto),
        };
        let (run, upto) = if run.is_empty() && may_send && progress.path.is_narrow() {
            single_entry(log, from, run_limit::<S>(is_tagged, link.sizes.datagram, room))
        } else {
            (run, upto)
        };
        Run { from, upto, bytes: run, may_send }
    }

    /// The entry that a heartbeat names to a follower that has not acknowledged our base.
    #[cfg_attr(not(feature = "alloc"), expect(unused_variables, reason = "it is always the base"))]
    fn heartbeat_below(&self, progress: &Progress) -> EntryId {
        let base = self.log.base();
        #[cfg(feature = "alloc")]
        let base = match &progress.catch_up {
            CatchUp::Log => self.stored_heartbeat_prev(progress).unwrap_or(base),
            CatchUp::NeedsSnapshot => base,
            // After the install it would still reject a later base.
            CatchUp::Snapshot(chunks) => chunks.name.last.min(base),
        };
        base
    }

    /// The last entry to send to a follower. A non-voter gets only committed entries. Otherwise it
    /// could end up as the only node with the newest log: it would refuse every candidate, but
    /// never campaign, because it lacks the configuration that gives it a vote.
    pub(in crate::raft) fn last_sendable_index(&self, peer: usize) -> Index {
        let is_voter = self.quorums.peers().contains(peer);
        #[cfg(feature = "alloc")]
        if !is_voter && let Some(removal) = self.small_removal(peer) {
            return self.commit.min(removal);
        }
        if is_voter { self.log.last().index } else { self.commit }
    }

    /// Reduces `limit` so that a run from `from` stops at `end`.
    fn limit_upto(&self, from: Index, end: Index, limit: usize) -> usize {
        self.log.bytes_between(from.previous(), end).min(limit)
    }

    /// The first entry of the next append, and whether entries may be sent at all. `end` is the
    /// last entry that this follower may get.
    ///
    /// After a recent loss, the datagram repeats all unacknowledged entries if they are short, or
    /// else the previous run if that is. A short previous run is also repeated if nothing else is
    /// in flight. This repairs a loss without a timeout.
    pub(super) fn first_to_send(
        &self,
        link: &Link,
        progress: &Progress,
        end: Index,
    ) -> (Index, bool) {
        let next = progress.next;
        // No entries are sent during a snapshot transfer, or while a probe is unanswered.
        if !matches!(progress.catch_up, CatchUp::Log) {
            return (next, false);
        }
        let is_behind = next <= end;
        if !progress.has_in_flight() {
            return (next, is_behind && progress.probe != Probe::Sent);
        }
        let may_send = match progress.probe {
            Probe::Ready => is_behind,
            Probe::Sent => false,
            Probe::No | Probe::Tail => {
                // Stored entries could fill the follower's log faster than it applies them.
                let room =
                    if progress.has_backlog() { self.log.capacity_bytes() / 4 } else { usize::MAX };
                is_behind
                    && progress.congestion.may_send(link.sizes.datagram)
                    && progress.unacknowledged_bytes(&self.log)
                        < self.options.window_bytes.min(room)
            }
        };
        if !may_send {
            return (next, may_send);
        }
        let short = usize::from(link.sizes.datagram) / 4;
        let is_short =
            |from: Index| self.log.bytes_between(from.previous(), next.previous()) <= short;
        let previous_run =
            progress.repeat_from.max(progress.oldest_in_flight).max(self.log.first());
        let is_lossy = self.now < progress.lossy_until;
        let is_alone = previous_run == progress.oldest_in_flight;
        if is_lossy && is_short(progress.oldest_in_flight) {
            (progress.oldest_in_flight, true)
        } else if (is_lossy || is_alone) && is_short(previous_run) {
            (previous_run, true)
        } else {
            (next, true)
        }
    }

    /// Whether the next append is tagged. A follower that has missed a heartbeat gets the next one
    /// in full: it may have restarted without a stored member list, and so without our tag.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn is_append_tagged(&self, link: &Link, progress: &Progress) -> bool {
        let heartbeat = self.options.timing.heartbeat;
        let is_overdue =
            || self.now.since(progress.heard_at) > heartbeat.plus(Ticks(heartbeat.0 / 2));
        link.knows_tag && !(progress.is_heartbeat_due && is_overdue())
    }

    /// Records an append as in flight.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(super) fn on_append_sent(&mut self, peer: usize, number: u64, sent: Option<Sent>) {
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(peer) else { return };
        progress.is_heartbeat_due = false;
        if let Some(Sent { from, upto, length }) = sent {
            if from < progress.next {
                count(&mut self.counters.repeats);
            }
            progress.repeat_from = progress.next;
            progress.next = upto.next();
            if progress.probe == Probe::Ready {
                progress.probe = Probe::Sent;
            }
            #[cfg(feature = "alloc")]
            if let Some(backlog) = &mut progress.backlog {
                backlog.on_sent(length);
            }
            let datagram = self.links.get(peer).map_or(0, |link| link.sizes.datagram);
            let bytes = u16::try_from(length).unwrap_or(datagram);
            progress.congestion.on_sent(number, bytes, datagram, self.now);
        }
        if sent.is_some() || leader.read_round.is_some() || progress.probe == Probe::Tail {
            // A reply is expected, so start the retransmission timer.
            let now = self.now;
            let bounds = TimeoutBounds::new(&self.options.timing, self.latency.round_trip());
            progress.timer.on_sent(number, now);
            progress.timer.start(now, progress.timeout_bounds(now, bounds));
            self.wake_at = self.wake_at.min(progress.timer.at());
        }
        // Otherwise the peer stays due. That terminates, because each further call sends entries or
        // clears it.
        if sent.is_none() || progress.next > last {
            self.pending_sends.remove(peer);
        }
    }

    /// A large datagram does not count as a heartbeat: the path may drop it, and the follower would
    /// campaign.
    #[cold]
    pub(super) fn on_large_sent(
        &mut self,
        peer: usize,
        number: u64,
        length: usize,
        is_heartbeat: bool,
    ) {
        let last = self.log.last().index;
        let Some(progress) = self.role.progress_mut(peer) else { return };
        progress.path.on_large(number, length, progress.next <= last);
        if is_heartbeat {
            progress.is_heartbeat_due = true;
            self.pending_sends.insert(peer);
        }
    }
}

/// One entry that exceeds the path's known limit, but may still get through.
#[cold]
fn single_entry<M: Memory>(log: &Log<M>, entry: Index, limit: usize) -> (&[u8], Index) {
    log.run(entry, log.bytes_between(entry.previous(), entry).min(limit))
}

/// The maximum size of an append without its entries, with a full header.
pub(in crate::raft) const fn append_overhead<S: Seal>() -> usize {
    FULL_HEADER_BYTES + APPEND_FIELDS + S::BYTES
}

/// How many bytes of entries fit a datagram.
pub(in crate::raft) fn run_limit<S: Seal>(is_tagged: bool, datagram: u16, buffer: usize) -> usize {
    let header = if is_tagged { HEADER_BYTES } else { FULL_HEADER_BYTES };
    usize::from(datagram).min(buffer).saturating_sub(header + APPEND_FIELDS + S::BYTES)
}

/// The maximum size of an append's fixed fields: five varints.
const APPEND_FIELDS: usize = 5 * varint::MAX_BYTES;
