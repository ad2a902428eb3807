//! How a follower handles an append (figure 2, "AppendEntries RPC: receiver implementation").

use rand_core::Rng;

use crate::log::{BadRun, Memory};
use crate::message::Append;
use crate::raft::Raft;
use crate::raft::invariant::{Violation, invariant};
use crate::raft::link::PendingReply;
use crate::raft::role::{Follower, Role};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{Index, Term};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Handles an append of the current term, and queues the reply to datagram `number`.
    ///
    /// `step_append` has applied rule 1, which refuses an earlier term.
    pub(in crate::raft) fn on_append(&mut self, peer: usize, number: u64, append: &Append<'_>) {
        // This restarts the election timer, and ends a campaign.
        if !self.accept_leader(peer) {
            return count(&mut self.counters.impossible);
        }
        if self.is_witness {
            return self.on_witness_append(peer, number, append);
        }
        // A lower commit index comes from a delayed append, or from a leader that does not know it
        // yet.
        if append.commit >= self.commit {
            self.own_membership.on_leader_commit(append.commit, self.commit);
        }

        // Rule 2: our log must contain the entry before the new ones.
        match self.log.term_at(append.prev.index) {
            Some(term) if term == append.prev.term => {}
            // No correct leader lacks a committed entry (`storage/contradiction.rs`).
            _ if self.contradicts(append.prev) => {
                return self.on_contradicting_append(peer, append);
            }
            // We have compacted that entry. It was committed, so it matches.
            None if append.prev.index < self.log.base().index => {}
            // The leader knows that we lag, and is sending a snapshot. A rejection of its heartbeat
            // would replace our unsent reply to a chunk.
            Some(_) | None if append.run.is_empty() && self.has_incoming_snapshot() => {
                return self.queue_chunk_reply(peer, number);
            }
            // The append before this heartbeat has arrived, but did not fit. If a rejection replaced
            // our reply to it, the leader would conclude that the path loses large datagrams.
            #[cfg(feature = "alloc")]
            Some(_) | None
                if append.run.is_empty()
                    && self.log.was_full()
                    && let Some(echo) = self.unanswered_before(peer, number) =>
            {
                return self.queue_ack(peer, echo, Index::ZERO);
            }
            // Reject it. The hint is our last entry that could match, so the leader can skip whole
            // terms.
            Some(_) | None => {
                let hint = self.log.last_index_at_or_below(append.prev.index, append.prev.term);
                return self.queue_reply(peer, PendingReply::Mismatch { echo: number, hint });
            }
        }

        // Rules 3 and 4: delete conflicting entries, and append the new ones.
        let matched_before = self.matched_with_leader();
        let is_fresh = self.is_fresh_append(number);
        let Some(matched) = self.extend(peer, number, append) else { return };

        // Rule 5: take over the commit index, as far as this append has shown that our log matches.
        self.advance_commit(append.commit.min(matched));

        // Beyond the paper: whether we are still a member, and what may be compacted.
        self.refresh_membership(is_fresh);
        if let Role::Follower(follower) = &mut self.role {
            follower.leader_commit = follower.leader_commit.max(append.commit);
        }
        self.replicated_on_all =
            self.replicated_on_all.max(append.replicated_on_all.min(self.commit));

        if matched > matched_before && !append.run.is_empty() {
            // Acknowledge the new entries once they are durable.
            let is_due = self.is_receipt_due(matched_before, matched);
            self.queue_ack(peer, number, if is_due { Index::ZERO } else { matched });
        } else if !append.run.is_empty() {
            self.on_retransmission(peer, number);
        } else if !self.has_pending_rejection(peer) {
            // Answer a heartbeat at once, with what is durable so far. Otherwise a slow disk would
            // make us look dead.
            self.queue_ack(peer, number, Index::ZERO);
        }
    }

    /// Whether another datagram's worth of entries now waits for our disk. We then answer at once,
    /// with what is durable so far. Such a *receipt* only shows the leader that they have left the
    /// network.
    fn is_receipt_due(&self, before: Index, matched: Index) -> bool {
        let durable = self.durability.durable_last();
        let datagrams =
            |upto| self.log.bytes_between(durable, upto).checked_div(self.options.datagram.into());
        before > durable && datagrams(matched) > datagrams(before)
    }

    /// Whether this append cannot be a very late one, from before a restart and from when we were
    /// still a member. Such appends do not arrive with consecutive numbers.
    fn is_fresh_append(&self, number: u64) -> bool {
        !self.own_membership.is_restarted()
            || matches!(&self.role, Role::Follower(follower)
                if follower.newest_append > 0 && follower.newest_append + 1 == number)
    }

    /// Writes the rejection of the last append, before the next one can replace it. The leader
    /// counts rejections to learn how much arrives after a gap.
    #[cfg(feature = "alloc")]
    pub(crate) fn write_rejection(&mut self, buffer: &mut [u8]) -> Option<usize> {
        let Role::Follower(Follower { leader: Some(peer), .. }) = self.role else { return None };
        let is_due = self.has_pending_rejection(peer) && self.durability.is_hard_durable();
        if is_due && !self.is_poisoned() { self.encode_reply(peer, buffer) } else { None }
    }

    /// Whether a mismatch reply is still unsent. The leader sends a heartbeat with each attempt,
    /// and the reply to that would replace the mismatch every time.
    fn has_pending_rejection(&self, peer: usize) -> bool {
        let waiting = self.links.get(peer).and_then(|link| link.pending_reply);
        matches!(waiting, Some(PendingReply::Mismatch { .. }))
    }

    /// The datagram before `number` that still needs its acknowledgement. One that has long been
    /// waiting for the disk does not count, or a stalled disk would keep us from answering others.
    #[cfg(feature = "alloc")]
    fn unanswered_before(&self, peer: usize, number: u64) -> Option<u64> {
        let waiting = self.links.get(peer)?.pending_reply?;
        let PendingReply::Matched { echo, awaited_index, .. } = waiting else { return None };
        (awaited_index == Index::ZERO || echo.saturating_add(1) == number).then_some(echo)
    }

    /// Queues an acknowledgement, which is sent once the log is durable up to `awaited_index`.
    /// Later entries never delay one that is already pending.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(in crate::raft) fn queue_ack(&mut self, peer: usize, echo: u64, awaited_index: Index) {
        let waiting = self.links.get(peer).and_then(|link| link.pending_reply);
        let (echo, awaited_index, original) = match waiting {
            Some(PendingReply::Matched { echo: other, awaited_index: earlier, original }) => {
                (echo.max(other), awaited_index.min(earlier), original)
            }
            Some(_) | None => (echo, awaited_index, 0),
        };
        self.queue_reply(peer, PendingReply::Matched { echo, awaited_index, original });
    }

    /// Answers a retransmission at once, like a heartbeat. If the append before it is unanswered,
    /// that gets a reply of its own, or the leader would take our pause for a loss.
    pub(super) fn on_retransmission(&mut self, peer: usize, number: u64) {
        let waiting = self.links.get_mut(peer).and_then(|link| link.pending_reply.as_mut());
        if let Some(PendingReply::Matched { echo, original: original @ 0, .. }) = waiting
            && *echo < number
        {
            *original = *echo;
        }
        self.queue_ack(peer, number, Index::ZERO);
    }

    /// Accepts `peer` as this term's leader. Returns false if the term has another leader, which
    /// may be us, or if we follow no leader any more.
    pub(in crate::raft) fn accept_leader(&mut self, peer: usize) -> bool {
        let is_leader = self.follow_if_leader(peer);
        if is_leader {
            // Refuse other candidates while this leader may be alive (section 6, last paragraph).
            self.refuse_votes_until =
                self.refuse_votes_until.max(self.now.plus(self.vote_refusal_time()));
        }
        is_leader
    }

    fn follow_if_leader(&mut self, peer: usize) -> bool {
        match &mut self.role {
            Role::Follower(follower) if follower.leader == Some(peer) => {
                follower.timer_started_at = self.now;
                true
            }
            Role::Follower(Follower { leader: None, .. })
            | Role::PreCandidate(_)
            | Role::Candidate(_) => self.follow_new_leader(peer),
            Role::Follower(_) | Role::Leader(_) | Role::Blank(_) => false,
        }
    }

    #[cold]
    fn follow_new_leader(&mut self, peer: usize) -> bool {
        if self.is_contradicted || !self.admits_leader(peer) {
            return false;
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.leader = Some(peer);
            follower.timer_started_at = self.now;
        } else {
            // Figure 2, "candidates": an append from the new leader ends the campaign.
            self.become_follower(self.hard.term, Some(peer));
        }
        true
    }

    /// Appends the entries and returns the index up to which our log matches the leader's. `None`,
    /// with the log unchanged, if no correct leader could have sent them.
    fn extend(&mut self, peer: usize, number: u64, append: &Append<'_>) -> Option<Index> {
        let prev = append.prev.index;
        let mut matched = prev;
        if !append.run.is_empty() {
            let taken = self.append_run(prev, append.run, self.hard.term);
            matched = taken.map_err(|why| self.on_bad_run(peer, why)).ok()?;
        }
        let Role::Follower(follower) = &mut self.role else { return None };
        follower.matched = follower.matched.max(matched);
        follower.newest_append = follower.newest_append.max(number);
        Some(matched)
    }

    /// Appends a run of encoded entries after `prev`, which the log holds, and returns up to where
    /// our log now matches the sender's.
    ///
    /// `Log::extend` skips the entries that we have, and truncates the log at the first one that
    /// has another term. It fails, with nothing changed, if the run is malformed, has a term above
    /// `max_term`, or conflicts with a committed entry.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(in crate::raft) fn append_run(
        &mut self,
        prev: Index,
        run: &[u8],
        max_term: Term,
    ) -> Result<Index, BadRun> {
        let extended = self.log.extend(prev, run, self.commit, max_term)?;
        if let Some(from) = extended.truncated {
            self.on_truncated(from);
        }
        self.follow_configuration();
        Ok(extended.matched)
    }

    /// Cleans up after a conflicting suffix was removed (section 5.3).
    pub(in crate::raft) fn on_truncated(&mut self, from: Index) {
        count(&mut self.counters.truncations);
        invariant!(self, from > self.commit, Violation::Truncate);
        self.durability.truncated(from);
        self.own_membership.on_truncated(from);
        if self.configuration.index >= from {
            self.adopt_configuration();
        }
    }
}
