//! A witness's votes, and the entries that leaders show it.

use rand_core::Rng;

use super::Witness;
use super::record::Progress;
use super::servers::{PendingReply, Server};
use crate::message::{Append, Ask, Promise, VoteRequest};
use crate::raft::voter::{Decision, Voter, is_for_server};
use crate::raft::{Dropped, VoteDecision, is_implausible_term};
use crate::seal::Seal;
use crate::types::{Index, Term};
use crate::wire::DecodeError;
use crate::wire::body::{self, Kind};

impl<A: Copy, R: Rng, S: Seal, const N: usize> Witness<A, R, S, N> {
    /// Handles a message within the epoch.
    pub(super) fn step_message(
        &mut self,
        place: usize,
        number: u64,
        kind: Kind,
        body: &[u8],
    ) -> Result<(), Dropped> {
        let malformed = Dropped::Undecodable(DecodeError::Body);
        match kind {
            Kind::Append => {
                let append = body::read_append(body).ok_or(malformed)?;
                self.on_append(place, number, &append)
            }
            Kind::PreVote | Kind::Vote => {
                let request = body::read_vote_request(body).ok_or(malformed)?;
                if is_implausible_term(self.hard.term, request.term) {
                    return Err(Dropped::Impossible);
                }
                if kind == Kind::PreVote {
                    self.on_pre_vote(place, request);
                } else {
                    self.on_vote(place, request);
                }
                Ok(())
            }
            Kind::Ask => {
                self.on_ask(place, body::read_ask(body).ok_or(malformed)?);
                Ok(())
            }
            Kind::Promise => {
                self.on_promise(place, body::read_promise(body).ok_or(malformed)?);
                Ok(())
            }
            // Messages for servers only, and replies to requests that a witness never sends.
            _ => Err(Dropped::Impossible),
        }
    }

    /// Records the entry that the leader shows, and queues the reply.
    fn on_append(&mut self, place: usize, number: u64, append: &Append<'_>) -> Result<(), Dropped> {
        if is_implausible_term(self.hard.term, append.term) {
            return Err(Dropped::Impossible);
        }
        if append.term < self.hard.term {
            self.queue_reply(place, PendingReply::Stale { echo: number });
            return Ok(());
        }
        self.observe_term(append.term);
        if self.leader.is_some_and(|leader| leader != place) {
            return Err(Dropped::Impossible);
        }
        if self.leader.is_none() || !self.hears_leader() {
            self.needed_at = self.now;
        }
        self.leader = Some(place);
        self.hear();
        if is_for_server(append) {
            return Err(Dropped::Impossible);
        }
        let leader = self.servers.get(place).map(Server::member);
        if leader.is_some_and(|leader| self.voter().should_record_leader(leader)) {
            (self.hard.vote, self.record) = (leader, Progress::Changed);
        }
        if append.prev.index > Index::ZERO {
            self.needed_at = self.now;
        }
        // A term's first entry never waits, because its leader needs it to start. Others can, since
        // the leader repeats them.
        let may_wait = append.prev.term == self.seen.term;
        let is_due = !may_wait || self.now.since(self.taken_at) >= self.pause;
        let is_new = self.voter().should_record(append.prev);
        if is_new && is_due {
            self.seen = append.prev;
            self.taken_at = self.now;
            self.record = Progress::Changed;
        }
        // Without a reply to the original, the leader would take our pause for a loss.
        let original = match self.servers.get(place).and_then(|server| server.pending) {
            Some(PendingReply::Matched { echo, original: 0 }) if !is_new && echo < number => echo,
            Some(PendingReply::Matched { original, .. }) => original,
            Some(_) | None => 0,
        };
        self.queue_reply(place, PendingReply::Matched { echo: number, original });
        Ok(())
    }

    /// Promises the leader not to elect another node for three heartbeats.
    fn on_promise(&mut self, place: usize, request: Promise) {
        if !request.is_grant && request.term == self.hard.term && self.leader == Some(place) {
            self.promise = request.grant(self.promise_microseconds);
            self.refuse_votes_until =
                self.refuse_votes_until.max(self.now.plus(self.options.timing.promise_duration()));
        }
    }

    /// Records that a leader is or may be alive, so we refuse other candidates for at least an
    /// election timeout.
    pub(super) fn hear(&mut self) {
        let timing = &self.options.timing;
        self.refuse_votes_until =
            self.refuse_votes_until.max(self.now.plus(self.options.vote_refusal_time()));
        self.ask_at = self.refuse_votes_until.max(self.now.plus(timing.election_max));
        self.forget_round();
    }

    pub(super) fn hears_leader(&self) -> bool {
        self.now < self.refuse_votes_until
    }

    pub(super) fn voter(&self) -> Voter<'_> {
        Voter { hard: &self.hard, last: self.seen, hears_leader: self.hears_leader() }
    }

    /// Replies without changing the term or the vote. Like `Raft`, it keeps an unsent offer.
    fn on_pre_vote(&mut self, place: usize, request: VoteRequest) {
        let granted = self.voter().grants_pre_vote(&request);
        let pending = self.servers.get(place).and_then(|server| server.pending);
        if !matches!(pending, Some(PendingReply::Lend(_))) {
            let decision = VoteDecision { request_term: request.term, granted };
            self.queue_reply(place, PendingReply::PreVote(decision));
        }
    }

    fn on_vote(&mut self, place: usize, request: VoteRequest) {
        let Some(candidate) = self.servers.get(place).map(Server::member) else { return };
        if self.voter().accepts_term_of(&request) {
            self.observe_term(request.term);
        }
        let granted = match self.voter().decide_vote(&request, candidate, self.leader.is_some()) {
            Decision::Grant => true,
            Decision::Refuse => false,
            Decision::Ignore => return,
        };
        if granted && self.hard.vote.is_none() {
            self.hard.vote = Some(candidate);
            self.record = Progress::Changed;
        }
        self.queue_reply(
            place,
            PendingReply::Vote(VoteDecision { request_term: request.term, granted }),
        );
    }

    /// Answers a candidate that lacks the entry that we have seen. We have nothing to lend, but
    /// would vote once another server has lent it the entries.
    fn on_ask(&mut self, place: usize, ask: Ask) {
        // A pending vote takes priority; the request will be retried.
        let is_idle = self.servers.get(place).is_some_and(|server| server.pending.is_none());
        if self.voter().would_lend(&ask) && is_idle {
            self.queue_reply(place, PendingReply::Lend(ask));
        }
    }

    /// A new term clears the vote, the leader and all pending replies.
    fn observe_term(&mut self, term: Term) {
        if term > self.hard.term {
            self.hard.term = term;
            self.hard.vote = None;
            self.record = Progress::Changed;
            (self.leader, self.promise) = (None, None);
            self.servers.iter_mut().for_each(|server| server.pending = None);
        }
    }
}
