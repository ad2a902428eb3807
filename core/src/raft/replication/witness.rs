//! Witnesses: voters without a log, for clusters of two servers and a third vote.
//!
//! A witness votes and counts towards commits like any voter, but stores only one entry id: the
//! last that a leader has shown it. It never campaigns, so every majority includes a server that
//! holds the committed entries.
//!
//! A leader shows it an entry only when servers are gone and its acknowledgement is needed, and
//! only an entry that all remaining servers hold. So if another server fails, the newest remaining
//! log is at least as new as the witness's entry, and gets its vote.

use rand_core::Rng;

use super::append::Sent;
use super::leader::Leader;
use super::progress::Probe;
use super::progress::Progress;
use crate::log::Memory;
use crate::message::{Append, Message};
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::election::voter::is_for_server;
use crate::raft::link::Link;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Index, Ticks};

// The witness's side.
impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Makes this node a witness. Call it before anything else.
    ///
    /// `seen` is the last entry that it stored ([`Write::last`](crate::Write::last)), or zero for a
    /// new witness. It stores only that and its hard state, and its log stays empty.
    pub fn be_witness(&mut self, seen: EntryId) {
        self.is_witness = true;
        self.log.reset(seen);
        self.durability.replaced(seen.index);
    }

    /// Whether this node is a witness: it votes without a log.
    #[must_use]
    pub const fn is_witness(&self) -> bool {
        self.is_witness
    }

    /// Records the entry that the leader shows, and queues the reply.
    pub(super) fn on_witness_append(&mut self, peer: usize, number: u64, append: &Append<'_>) {
        if is_for_server(append) {
            return count(&mut self.counters.impossible);
        }
        let leader = self.links.get(peer).map(Link::member);
        if leader.is_some_and(|leader| self.voter().should_record_leader(leader)) {
            self.hard.vote = leader;
            self.hard_changed();
        }
        let shown = append.prev;
        let has_advanced = self.voter().should_record(shown);
        if has_advanced {
            if shown.term > self.log.last().term {
                // A stored entry of an earlier term acknowledges nothing in this one.
                self.durability.truncated(Index::ZERO.next());
            }
            self.log.reset(shown);
        }
        let matched = self.voter().acknowledged();
        if let Role::Follower(follower) = &mut self.role {
            follower.matched = matched;
        }
        if has_advanced {
            self.queue_ack(peer, number, matched);
        } else {
            // A heartbeat looks the same. A slow disk must not look like a dead witness.
            self.on_retransmission(peer, number);
        }
    }
}

// The leader's side.
impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The servers that have not replied to this candidate, if witnesses can substitute for them.
    pub(in crate::raft) fn unheard_servers(&self) -> PeerSet {
        let Role::Candidate(campaign) = &self.role else { return PeerSet::EMPTY };
        if self.witnesses == PeerSet::EMPTY {
            return PeerSet::EMPTY;
        }
        self.quorums.peers().difference(self.witnesses).difference(campaign.answered)
    }

    /// Backdates the silence of servers that missed the election, so that they count as gone unless
    /// they answer the first heartbeat.
    pub(in crate::raft) fn backdate_silence_of(&mut self, unheard: PeerSet) {
        let timing = &self.options.timing;
        let first_answer = timing.heartbeat.max(self.latency.broadcast().times(2));
        let silent_since = self.now.since(timing.election_min.since(first_answer));
        let Role::Leader(leader) = &mut self.role else { return };
        for (peer, progress) in leader.progress.iter_mut().enumerate() {
            if unheard.contains(peer) {
                progress.heard_at = silent_since;
            }
        }
    }

    /// Marks servers as gone that have been silent, or have lagged without progress, for
    /// their timeout. Slow disks get longer to make progress.
    pub(super) fn mark_unavailable_servers(&mut self) {
        if self.witnesses == PeerSet::EMPTY {
            return;
        }
        let last = self.log.last().index;
        let for_write = self.write_time().since(self.options.timing.election_min);
        let Role::Leader(leader) = &self.role else { return };
        let gone = leader.followers_with(|progress| {
            // A server is silent while it stores a term: ours, or its own as our successor.
            let may_be_storing = progress.matched == Index::ZERO || leader.transfer.is_some();
            let heard_at =
                progress.heard_at.plus(if may_be_storing { for_write } else { Ticks(0) });
            let is_storing = progress.matched == last
                || self.is_recent(progress, progress.progressed_at.plus(for_write));
            !(is_storing && self.is_recent(progress, heard_at))
        });
        let servers = self.quorums.peers().difference(self.witnesses);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.unavailable = leader.unavailable.union(gone).intersection(servers);
        for progress in leader.progress.iter_mut().filter(|progress| progress.matched == last) {
            progress.progressed_at = self.now;
        }
        self.append_term_entry_with_witnesses();
    }

    /// A leader with a nearly full log delays its first entry until a quorum holds all earlier
    /// ones. A witness acknowledges nothing before that entry, so answering heartbeats is enough.
    fn append_term_entry_with_witnesses(&mut self) {
        let last = self.log.last().index;
        let Role::Leader(leader) = &self.role else { return };
        if !leader.lacks_term_entry() || self.durability.durable_last() < last {
            return;
        }
        let mut followers = self.answering_witnesses(leader);
        for (peer, progress) in leader.progress.iter().enumerate() {
            // Hearing it before this leadership does not count.
            if progress.probe == Probe::Ready {
                followers.remove(peer);
            }
            if progress.matched >= last {
                followers.insert(peer);
            }
        }
        if self.quorums.has_quorum(followers) {
            self.append_term_entry();
        }
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(in crate::raft) fn is_witness_at(&self, peer: usize) -> bool {
        self.links.get(peer).is_some_and(|link| link.sizes.is_witness())
    }

    /// Whether the peer has recently sent from inside this epoch.
    pub(in crate::raft) fn has_answered_lately(&self, peer: usize) -> bool {
        let Some(progress) = self.role.progress(peer) else { return false };
        let is_inside = self.links.get(peer).is_some_and(|link| link.knows_tag);
        is_inside && self.is_alive(progress)
    }

    /// Counts a server as available again once it is storing entries and lags by at most half a
    /// window. One that only replies would be marked as gone again on the next heartbeat.
    pub(super) fn readmit_server(&mut self, peer: usize) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(progress) = leader.progress.get(peer) else { return };
        if leader.unavailable.contains(peer)
            && self.is_recent(progress, progress.progressed_at)
            && self.keeps_up(peer, self.options.window_bytes / 2)
            && let Role::Leader(leader) = &mut self.role
        {
            leader.unavailable.remove(peer);
        }
    }

    /// The number of servers that would hold an entry committed now. `None` on a non-leader, or in
    /// a cluster without witnesses.
    #[must_use]
    #[inline(never)]
    pub fn copies(&self) -> Option<usize> {
        let Role::Leader(leader) = &self.role else { return None };
        let servers =
            self.quorums.new.peers.difference(self.witnesses).difference(leader.unavailable);
        let has_witness = self.witnesses != PeerSet::EMPTY;
        has_witness.then(|| servers.len() + usize::from(self.quorums.new.has_us))
    }

    /// Makes a leader refuse commands while fewer than `copies` servers would hold them. This has
    /// an effect only in a cluster with witnesses.
    ///
    /// A command in flight when a server fails still commits with fewer copies. A
    /// [`Node`](crate::Node) answers its client only once the copies exist; for your own proposals,
    /// check [`has_copies`](Self::has_copies).
    pub const fn need_copies(&mut self, copies: u8) {
        self.min_copies = copies;
    }

    /// Whether as many servers as [`need_copies`](Self::need_copies) requires are known to store
    /// this committed entry. If copies are being counted, only the leader knows.
    #[must_use]
    pub fn has_copies(&self, index: Index) -> bool {
        self.min_copies <= 1
            || self.witnesses == PeerSet::EMPTY
            || self.copies_of(index) >= usize::from(self.min_copies)
    }

    /// Whether this node may answer a retry from its sessions. Beside witnesses only a leader can
    /// count copies, and a learner does not even know whether the voters require any.
    pub(crate) fn may_repeat_result(&self) -> bool {
        matches!(self.role, Role::Leader(_))
            || self.witnesses == PeerSet::EMPTY
            || self.min_copies <= 1 && self.quorums.new.has_us
    }

    #[cold]
    fn copies_of(&self, index: Index) -> usize {
        let Role::Leader(leader) = &self.role else { return 0 };
        let servers = self.quorums.peers().difference(self.witnesses);
        let peers = leader.progress.iter().enumerate();
        let holders =
            peers.filter(|(peer, progress)| servers.contains(*peer) && progress.matched >= index);
        holders.count() + usize::from(self.durability.durable_last() >= index)
    }

    pub(crate) const fn wants_copies(&self) -> bool {
        self.min_copies > 1
    }

    /// Lifts the requirement, and returns it for [`need_copies`](Self::need_copies) to restore.
    pub(crate) const fn waive_copies(&mut self) -> u8 {
        core::mem::replace(&mut self.min_copies, 1)
    }

    pub(crate) fn has_enough_copies(&self) -> bool {
        let least = usize::from(self.min_copies);
        least <= 1 || self.copies().is_none_or(|copies| copies >= least)
    }

    /// The entry to show the witnesses: the last that we and all available servers hold. Zero while
    /// those servers are a majority by themselves, or lack an entry of our term.
    fn entry_for_witnesses(&self, leader: &Leader<N>) -> EntryId {
        let there = self.quorums.peers().difference(self.witnesses).difference(leader.unavailable);
        if self.quorums.has_quorum(there) {
            return EntryId::default();
        }
        // An isolated leader must not show an entry that only it holds, or the others could never
        // elect a leader.
        let answering =
            self.answering_witnesses(leader).intersection(self.heard_after_gone(leader));
        let answering = answering.union(there);
        if !self.quorums.has_quorum(answering) {
            return EntryId::default();
        }
        let servers = leader.progress.iter().enumerate().filter(|(peer, _)| there.contains(*peer));
        let held = servers.map(|(_, progress)| progress.matched);
        let index = held.fold(self.durability.durable_last(), Index::min);
        if index < leader.term_start {
            return EntryId::default();
        }
        EntryId { term: self.hard.term, index }
    }

    /// The witnesses that answer heartbeats. One whose radio sleeps counts between its bursts too,
    /// since it may never be awake together with a sleeping server.
    fn answering_witnesses(&self, leader: &Leader<N>) -> PeerSet {
        // Half an election timeout stricter, so that they fall silent before a server counts as gone.
        let margin = Ticks(self.options.timing.election_min.0 / 2);
        let is_answering =
            |it: &Progress| self.is_recent(it, it.heard_at.plus(Ticks(1)).since(margin));
        leader.followers_with(is_answering).intersection(self.witnesses)
    }

    /// The followers that were heard well after the gone servers fell silent, or all if one of those
    /// still answers. A leader that has turned deaf stops hearing everyone at once, and must not
    /// take that for a dead server beside a sleeping witness.
    fn heard_after_gone(&self, leader: &Leader<N>) -> PeerSet {
        let margin = Ticks(self.options.timing.election_min.0 / 2);
        let peers = leader.progress.iter().enumerate();
        let gone = peers.filter(|(peer, _)| leader.unavailable.contains(*peer));
        let silent_since = gone.fold(Ticks(0), |latest, (_, it)| latest.max(it.heard_at));
        let is_answering = silent_since.plus(margin) > self.now;
        leader.heard_since(if is_answering { Ticks(0) } else { silent_since.plus(margin) })
    }

    /// Writes a heartbeat or a newly shown entry to a witness.
    #[cold]
    pub(super) fn encode_to_witness(&mut self, peer: usize, buffer: &mut [u8]) -> Option<usize> {
        let Role::Leader(leader) = &self.role else { return None };
        let progress = leader.progress.get(peer)?;
        let shown = match self.witnesses.contains(peer) {
            true => self.entry_for_witnesses(leader),
            false => EntryId::default(),
        };
        let from = progress.next;
        let has_advanced = shown.index >= from;
        if !has_advanced && !progress.is_heartbeat_due {
            self.pending_sends.remove(peer);
            return None;
        }
        let term = self.hard.term;
        let nothing = Index::ZERO;
        let append =
            Append { term, prev: shown, commit: nothing, replicated_on_all: nothing, run: &[] };
        let link = self.links.get(peer)?;
        let route = self.route_as(link, self.is_append_tagged(link, progress));
        let written = self.seal_to(peer, route, &Message::Append(append), buffer);
        let number = self.links.get(peer)?.number;
        let sent = has_advanced.then_some(Sent { from, upto: shown.index, length: 0 });
        self.on_append_sent(peer, number, sent);
        self.pending_sends.remove(peer);
        written
    }
}
