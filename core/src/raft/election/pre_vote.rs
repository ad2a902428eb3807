//! Pre-votes (thesis 9.6), an extension.
//!
//! Before a node increments its term, it asks the voters whether they would elect it. Asking
//! changes no state, so a node that is cut off does not depose a healthy leader when it returns.

use rand_core::Rng;

use super::campaign::{Campaign, PreVoteRound};
use super::vote::VoteDecision;
use crate::log::Memory;
use crate::message::{VoteReply, VoteRequest};
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::link::PendingReply;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Requests pre-votes from all voters, without changing the term (thesis 9.6).
    pub(super) fn become_pre_candidate(&mut self) {
        count(&mut self.counters.pre_elections);
        let (round, granted) = match &self.role {
            // Keep the round: on a slow network its replies may still arrive. Keep its grants too,
            // since radios that wake at different times never answer within one timeout.
            Role::PreCandidate(campaign) => (campaign.round, campaign.granted),
            Role::Blank(_) | Role::Follower(_) | Role::Candidate(_) | Role::Leader(_) => {
                // Use a new term, so that replies to earlier rounds do not count.
                let term = self.hard.term.max(self.pre_vote_term).next();
                (PreVoteRound::first(term, self.now), PeerSet::EMPTY)
            }
        };
        self.pre_vote_term = round.term;
        let is_retry = matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_));
        let campaign = self.begin_campaign(round);
        self.role = Role::PreCandidate(Campaign { granted, is_retry, ..campaign });
        self.tally_pre_votes();
    }

    /// Replies whether we would vote, without changing the term or the vote.
    pub(in crate::raft) fn on_pre_vote(&mut self, peer: usize, request: VoteRequest) {
        let granted = self.voter().grants_pre_vote(&request);
        let last = self.log.last();
        if let (Role::PreCandidate(campaign), Some(link)) = (&mut self.role, self.links.get(peer)) {
            // We campaign too. The newer log goes first, and then the lower id.
            let is_first = request.last > last || request.last == last && link.id < self.options.id;
            campaign.round.has_rival |= granted && is_first;
        }
        // The request will be repeated, so it does not replace a reply that matters more. A
        // replaced incarnation sends its hello and its pre-vote together, and a sleeping radio gets
        // a request for entries together with later pre-votes.
        if !self.has_urgent_reply(peer) {
            let decision = VoteDecision { request_term: request.term, granted };
            self.queue_reply(peer, PendingReply::PreVote(decision));
        }
    }

    /// Counts a pre-vote of the current round.
    pub(in crate::raft) fn on_pre_vote_reply(&mut self, peer: usize, reply: VoteReply) {
        let Role::PreCandidate(campaign) = &mut self.role else { return self.count_stale() };
        if reply.asked != campaign.round.term {
            return self.count_stale();
        }
        // Every voter is asked again after a timeout, and its reply replaces the grant that we kept.
        if !campaign.answered.union(campaign.lenders).contains(peer) {
            campaign.granted.remove(peer);
        }
        campaign.answered.insert(peer);
        if reply.granted {
            campaign.granted.insert(peer);
            self.tally_pre_votes();
        } else {
            self.ask_for_entries(peer);
        }
    }

    /// Becomes a candidate if a majority would vote for us.
    pub(super) fn tally_pre_votes(&mut self) {
        let Role::PreCandidate(Campaign { granted, round, .. }) = self.role else { return };
        if !self.quorums.has_quorum(granted) {
            return;
        }
        let timing = self.options.timing;
        // A single voter elects itself without asking.
        let is_alone = granted == PeerSet::EMPTY;
        if let Some(next) = round.next(self.now, timing.election_min).filter(|_| !is_alone) {
            return self.restart_pre_vote(next);
        }
        self.latency.on_round(self.now.since(round.began), &timing);
        self.become_candidate(false);
    }

    /// Starts another round of pre-votes.
    fn restart_pre_vote(&mut self, round: PreVoteRound) {
        self.pre_vote_term = round.term;
        self.randomize_election_timeout();
        let resend_at = self.now.plus(self.options.timing.heartbeat);
        if let Role::PreCandidate(campaign) = &mut self.role {
            *campaign = Campaign {
                granted: PeerSet::EMPTY,
                answered: PeerSet::EMPTY,
                asked: PeerSet::EMPTY,
                lenders: PeerSet::EMPTY,
                started_at: self.now,
                resend_at,
                round,
                ..*campaign
            };
        }
        self.pending_sends = self.quorums.peers();
        self.wake_by(resend_at);
        self.wake_by(self.now.plus(self.election_timeout));
    }
}
