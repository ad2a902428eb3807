//! The roles, each with its own state, and the transitions between them (figure 4).

use rand_core::Rng;

use super::Raft;
use super::election::PreVoteRound;
use super::formation::Formation;
use super::latency::REPLY_DELAYS;
use super::leader::{Leader, NO_ENTRY};
use super::progress::Progress;
use crate::configuration::Address;
use crate::log::{EntryKind, Memory, Tag};
use crate::message::Promise;
use crate::peer_set::PeerSet;
use crate::seal::Seal;
use crate::status::{RoleName, count};
use crate::types::{EntryId, Index, NodeId, Term, Ticks};

/// A node's role, with the state that only that role has.
#[derive(Clone, Debug)]
// An explicit tag byte: decoding a niche in the leader's fields costs several instructions per
// match.
#[repr(u8)]
pub(crate) enum Role<const N: usize> {
    /// In no epoch.
    Blank(Formation),
    Follower(Follower),
    /// Requesting pre-votes (thesis 9.6).
    PreCandidate(Campaign),
    Candidate(Campaign),
    Leader(Leader<N>),
}

/// The state of a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Follower {
    /// The leader's link, once it has been heard in this term.
    pub(crate) leader: Option<usize>,
    /// When the election timer started: on hearing the leader, or on granting a vote.
    pub(crate) since: Ticks,
    /// The log matches the leader's up to here. Never below the commit index.
    pub(crate) verified: Index,
    /// The datagram number of the leader's newest append.
    pub(crate) newest: u64,
    /// The highest commit index that the leader has reported.
    pub(crate) told: Index,
    /// A granted promise that has not been sent yet.
    pub(crate) promise: Option<Promise>,
}

impl Follower {
    /// A follower whose log matches the leader's up to `verified`.
    pub(crate) const fn new(leader: Option<usize>, since: Ticks, verified: Index) -> Self {
        Self { leader, since, verified, newest: 0, told: Index::ZERO, promise: None }
    }
}

/// The state of a candidate or pre-candidate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Campaign {
    /// The peers that have granted. Our own vote is implicit.
    pub(crate) granted: PeerSet,
    /// The peers that have replied either way, and need no retry.
    pub(crate) answered: PeerSet,
    /// Whether the previous campaign failed.
    pub(crate) is_repeated: bool,
    /// The peers that refused and were asked for entries, and those that offered some.
    pub(crate) asked: PeerSet,
    pub(crate) lenders: PeerSet,
    /// The position last requested from a lender. It only moves backwards.
    pub(crate) asked_at: EntryId,
    pub(crate) since: Ticks,
    /// Extra time beyond the election timeout, for slow replies.
    pub(crate) patience: Ticks,
    /// When to retry the peers that have not replied.
    pub(crate) resend_at: Ticks,
    /// Whether the leader told us to campaign.
    pub(crate) is_handover: bool,
    /// The current or preceding pre-vote round.
    pub(crate) round: PreVoteRound,
}

impl Campaign {
    /// When the campaign times out.
    pub(crate) const fn ends_at(&self, timeout: Ticks) -> Ticks {
        self.since.plus(timeout).plus(self.patience)
    }
}

impl<const N: usize> Role<N> {
    pub(crate) const fn name(&self) -> RoleName {
        match self {
            Self::Blank(_) => RoleName::Blank,
            Self::Follower(_) => RoleName::Follower,
            Self::PreCandidate(_) => RoleName::PreCandidate,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
        }
    }

    /// The progress of a follower; `None` unless this is a leader.
    #[inline(never)]
    pub(crate) fn progress(&self, peer: usize) -> Option<&Progress> {
        let Self::Leader(leader) = self else { return None };
        leader.progress.get(peer)
    }

    #[inline(never)]
    pub(crate) fn progress_mut(&mut self, peer: usize) -> Option<&mut Progress> {
        let Self::Leader(leader) = self else { return None };
        leader.progress.get_mut(peer)
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The leader of the current term, if known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.options.id),
            Role::Follower(follower) => {
                follower.leader.and_then(|peer| self.links.get(peer)).map(|link| link.id)
            }
            Role::Blank(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// The leader's id and address. `None` if this node is the leader or knows none.
    pub(crate) fn route_to_leader(&self) -> Option<(NodeId, Address)> {
        match &self.role {
            Role::Follower(follower) => follower.leader.map(|peer| self.peer_at(peer)),
            Role::Leader(_) | Role::Blank(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// Becomes a follower in `term`, which must not be below ours. A new term clears the vote and
    /// all pending replies.
    ///
    /// If we already were a follower, the election timer keeps running. Only hearing the leader or
    /// granting a vote restarts it (section 5.2).
    pub(super) fn become_follower(&mut self, term: Term, leader: Option<usize>) {
        let since = match &self.role {
            Role::Follower(follower) => follower.since,
            Role::Blank(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                if matches!(self.role, Role::Leader(_)) {
                    // `leaderless_for` counts from here.
                    self.loyal_until = self.loyal_until.max(self.now);
                }
                self.draw_timeout();
                self.now
            }
        };
        if term > self.hard.term {
            self.hard.term = term;
            self.hard.vote = None;
            self.hard_changed();
            self.forget_replies();
            self.incoming = None;
        }
        self.follow(leader, since);
    }

    /// Enters the follower's role, with an election timer that started at `since`.
    #[inline(never)]
    pub(super) fn follow(&mut self, leader: Option<usize>, since: Ticks) {
        self.role = Role::Follower(Follower::new(leader, since, self.commit));
        self.sends = PeerSet::EMPTY;
        self.fail_reads();
        self.arm(since.plus(self.timeout));
    }

    /// Requests pre-votes from all voters, without changing the term (thesis 9.6).
    pub(super) fn become_pre_candidate(&mut self) {
        count(&mut self.counters.pre_elections);
        let round = match &self.role {
            // Keep the round: on a slow network its replies may still arrive.
            Role::PreCandidate(campaign) => campaign.round,
            Role::Blank(_) | Role::Follower(_) | Role::Candidate(_) | Role::Leader(_) => {
                // Use a new term, so that replies to earlier rounds do not count.
                PreVoteRound::first(self.hard.term.max(self.pre_vote_term).next(), self.now)
            }
        };
        self.pre_vote_term = round.term;
        let is_repeated = matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_));
        let campaign = self.begin_campaign(round);
        self.role = Role::PreCandidate(Campaign { is_repeated, ..campaign });
        self.count_pre_votes();
    }

    /// Starts a new term, votes for itself and requests votes (section 5.2). Does nothing if the
    /// terms are exhausted.
    pub(super) fn become_candidate(&mut self, is_handover: bool) {
        // A sole voter's entry of its current term was stored by a quorum in that term. Committing it
        // keeps a series of crashes, each just after a term's first entry, from filling the log.
        if !self.log.has_room_for_terms()
            && self.log.last().term == self.hard.term
            && self.durability.durable_last() == self.log.last().index
            && self.quorums.has_quorum(PeerSet::EMPTY)
        {
            self.advance_commit(self.log.last().index);
        }
        let term = self.hard.term.next();
        if term == self.hard.term {
            return;
        }
        self.hard.term = term;
        self.hard.vote = Some(self.member());
        self.hard_changed();
        count(&mut self.counters.elections);
        let campaign = self.begin_campaign(PreVoteRound::first(term, self.now));
        let is_repeated = matches!(&self.role, Role::PreCandidate(before) if before.is_repeated);
        let patience = if is_handover || is_repeated {
            // A transfer has no pre-vote round to measure the network, and no such round
            // measures the voters' disks, which may be why the last campaign failed.
            self.options.timing.longest_broadcast()
        } else {
            self.latency.round_trip().times(REPLY_DELAYS)
        };
        self.role = Role::Candidate(Campaign { is_handover, patience, is_repeated, ..campaign });
        self.count_votes();
    }

    fn begin_campaign(&mut self, round: PreVoteRound) -> Campaign {
        self.draw_timeout();
        self.forget_replies();
        self.fail_reads();
        // A restarted voter may no longer know our tag.
        self.links.iter_mut().for_each(|link| link.inside = false);
        let resend_at = self.now.plus(self.options.timing.heartbeat);
        self.sends = self.quorums.peers();
        self.arm(resend_at);
        self.arm(self.now.plus(self.timeout));
        Campaign {
            granted: PeerSet::EMPTY,
            answered: PeerSet::EMPTY,
            is_repeated: false,
            asked: PeerSet::EMPTY,
            lenders: PeerSet::EMPTY,
            asked_at: EntryId::default(),
            since: self.now,
            patience: Ticks(0),
            resend_at,
            is_handover: false,
            round,
        }
    }

    /// Becomes leader and appends an entry of the new term, which commits the older ones (sections
    /// 5.4.2 and 8). If it does not fit yet, the last existing entry is used to find where the logs
    /// match.
    pub(super) fn become_leader(&mut self) {
        let last = self.log.last().index;
        let begun = if self.log.has_room_for_terms() { self.append_noop() } else { None };
        match begun {
            Some(first) => self.lead_from(first, first),
            None => self.lead_from(last, NO_ENTRY),
        }
    }

    /// Appends the delayed first entry of our term, once there is space or a quorum holds the
    /// entries before it.
    pub(super) fn begin_term(&mut self) {
        let is_missing = matches!(&self.role, Role::Leader(leader) if leader.is_without_entry());
        if is_missing
            && let Some(first) = self.append_noop()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.first = first;
            self.sends = self.sends.with(self.followers);
        }
    }

    fn append_noop(&mut self) -> Option<Index> {
        let appended = self.log.append(self.hard.term, Tag::from(EntryKind::Noop), &[]);
        if appended.is_err() {
            count(&mut self.counters.log_full);
            self.log.press();
        }
        appended.ok().map(|entry| entry.index)
    }

    /// Starts leading, and replicates from `next`. `first` is our term's first entry, or
    /// `NO_ENTRY`.
    pub(super) fn lead_from(&mut self, next: Index, first: Index) {
        count(&mut self.counters.leaderships);
        self.fail_reads();
        self.forget_replies();
        self.forget_answers();
        self.standing.on_stated(self.commit, self.commit);
        let chunks = self.options.snapshot_chunks;
        let unheard = self.unheard_servers();
        self.role = Role::Leader(Leader::new(first, self.now, &self.options.timing, chunks));
        if let Role::Leader(leader) = &mut self.role {
            for peer in 0..self.links.len() {
                leader.track(peer, next, self.now);
            }
            // Allow time for the first replies to arrive.
            leader.quorum_at =
                leader.quorum_at.max(self.now.plus(self.latency.broadcast().times(2)));
        }
        self.count_silence_of(unheard);
        self.medium.begin_term();
        self.chunks = PeerSet::EMPTY;
        self.sends = self.followers;
        self.arm(self.now.plus(self.options.timing.heartbeat));
        self.maybe_commit();
    }
}
