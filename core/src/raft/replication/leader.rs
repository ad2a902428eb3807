//! A leader's state, and how it handles its followers' replies (figure 2, "rules for servers:
//! leaders").

use heapless::Vec;
use rand_core::Rng;

use super::bursts::Bursts;
use super::progress::{Probe, Progress};
use super::retransmission::lossy_until;
use super::timer::TimeoutBounds;
use crate::log::Memory;
use crate::message::{AppendOutcome, AppendReply};
use crate::options::Timing;
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::election::transfer::Transfer;
use crate::raft::invariant::{Violation, invariant};
use crate::raft::membership::replace::Challenge;
use crate::raft::reads::read_index::ReadRound;
use crate::raft::role::Role;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Index, Ticks};

/// The state of a leader (figure 2, "volatile state on leaders").
#[derive(Clone, Debug)]
// The large field goes last, as in `Raft`.
#[repr(C)]
pub(crate) struct Leader<const N: usize> {
    /// The first entry of our term. A quorum commits only from this index on. `NO_ENTRY` while the
    /// log has no space for it.
    pub(crate) term_start: Index,
    pub(crate) heartbeat_at: Ticks,
    /// When to check that a quorum still responds.
    pub(crate) check_quorum_at: Ticks,
    /// Whether a quorum has answered in this term.
    pub(crate) has_heard_quorum: bool,
    /// The read round in progress.
    pub(crate) read_round: Option<ReadRound>,
    /// The snapshot chunks that may still be sent before the next heartbeat.
    pub(crate) chunks_left: u16,
    /// The first link that may get the next chunk, unless none from there on needs one.
    pub(crate) chunk_turn: u8,
    /// Whether no transfer was ever started in this leadership.
    pub(crate) may_lease: bool,
    /// The voters due a promise request.
    pub(crate) promise_requests: PeerSet,
    /// The leadership transfer in progress.
    pub(crate) transfer: Option<Transfer>,
    /// The latest challenge to an incarnation that may replace a member.
    pub(crate) challenge: Option<Challenge>,
    /// The unresponsive servers that witnesses substitute for. Tracked only with witnesses.
    pub(crate) unavailable: PeerSet,
    /// Indexed like the links.
    pub(crate) progress: Vec<Progress, N>,
}

impl<const N: usize> Leader<N> {
    /// A leader that tracks no followers yet; see `track`.
    pub(crate) fn new(term_start: Index, now: Ticks, timing: &Timing, chunks: u16) -> Self {
        Self {
            progress: Vec::new(),
            term_start,
            heartbeat_at: now.plus(timing.heartbeat),
            check_quorum_at: now.plus(timing.election_min),
            has_heard_quorum: false,
            read_round: None,
            chunks_left: chunks,
            chunk_turn: 0,
            transfer: None,
            challenge: None,
            unavailable: PeerSet::EMPTY,
            promise_requests: PeerSet::EMPTY,
            may_lease: true,
        }
    }

    /// Resets a follower's progress, so that sending starts at `next`. `peer` is either tracked
    /// already, or the next link.
    pub(crate) fn track(&mut self, peer: usize, next: Index, now: Ticks) {
        let fresh = Progress::new(next, now);
        match self.progress.get_mut(peer) {
            Some(progress) => *progress = fresh,
            None => {
                // Cannot fail: the links have the same capacity.
                let _room = self.progress.push(fresh);
            }
        }
    }

    /// Whether the log has had no space yet for an entry of this term.
    pub(crate) fn lacks_term_entry(&self) -> bool {
        self.term_start == NO_ENTRY
    }

    /// When the next timer expires.
    pub(crate) fn deadline(&self) -> Ticks {
        let timers = self.progress.iter().map(|progress| progress.timer.at());
        let transfer = self.transfer.map_or(Ticks::NEVER, |transfer| transfer.ends_at);
        timers.fold(self.heartbeat_at.min(self.check_quorum_at).min(transfer), Ticks::min)
    }

    /// The longest round trip to a follower, if any was measured.
    pub(super) fn slowest_round_trip(&self) -> Option<Ticks> {
        self.progress.iter().filter_map(|progress| progress.timer.round_trip()).max()
    }

    /// The followers whose round trip has been measured.
    #[cold]
    pub(crate) fn timed(&self) -> PeerSet {
        self.followers_with(|progress| progress.timer.round_trip().is_some())
    }

    /// The followers heard at or after `since`.
    pub(crate) fn heard_since(&self, since: Ticks) -> PeerSet {
        self.followers_with(|progress| progress.heard_at >= since)
    }

    pub(crate) fn followers_with(&self, is_wanted: impl Fn(&Progress) -> bool) -> PeerSet {
        let mut wanted = PeerSet::EMPTY;
        for (peer, progress) in self.progress.iter().enumerate() {
            if is_wanted(progress) {
                wanted.insert(peer);
            }
        }
        wanted
    }
}

/// What a follower is expected to receive in one round trip, if the window allows that.
pub(crate) const USUAL_WINDOW_BYTES: usize = 128 << 10;

/// A sentinel above every index, for a term whose first entry does not fit the log yet.
pub(crate) const NO_ENTRY: Index = Index(u64::MAX);

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Handles an append reply of the current term.
    ///
    /// Unlike figure 2, a successful reply names the index up to which the follower matches. So a
    /// late or duplicated reply needs no record of the request that it answers.
    pub(in crate::raft) fn on_append_reply(&mut self, peer: usize, reply: &AppendReply) {
        let last = self.log.last().index;
        let now = self.now;
        let is_rejected = matches!(reply.outcome, AppendOutcome::Mismatch(_));
        let after_loss =
            || lossy_until(now, self.options.timing.heartbeat, self.latency.round_trip());
        let (Role::Leader(leader), Some(link)) = (&mut self.role, self.links.get(peer)) else {
            return self.count_stale();
        };
        let Some(progress) = leader.progress.get_mut(peer) else { return };
        // A removed follower no longer counts.
        if !self.followers.contains(peer) {
            return self.count_stale();
        }
        if reply.echo == 0 || reply.echo > link.number || is_beyond(reply.outcome, last) {
            return count(&mut self.counters.impossible);
        }

        // Any reply shows that the follower is alive, and tells us about the path to it.
        progress.heard_at = now;
        progress.timer.on_reply(reply.echo, now, &self.options.timing);
        if progress.confirms_loss(reply.echo) {
            progress.lossy_until = after_loss();
        }
        if progress.path.unconfirmed != 0 {
            progress.path.on_reply(reply.echo, is_rejected);
        }

        progress.on_arrival(
            reply.echo,
            is_rejected,
            self.options.window_bounds(link.sizes.datagram),
            now,
        );

        match reply.outcome {
            // Success: raise `matchIndex` and `nextIndex`, and try to commit.
            AppendOutcome::Matched(matched) | AppendOutcome::Committed { matched, .. } => {
                let is_served_from_log = matches!(progress.catch_up, CatchUp::Log);
                if progress.write_delay.is_pending() {
                    progress.adapt_to_writes(reply.echo, matched, &self.options.timing);
                }
                #[cfg(feature = "alloc")]
                let backlog_from = progress.has_backlog().then_some(progress.oldest_in_flight);
                let has_advanced = progress.acknowledge(matched);
                if has_advanced {
                    progress.progressed_at = now;
                }
                let is_ordered = progress.matched < progress.oldest_in_flight
                    && progress.oldest_in_flight <= progress.next;
                invariant!(self, is_ordered, Violation::Progress);
                if !is_served_from_log {
                    self.finish_snapshot_transfer(peer, matched);
                }
                #[cfg(feature = "alloc")]
                if has_advanced && let Some(oldest) = backlog_from {
                    self.on_backlog_ack(peer, oldest);
                }
                self.on_matched(peer, has_advanced);
                if let AppendOutcome::Committed { committed, .. } = reply.outcome {
                    // The follower knows a higher commit index than we do, as after our restart. A
                    // leader holds every committed entry (section 5.4.3), so we can take it over.
                    self.advance_commit(committed);
                }
            }
            // Failure: lower `nextIndex` and retry, unless we have done so since that append.
            AppendOutcome::Mismatch(hint) if reply.echo > progress.resent_after => {
                progress.lossy_until = after_loss();
                progress.timed_out_number = 0;
                self.on_mismatch(peer, reply.echo, hint);
            }
            AppendOutcome::Mismatch(_) | AppendOutcome::Stale => {
                count(&mut self.counters.stale);
            }
        }

        // Extensions: restored disks, reads, witnesses and learners.
        if let AppendOutcome::Mismatch(hint) = reply.outcome {
            self.check_rejection(peer, reply.echo, hint.index);
        }
        if !matches!(reply.outcome, AppendOutcome::Stale) {
            self.confirm_read(peer, reply.echo);
        }
        if self.witnesses != PeerSet::EMPTY {
            self.readmit_server(peer);
        }
        if !self.quorums.new.peers.contains(peer) {
            self.promote_latecomer(peer);
        }
    }

    /// Whether this follower was heard recently, needs no compacted entry, and lags by at most
    /// `bytes`. A large window must not hide a stuck disk or a slow link, so the committed entries
    /// that it lacks must also be in proportion to the current load.
    pub(in crate::raft) fn keeps_up(&self, peer: usize, bytes: usize) -> bool {
        let Some(progress) = self.role.progress(peer) else { return false };
        let lacking = self.log.bytes_between(progress.matched, self.last_sendable_index(peer));
        let load = self.log.bytes_between(self.commit, self.log.last().index);
        let usual = USUAL_WINDOW_BYTES.saturating_add(load.saturating_mul(2));
        matches!(progress.catch_up, CatchUp::Log)
            && self.log.bytes_between(progress.matched, self.commit) <= usual
            && !self.is_witness_at(peer)
            && progress.matched >= self.log.base().index
            && self.is_alive(progress)
            && lacking <= bytes
    }

    /// Allows for sleeping radios among the followers that have elected us, after a round that
    /// `took` so long.
    pub(in crate::raft) fn expect_bursts(&mut self, voters: PeerSet, took: Ticks) {
        let Role::Leader(leader) = &mut self.role else { return };
        for (peer, progress) in leader.progress.iter_mut().enumerate() {
            if voters.contains(peer) {
                progress.bursts = Bursts::after_vote(took, self.options.timing.heartbeat);
            }
        }
    }

    /// Handles an acknowledgement. `has_advanced` says whether it raised `matched`.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    fn on_matched(&mut self, peer: usize, has_advanced: bool) {
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(peer) else { return };
        // During a snapshot transfer, the timer belongs to the chunks.
        let is_served_from_log = matches!(progress.catch_up, CatchUp::Log);
        if is_served_from_log && !progress.has_in_flight() {
            progress.timer.reset();
        } else if is_served_from_log && has_advanced {
            let bounds = TimeoutBounds::new(&self.options.timing, self.latency.round_trip());
            progress.timer.restart(self.now, progress.timeout_bounds(self.now, bounds));
            self.wake_at = self.wake_at.min(progress.timer.at());
        }
        // Send whatever this follower still lacks.
        if let Some(transfer) = &mut leader.transfer {
            transfer.on_reply(peer);
            self.pending_sends.insert(peer);
        } else if progress.next <= last {
            self.pending_sends.insert(peer);
        }
        // A leader that has delayed its first entry needs this even if everything is committed.
        if has_advanced && (progress.matched > self.commit || leader.lacks_term_entry()) {
            self.maybe_commit();
        }
    }

    /// Handles a failed consistency check. Figure 2 decrements `nextIndex` by one. We go back to
    /// `hint`, the follower's last entry that could match, and skip our entries of later terms than
    /// that one. This is a variant of the optimisation in section 5.3, like etcd's
    /// `findConflictByTerm`.
    fn on_mismatch(&mut self, peer: usize, echo: u64, hint: EntryId) {
        count(&mut self.counters.mismatches);
        #[cfg(feature = "alloc")]
        if self.is_held_back(peer) {
            return;
        }
        // Nobody compacts the log for a removed board, so its start may hold wide sessions.
        #[cfg(feature = "alloc")]
        if hint.index == Index::ZERO && self.small_removal(peer).is_some() {
            return self.drop_follower(peer);
        }
        let EntryId { term: base_term, index: base } = self.log.base();
        let Some(progress) = self.role.progress(peer) else { return };
        if !progress.catch_up.is_by_appends() {
            return;
        }
        // The follower needs entries that the memory has dropped: its log ends before our base, or
        // its entry there is from an earlier term.
        let lacks_base = (hint.index < base || hint.term < base_term) && progress.matched < base;
        let agreed = self.log.last_index_at_or_below(hint.index, hint.term);
        let from = if !lacks_base {
            agreed.index.max(progress.matched).max(base).next()
        } else if let Some(from) = self.resume_below_base(peer, hint) {
            from
        } else {
            count(&mut self.counters.too_far_behind);
            return self.start_snapshot_transfer(peer);
        };
        let bounds = self.timeout_bounds();
        let (Some(progress), Some(link)) = (self.role.progress_mut(peer), self.links.get(peer))
        else {
            return;
        };
        // If we have the hinted entry too, the logs match up to it and no probe is needed.
        let probe = if agreed == hint { Probe::No } else { Probe::Ready };
        if from == progress.resent_from && (agreed == hint || lacks_base) {
            if echo > progress.resent_after.saturating_add(1) {
                // We already resent from here, and a later datagram was rejected, so the resend may
                // have been lost too. Send it alone, to get a reply of its own.
                progress.rewind(from, Probe::Ready, link.number);
                self.pending_sends.insert(peer);
                return;
            }
            // The resend arrived and was rejected. Leave the next attempt to the timer.
            progress.rewind(from, Probe::Sent, link.number);
            progress.timer.start(self.now, progress.timeout_bounds(self.now, bounds));
            self.wake_at = self.wake_at.min(progress.timer.at());
            return;
        }
        progress.rewind(from.min(progress.next), probe, link.number);
        self.pending_sends.insert(peer);
    }

    /// Where to resume for a follower that lacks our base; `None` if it needs a snapshot.
    #[cfg_attr(
        not(feature = "alloc"),
        expect(unused_variables, clippy::unused_self, reason = "it gets a snapshot")
    )]
    fn resume_below_base(&mut self, peer: usize, hint: EntryId) -> Option<Index> {
        #[cfg(feature = "alloc")]
        return self.resume_in_storage(peer, hint);
        #[cfg(not(feature = "alloc"))]
        None
    }
}

/// Whether a reply acknowledges entries that we do not have.
fn is_beyond(outcome: AppendOutcome, last: Index) -> bool {
    match outcome {
        AppendOutcome::Matched(matched) | AppendOutcome::Committed { matched, .. } => {
            matched > last
        }
        AppendOutcome::Mismatch(_) | AppendOutcome::Stale => false,
    }
}
