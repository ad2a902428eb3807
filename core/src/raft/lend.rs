//! Entries that a voter lends to a candidate which it cannot elect for want of them.
//!
//! The only node that reaches a majority may lack an entry that others hold. The paper has no way out:
//! nobody leads until the network heals. Here a voter that refuses a candidate for its log lends it what it
//! lacks, and votes for it then. That is only asked for when an election has come to nothing: else a node
//! with a newer log is elected sooner.
//!
//! That is safe since the newer of two logs has all that is committed, or may still be, and that the older one
//! has. So what a candidate gives up for lent entries is neither. It acknowledges nothing of them, and commits
//! nothing before it leads.
//!
//! Only entries of terms below the candidate's are lent. An entry of its own term was written by the node that won
//! that term, and may name new voters, who have not voted in it and would elect a second leader. Both sides check
//! this, because release 78343af checks it on neither.

use rand_core::Rng;

use super::Raft;
use super::link::{Owed, PeerSet};
use super::path::SMALL;
use super::receive::Dropped;
use super::role::{Campaign, Role};
use crate::log::Memory;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Term};
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, DecodeError, Header};

/// A candidate asks a voter that has refused it for entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ask {
    /// The term that it stands for.
    pub(crate) term: Term,
    /// Its last entry.
    pub(crate) last: EntryId,
    /// It needs what lies behind this one.
    pub(crate) at: EntryId,
}

/// The answer. To a pre-candidate it is a grant and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lend<'a> {
    /// Those of the question.
    pub(crate) term: Term,
    pub(crate) last: EntryId,
    /// The entry before the lent ones; none if nothing is lent. Without entries behind it: where the logs
    /// may agree.
    pub(crate) prev: Option<EntryId>,
    /// The entries, as in an append.
    pub(crate) run: &'a [u8],
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Takes one of these two messages.
    #[cold]
    pub(super) fn step_lending(
        &mut self,
        peer: usize,
        kind: Kind,
        body: &[u8],
    ) -> Result<(), Dropped> {
        let malformed = Dropped::Undecodable(DecodeError::Body);
        if kind == Kind::Ask {
            self.on_ask(peer, body::read_ask(body).ok_or(malformed)?);
        } else {
            self.on_lend(peer, &body::read_lend(body).ok_or(malformed)?);
        }
        Ok(())
    }

    /// A voter has refused us. If that is for want of entries, it lends them.
    pub(super) fn ask_for_entries(&mut self, peer: usize) {
        let at = self.log.last();
        if let Role::PreCandidate(campaign) | Role::Candidate(campaign) = &mut self.role
            && campaign.is_repeated
        {
            campaign.asked.insert(peer);
            campaign.asked_at = at;
            self.owe_later(peer, Owed::Ask { at });
        }
    }

    /// Owes this unless another reply waits, which may be a vote: then the question comes again. Two candidates
    /// that ask each other in step would never hear of each other's votes.
    fn owe_later(&mut self, peer: usize, owed: Owed) {
        if self.links.get(peer).is_some_and(|link| link.reply.is_none()) {
            self.owe(peer, owed);
        }
    }

    /// Asks again those that have not answered.
    pub(super) fn ask_lenders_again(&mut self) {
        let (Role::PreCandidate(Campaign { asked, .. }) | Role::Candidate(Campaign { asked, .. })) =
            self.role
        else {
            return;
        };
        let mut rest = asked;
        while let Some(peer) = rest.first() {
            rest.remove(peer);
            self.ask_for_entries(peer);
        }
    }

    /// A node that knows a leader, or of a later term, has nothing to do with it; nor has one that has dropped
    /// what it would lend: the asker's last entry tells whether it has what was committed there.
    fn on_ask(&mut self, peer: usize, ask: Ask) {
        let base = self.log.base();
        let may_lend = !self.hears_leader()
            && (self.is_witness || ask.last.index >= base.index && ask.last.term >= base.term)
            && !self.is_leap(ask.term)
            && self.hard.term <= ask.term
            && self.log.last().term < ask.term
            && ask.last < self.log.last();
        if may_lend {
            self.owe_later(peer, Owed::Lend(ask));
        } else {
            self.count_stale();
        }
    }

    fn on_lend(&mut self, peer: usize, lend: &Lend<'_>) {
        let last = self.log.last();
        match &mut self.role {
            Role::PreCandidate(campaign) if lend.term == campaign.round.term => {
                campaign.asked.remove(peer);
                campaign.lenders.insert(peer);
                // A witness votes for what others have lent.
                if campaign.lenders.without(self.witnesses) != PeerSet::EMPTY {
                    campaign.granted = campaign.granted.with(campaign.lenders);
                    self.count_pre_votes();
                }
            }
            Role::Candidate(campaign) if lend.term == self.hard.term && lend.last == last => {
                campaign.asked.remove(peer);
                if let Some(prev) = lend.prev {
                    self.borrow(peer, prev, lend.run);
                }
            }
            Role::Blank(_)
            | Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_) => self.count_stale(),
        }
    }

    /// Takes lent entries as a follower takes those of its leader, and asks for votes again.
    fn borrow(&mut self, peer: usize, prev: EntryId, run: &[u8]) {
        let (before, base) = (self.log.last(), self.log.base());
        let has_prev = prev.index < base.index || self.log.term_at(prev.index) == Some(prev.term);
        if !has_prev || run.is_empty() {
            let at = self.log.last_index_at_or_below(prev.index, prev.term);
            if let Role::Candidate(campaign) = &mut self.role
                && at < campaign.asked_at
            {
                campaign.asked_at = at;
                self.owe_later(peer, Owed::Ask { at });
            }
            return;
        }
        let earlier = Term(self.hard.term.0.saturating_sub(1));
        if self.take_run(prev.index, run, earlier).is_none() {
            return count(&mut self.counters.impossible);
        }
        if self.log.last() == before {
            // There is no room for them.
            return;
        }
        if !self.may_campaign() {
            return self.become_follower(self.hard.term, None);
        }
        let (now, voters) = (self.now, self.quorums.peers());
        if let Role::Candidate(campaign) = &mut self.role {
            campaign.answered = campaign.granted;
            campaign.since = now;
            self.sends = voters.without(campaign.granted);
        }
        self.count_votes();
    }

    /// A link is another member from now on: what the one before has granted is not its word.
    pub(super) fn forget_vote_of(&mut self, peer: usize) {
        if let Role::PreCandidate(campaign) | Role::Candidate(campaign) = &mut self.role {
            let Campaign { granted, answered, asked, lenders, .. } = campaign;
            for peers in [granted, answered, asked, lenders] {
                peers.remove(peer);
            }
        }
    }

    /// Writes the question, if we still stand.
    pub(super) fn write_ask(
        &mut self,
        peer: usize,
        at: EntryId,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let term = match &self.role {
            Role::PreCandidate(campaign) => campaign.round.term,
            Role::Candidate(_) => self.hard.term,
            Role::Blank(_) | Role::Follower(_) | Role::Leader(_) => return None,
        };
        let ask = Ask { term, last: self.log.last(), at };
        self.links.get(peer).filter(|link| link.inside)?;
        self.seal_body(peer, Kind::Ask, buffer, |writer| body::write_ask(&ask, writer))
    }

    /// Writes the answer. Only in the very term of the candidate entries are lent: from then on we acknowledge
    /// nothing more to leaders of earlier terms. A witness has none.
    pub(super) fn write_lend(&mut self, peer: usize, ask: Ask, buffer: &mut [u8]) -> Option<usize> {
        let Ask { term, last, at } = ask;
        // The winner's entries may have arrived since the question did.
        if self.log.last().term >= term {
            return None;
        }
        let is_ready = self.hard.term == term && !self.is_witness;
        let has_them = is_ready && at.index >= self.log.base().index;
        let prev = has_them.then(|| self.log.last_index_at_or_below(at.index, at.term));
        let run = if prev == Some(at) { self.lent_behind(peer, at, buffer.len()) } else { &[] };
        let prev = prev.filter(|prev| *prev != at || !run.is_empty());
        let lend = Lend { term, last, prev, run };
        let link = self.links.get(peer).filter(|link| link.inside)?;
        let number = link.number.saturating_add(1);
        let header = Header { number, route: self.route(link) };
        let write = |writer: &mut Writer<'_>| body::write_lend(&lend, writer);
        let written = wire::encode_with(&header, Kind::Lend, &self.seal, buffer, write);
        self.next_number(peer)?;
        written
    }

    /// As many entries as fit a datagram that every path takes; a larger one goes alone.
    fn lent_behind(&self, peer: usize, at: EntryId, buffer: usize) -> &[u8] {
        let Some(link) = self.links.get(peer) else { return &[] };
        // How much a candidate takes that our configuration does not name is not known.
        let most = if link.is_named { link.sizes.datagram } else { self.options.datagram };
        let room = |datagram| self.run_limit(link, datagram, buffer).saturating_sub(1);
        let first = at.index.next();
        let (run, _) = self.log.run(first, room(most.min(SMALL)));
        if !run.is_empty() {
            return run;
        }
        let alone = self.log.bytes_between(at.index, first);
        self.log.run(first, alone.min(room(most))).0
    }
}
