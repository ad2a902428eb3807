//! Lending: a voter sends a lagging candidate its missing entries, so that it can vote for it.
//!
//! The only node that can reach a majority may lack an entry that others hold. In the paper, nobody
//! leads then until the network heals. Here a voter that rejects a candidate's log lends it the
//! missing entries, and then votes for it. A candidate asks only after a failed election, because a
//! node with a newer log would otherwise be elected sooner.
//!
//! This is safe because the newer of two logs contains every entry of the older one whose copy
//! there a leader has counted towards a commit, or still could. So a candidate overwrites no such
//! copy. It does not acknowledge lent entries, and counts no copies before it leads.
//!
//! A candidate whose log is full has room for a loan only after it has compacted, but may not know
//! that its entries are committed: a restart forgets that. So a lender's grant of a pre-vote names
//! a committed entry. A log that holds this entry also holds all before it (section 5.3).
//!
//! Only entries of terms below the candidate's are lent. An entry of its own term was written by
//! the node that won that term, and may name new voters, who have not voted in it and would elect a
//! second leader. Both sides check this.

use rand_core::Rng;

use super::campaign::Campaign;
use crate::log::Memory;
use crate::message::{Ask, Lend, Message};
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::link::PendingReply;
use crate::raft::replication::append::run_limit;
use crate::raft::replication::path_mtu::SAFE_DATAGRAM;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Index, Term};
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, Header};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Asks a voter that has refused us for entries, if this is a repeated campaign.
    pub(super) fn ask_for_entries(&mut self, peer: usize) {
        let at = self.log.last();
        if let Role::PreCandidate(campaign) | Role::Candidate(campaign) = &mut self.role
            && campaign.is_retry
        {
            campaign.asked.insert(peer);
            campaign.borrow_after = at;
            self.queue_reply_unless_pending(peer, PendingReply::Ask { at });
        }
    }

    /// Retries the unanswered requests for entries.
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

    /// A node does not lend if it hears a leader or knows a later term. Nor does it if the
    /// candidate's last entry shows that it lacks entries that we have compacted.
    pub(in crate::raft) fn on_ask(&mut self, peer: usize, ask: Ask) {
        let base = self.log.base();
        let has_them = ask.last.index >= base.index && ask.last.term >= base.term;
        if self.voter().would_lend(&ask) && (self.is_witness || has_them) {
            self.queue_reply_unless_pending(peer, PendingReply::Lend(ask));
        } else {
            self.count_stale();
        }
    }

    pub(in crate::raft) fn on_lend(&mut self, peer: usize, lend: &Lend<'_>) {
        let last = self.log.last();
        match &mut self.role {
            Role::PreCandidate(campaign) if lend.term == campaign.round.term => {
                campaign.asked.remove(peer);
                campaign.lenders.insert(peer);
                // A witness has no entries, but will vote once a server has lent them.
                let has_lender = campaign.lenders.difference(self.witnesses) != PeerSet::EMPTY;
                if has_lender {
                    campaign.granted = campaign.granted.union(campaign.lenders);
                }
                if let Some(committed) = lend.committed()
                    && self.log.term_at(committed.index) == Some(committed.term)
                {
                    self.advance_commit(committed.index);
                }
                if !self.may_campaign() {
                    // The entry that removes us has turned out to be committed.
                    self.become_follower(self.hard.term, None);
                } else if has_lender {
                    self.tally_pre_votes();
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

    /// Appends lent entries as a follower would, and requests votes again.
    fn borrow(&mut self, peer: usize, prev: EntryId, run: &[u8]) {
        let before = self.log.last();
        let base = self.log.base();
        let has_prev = prev.index < base.index || self.log.term_at(prev.index) == Some(prev.term);
        if !has_prev || run.is_empty() {
            let at = self.log.last_index_at_or_below(prev.index, prev.term);
            if let Role::Candidate(campaign) = &mut self.role
                && at < campaign.borrow_after
            {
                campaign.borrow_after = at;
                self.queue_reply_unless_pending(peer, PendingReply::Ask { at });
            }
            return;
        }
        let earlier = Term(self.hard.term.0.saturating_sub(1));
        if self.append_run(prev.index, run, earlier).is_err() {
            return count(&mut self.counters.impossible);
        }
        if self.log.last() == before {
            // They do not fit before the log is compacted, so ask again with the next heartbeat. A
            // new term soon would only disturb the lender's own campaign.
            if let Role::Candidate(campaign) = &mut self.role {
                campaign.asked.insert(peer);
                campaign.extra_time =
                    campaign.extra_time.max(self.options.timing.longest_broadcast());
            }
            return;
        }
        if !self.may_campaign() {
            return self.become_follower(self.hard.term, None);
        }
        let now = self.now;
        let voters = self.quorums.peers();
        if let Role::Candidate(campaign) = &mut self.role {
            campaign.answered = campaign.granted;
            campaign.started_at = now;
            self.pending_sends = voters.difference(campaign.granted);
        }
        self.tally_votes();
    }

    /// Forgets the votes from a link that now refers to a different member.
    pub(in crate::raft) fn forget_vote_of(&mut self, peer: usize) {
        if let Role::PreCandidate(campaign) | Role::Candidate(campaign) = &mut self.role {
            let Campaign { granted, answered, asked, lenders, .. } = campaign;
            for peers in [granted, answered, asked, lenders] {
                peers.remove(peer);
            }
        }
    }

    /// Writes the request, if we are still campaigning.
    pub(in crate::raft) fn write_ask(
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
        self.seal_tagged(peer, &Message::Ask(ask), buffer)
    }

    /// Writes the reply. Entries are lent only once we are in the candidate's term, because from
    /// then on we acknowledge nothing to earlier leaders. A witness has none to lend.
    pub(in crate::raft) fn write_lend(
        &mut self,
        peer: usize,
        ask: Ask,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let Ask { term, last, at } = ask;
        // The winner's entries may have arrived since the request. So may a heartbeat: a radio that
        // has slept gets both in one burst, and an offer would then depose a leader that is alive.
        if self.log.last().term >= term || self.hears_leader() {
            return None;
        }
        let is_ready = self.hard.term == term && !self.is_witness;
        let has_them = is_ready && at.index >= self.log.base().index;
        let prev = has_them.then(|| self.log.last_index_at_or_below(at.index, at.term));
        let run = if prev == Some(at) { self.entries_to_lend(peer, at, buffer.len()) } else { &[] };
        let prev = prev.filter(|prev| *prev != at || !run.is_empty());
        let lend = if self.hard.term < term && !self.is_witness && self.commit > Index::ZERO {
            let committed = self.log.last_index_at_or_below(self.commit.min(last.index), last.term);
            Lend::with_committed(term, committed)
        } else {
            Lend { term, last, prev, run }
        };
        let link = self.links.get(peer).filter(|link| link.knows_tag)?;
        let number = link.number.saturating_add(1);
        let header = Header { number, route: self.route(link) };
        let write = |writer: &mut Writer<'_>| body::write_lend(&lend, writer);
        let written = wire::encode_with(&header, Kind::Lend, &self.seal, buffer, write);
        self.next_number(peer)?;
        written
    }

    /// As many entries as fit a datagram that any path carries. A larger entry is sent alone.
    fn entries_to_lend(&self, peer: usize, at: EntryId, buffer: usize) -> &[u8] {
        let Some(link) = self.links.get(peer) else { return &[] };
        // The datagram size of a candidate outside our configuration is unknown.
        let most = if link.is_listed { link.sizes.datagram } else { self.options.datagram };
        let room = |datagram| run_limit::<S>(link.knows_tag, datagram, buffer).saturating_sub(1);
        let first = at.index.next();
        let (run, _) = self.log.run(first, room(most.min(SAFE_DATAGRAM)));
        if !run.is_empty() {
            return run;
        }
        let alone = self.log.bytes_between(at.index, first);
        self.log.run(first, alone.min(room(most))).0
    }
}
