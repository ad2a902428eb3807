//! Detection of a dead epoch: one that can never elect a leader again.
//!
//! In a cluster without storage, a restarted process is a new incarnation. Once too many members
//! have lost their data, the configuration has no majority left. Silence does not prove that,
//! because the network may be at fault. So after a failed election a node asks every other node for
//! its incarnation, in rounds that each have a nonce. An answer from one incarnation of an id
//! proves that all its other incarnations are gone. The epoch is dead when two rounds agree and no
//! node in it can reach a majority. A node with data then halts and keeps it; a node without data
//! starts over, blank.

use rand_core::Rng;

use crate::configuration::{Member, Part};
use crate::log::{Entry, EntryKind, Memory};
use crate::message::{HelloReply, Standing};
use crate::peer_set::PeerSet;
use crate::raft::epochs::introductions::Rounds;
use crate::raft::link::PendingReply;
use crate::raft::role::Role;
use crate::raft::{Raft, nonzero};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, Epoch, Incarnation, Index, MemberId, NodeId, Nonce};

/// The state of the rounds. The answers are stored in the links.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inquiry {
    rounds: Rounds,
    /// Whether two rounds have shown that no node can reach a majority.
    pub(crate) is_dead: bool,
    /// The witnesses that have seen a later entry than this one, which was our last.
    ahead: (PeerSet, EntryId),
}

impl Inquiry {
    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(self) -> [u64; 6] {
        let [a, b, c, d] = self.rounds.fingerprint_words();
        [a, b, c, d, self.ahead.0.bits().into(), self.is_dead.into()]
    }
}

/// A node's latest answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InquiryReply {
    /// Zero until it answers.
    pub(crate) incarnation: Incarnation,
    /// Zero if it is blank or has not answered.
    epoch: Epoch,
    /// Whether it cannot help to elect a leader: it is blank, in another epoch, or hopeless.
    cannot_elect: bool,
    /// Whether the answer belongs to the current round.
    is_current: bool,
}

impl InquiryReply {
    /// No answer yet.
    pub(crate) const NONE: Self = Self {
        incarnation: Incarnation(0),
        epoch: Epoch(0),
        cannot_elect: false,
        is_current: false,
    };

    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(self) -> [u64; 4] {
        let Self { incarnation, epoch, cannot_elect, is_current } = self;
        [incarnation.0, epoch.0, cannot_elect.into(), is_current.into()]
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Sends hellos after a failed election. A leader that receives one may add us, and the answers
    /// show whether the epoch can still elect a leader.
    pub(in crate::raft) fn send_inquiry(&mut self) {
        if self.is_removed() || self.options.is_joining && self.listing().is_none() {
            return;
        }
        let is_complete = self.is_round_complete();
        if is_complete || !self.inquiry.rounds.retry() {
            self.inquiry.rounds.begin(Nonce(nonzero(&mut self.random)), is_complete);
            self.links.iter_mut().for_each(|link| link.inquiry_reply.is_current = false);
        }
        let nonce = self.inquiry.rounds.nonce;
        for peer in 0..self.links.len() {
            let is_asked = self.links.get(peer).is_some_and(|link| !link.inquiry_reply.is_current);
            if is_asked && self.is_first_of_id(peer) {
                self.queue_reply(peer, PendingReply::HelloRequest { to: Incarnation(0), nonce });
            }
        }
    }

    fn is_round_complete(&self) -> bool {
        let mut links = self.links.iter().enumerate();
        links.all(|(peer, link)| link.inquiry_reply.is_current || !self.needs_answer_of(peer))
    }

    /// Whether a round needs this link's answer. Without storage, a learner that has joined never
    /// gets a vote. It may be down, or blank and deaf to nodes that it does not know. A node whose
    /// removal is committed has probably exited, but keeps its link if we led at the time.
    fn needs_answer_of(&self, peer: usize) -> bool {
        let id = self.id_of(peer);
        let is_learner = |listed: &Member| listed.member.id == id && listed.part == Part::Learner;
        let members = &self.configuration.members;
        let is_removed = || {
            !members.is_empty()
                && members.iter().all(|listed| listed.member.id != id)
                && !self.may_be_leaving(id)
        };
        let never_votes = !self.hard.incarnation.is_stored() && members.iter().any(is_learner);
        let is_ignored = !self.others.contains(&id) && (never_votes || is_removed());
        self.is_first_of_id(peer) && !is_ignored
    }

    /// Whether the latest configuration is not known to be committed, and the one before it, which
    /// always is, names this id.
    #[inline(never)]
    fn may_be_leaving(&self, id: NodeId) -> bool {
        let index = self.configuration.index;
        index > self.commit && {
            let before = self.configuration_at(index.previous());
            before.members.is_empty() || before.members.iter().any(|listed| listed.member.id == id)
        }
    }

    /// If an id has two links, the first one stores the node's answer.
    fn is_first_of_id(&self, peer: usize) -> bool {
        let mut before = self.links.iter().take(peer);
        self.links.get(peer).is_some_and(|link| before.all(|other| other.id != link.id))
    }

    /// Discards the answers, after a change of epoch or members, or on becoming leader.
    #[inline(never)]
    pub(in crate::raft) fn reset_inquiry(&mut self) {
        self.inquiry = Inquiry::default();
        self.links.iter_mut().for_each(|link| link.inquiry_reply = InquiryReply::NONE);
    }

    /// Handles an answer, and returns whether it belongs to the current round.
    pub(in crate::raft) fn on_inquiry_reply(&mut self, from: MemberId, reply: &HelloReply) -> bool {
        let rounds = &mut self.inquiry.rounds;
        if !rounds.accepts(reply.nonce) {
            return false;
        }
        let ours = self.hard.epoch;
        let (epoch, cannot_elect) = match reply.standing {
            Standing::Blank | Standing::FirstStart => (Epoch(0), true),
            // A witness does not know the members, so it cannot judge whom a server in its epoch is
            // waiting for. Another witness never leads.
            Standing::In { epoch, hopeless, leader: _ } => {
                (epoch, epoch != ours || hopeless && (!self.is_witness || reply.sizes.is_witness()))
            }
            // A learner that has joined has other ids. Without storage it never gets a vote.
            Standing::OtherIds => {
                let is_learner =
                    |listed: &Member| listed.member.id == from.id && listed.part == Part::Learner;
                let is_stored = self.hard.incarnation.is_stored();
                (ours, !is_stored && self.configuration.members.iter().any(is_learner))
            }
        };
        let Some(link) = self.links.iter_mut().find(|link| link.id == from.id) else { return true };
        let seen =
            InquiryReply { incarnation: from.incarnation, epoch, cannot_elect, is_current: true };
        rounds.has_changed |= InquiryReply { is_current: true, ..link.inquiry_reply } != seen;
        link.inquiry_reply = seen;
        self.evaluate_inquiry();
        true
    }

    /// Decides whether the last two rounds prove that the epoch is dead.
    fn evaluate_inquiry(&mut self) {
        let nobody_can_elect = || {
            let mut links = self.links.iter().enumerate();
            links.all(|(peer, link)| link.inquiry_reply.cannot_elect || !self.needs_answer_of(peer))
        };
        let is_dead = self.inquiry.rounds.is_steady()
            && !self.links.is_empty()
            && self.is_round_complete()
            && nobody_can_elect()
            && self.is_hopeless();
        if is_dead && !self.inquiry.is_dead {
            count(&mut self.counters.epochs_lost);
        }
        if self.is_round_complete() {
            self.inquiry.is_dead = is_dead;
        }
    }

    /// Records the entry that a witness of this epoch has seen. See
    /// [`Node::report_witness`](crate::Node::report_witness).
    pub(crate) fn report_witness(&mut self, witness: MemberId, seen: EntryId) {
        let last = self.log.last();
        let mut ahead = self.witnesses_ahead();
        let peer = self.peer_of(witness);
        if let Some(peer) = peer.filter(|peer| seen > last && self.is_witness_at(*peer)) {
            ahead.insert(peer);
            self.inquiry.ahead = (ahead, last);
        }
    }

    /// The witnesses that will never vote for our current log, and have no entries to lend.
    pub(super) fn witnesses_ahead(&self) -> PeerSet {
        let (ahead, of) = self.inquiry.ahead;
        if of == self.log.last() { ahead } else { PeerSet::EMPTY }
    }

    /// Whether this incarnation is known to be gone: another one has answered for its id, or it has
    /// answered from another epoch. For our own id, we are the live one.
    fn is_superseded(&self, member: MemberId) -> bool {
        if member.id == self.options.id {
            return member != self.member();
        }
        let seen =
            self.links.iter().find(|link| link.id == member.id).map(|link| link.inquiry_reply);
        seen.filter(|seen| seen.incarnation.0 != 0).is_some_and(|seen| {
            let is_elsewhere = seen.epoch != Epoch(0) && seen.epoch != self.hard.epoch;
            seen.incarnation != member.incarnation || is_elsewhere
        })
    }

    /// Whether the node knows of no majority that could elect a leader.
    ///
    /// That is the case if its log has no configuration, if the latest one does not list this node,
    /// or if too many voters in either half have lost their data or are witnesses ahead of it. The
    /// node may just be behind, so it still follows, votes and acknowledges.
    #[must_use]
    pub(crate) fn is_hopeless(&self) -> bool {
        !matches!(self.role, Role::Blank(_))
            && (self.listing().is_none() || self.has_lost_majority())
    }

    pub(in crate::raft) fn has_lost_majority(&self) -> bool {
        // For each half: its voters, and those that may still vote for us.
        let mut halves = [(0_usize, 0_usize); 2];
        for Member { member, part, .. } in &self.configuration.members {
            let is_ahead =
                self.peer_of(*member).is_some_and(|peer| self.witnesses_ahead().contains(peer));
            let is_there = !is_ahead && !self.is_superseded(*member);
            for ((all, there), votes) in
                halves.iter_mut().zip([part.is_in_new_half(), part.is_in_old_half()])
            {
                *all += usize::from(votes);
                *there += usize::from(votes && is_there);
            }
        }
        halves.iter().any(|&(all, there)| all > 0 && there <= all / 2)
    }

    /// Whether this node holds data that a client may have seen: a command, or state built from
    /// compacted entries.
    pub(crate) fn holds_data(&self) -> bool {
        let mut index = self.log.base().index;
        let last = self.log.last().index;
        if self.is_witness {
            return false;
        }
        if index > Index::ZERO || self.snapshot.is_some() || self.saving.is_some() {
            return true;
        }
        while index < last {
            index = index.next();
            let is_data =
                |it: Entry<'_>| it.kind == EntryKind::Command && !it.begins_wide_sessions();
            if self.log.entry(index).is_none_or(is_data) {
                return true;
            }
        }
        false
    }

    /// Leaves a dead epoch and returns it, provided that this node holds no data that a client may
    /// have seen.
    ///
    /// The node becomes blank, with a new incarnation. A node that holds data stays as it is until
    /// its operator intervenes or a leader appears after all.
    ///
    /// With durable storage (`is_stored`), the log must also be empty.
    #[inline]
    pub fn leave_dead_epoch(&mut self, is_stored: bool) -> Option<Epoch> {
        if self.inquiry.is_dead { self.leave_if_empty(is_stored) } else { None }
    }

    #[cold]
    fn leave_if_empty(&mut self, is_stored: bool) -> Option<Epoch> {
        let is_over = self.leader().is_none();
        let is_written = is_stored && self.log.last().index > Index::ZERO;
        if !is_over || is_written || self.is_poisoned() || self.holds_data() {
            return None;
        }
        // Nodes that were started without their storage may still come back with it.
        if self.forgetful().next().is_some() {
            return None;
        }
        let epoch = self.hard.epoch;
        let is_stored = self.hard.incarnation.is_stored();
        let incarnation = Incarnation(nonzero(&mut self.random)).of_kind(is_stored);
        self.become_blank(incarnation.marked_like(self.hard.incarnation));
        Some(epoch)
    }
}
