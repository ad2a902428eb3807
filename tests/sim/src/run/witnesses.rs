//! Runs with voters that keep no log: what their leaders may show them, and which disks the others can spare.

use coracle::internal::RaftInternals;
use coracle::internal::message::Message;
use coracle::internal::wire::decode;
use coracle::{Checksum, EntryId, MemberId, Part};

use super::Run;
use crate::excuses;
use crate::invariants::{Verdict, ensure};
use crate::network::Address;

impl Run {
    /// Checks that an entry shown to a witness is durable on the leader and on every server that
    /// the leader considers present. Whichever of them fails, another can then get the witness's
    /// vote.
    pub(super) fn shows_what_all_hold(
        &self,
        node: usize,
        to: Option<MemberId>,
        shown: EntryId,
    ) -> Verdict {
        // A member absent from a first start is assumed to be a server, and has no incarnation.
        let is_witness = |to: MemberId| {
            let place = self.place_of(to.id).filter(|_| to.has_incarnation());
            place.is_some_and(|place| self.plan.is_witness(place))
        };
        if !to.is_some_and(is_witness) || shown == EntryId::default() {
            return Ok(());
        }
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let raft = peer.raft();
        let epoch = raft.hard_state().epoch;
        ensure(5, shown.term == raft.term(), || {
            format!("n{node} shows {shown:?} to a witness, in term {}", raft.term())
        })?;
        let entry = self.chronicle.entry(epoch, shown);
        let holds = |member: MemberId| {
            let disk = self.place_of(member.id).map(|place| self.disks[place].0.borrow());
            let Some((disk, entry)) = disk.zip(entry) else { return false };
            // A server in a later term may have truncated it for its new leader.
            let term = disk.durable().hard.unwrap_or_default().term;
            disk.has_held(member, epoch, entry) || term > shown.term
        };
        ensure(5, holds(raft.member()), || {
            format!("n{node} shows {shown:?} to a witness, and has not stored it")
        })?;
        let members = &raft.configuration().members;
        let servers = members.iter().filter(|it| it.part.is_in_new_half() && !it.is_witness());
        let holders = servers.filter(|it| holds(it.member)).count();
        let there = raft.copies().unwrap_or_default();
        ensure(5, holders >= there, || {
            format!("n{node} shows {shown:?}, which {holders} servers have, and {there} are there")
        })
    }

    /// Whether a leader counts on this witness.
    pub(super) fn is_counted_on(&self, witness: MemberId) -> bool {
        let leader = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref());
        leader.is_some_and(|leader| {
            let named = leader.raft().configuration().find(witness);
            named.is_some_and(|it| it.part == Part::Voter) && !leader.raft().is_changing()
        })
    }

    /// Whether witnesses allow this disk to be lost: another electable server has stored everything
    /// that this node holds and that any witness has seen. Without witnesses, every majority
    /// ensures that.
    pub(super) fn is_spared(&self, node: usize) -> bool {
        if self.plan.witnesses.is_empty() || self.plan.is_witness(node) {
            return true;
        }
        let last = |place: usize| {
            let stored = self.disks[place].0.borrow().durable().last();
            let running = self.hosts[place].peer.as_ref().map(|peer| peer.raft().last());
            running.map_or(stored, |running| running.max(stored))
        };
        let witnesses = self.plan.witnesses.iter().map(|witness| last(*witness));
        let newest = witnesses.chain([last(node)]).max().unwrap_or_default();
        let has_copy = (0..self.hosts.len()).any(|other| {
            let is_server = other != node && !self.plan.is_witness(other);
            let votes = self.hosts[other].peer.as_ref().is_some_and(|peer| {
                let named = peer.raft().configuration().find(peer.raft().member());
                named.is_some_and(|named| named.part == Part::Voter)
            });
            is_server && votes && self.disks[other].0.borrow().durable().last() >= newest
        });
        !excuses::WITNESSED_COPY.covers(!has_copy)
    }

    /// Whether another server has stored everything that witnesses were sent, and so can get their
    /// votes. If none has, the cluster must wait for this node.
    pub(super) fn can_be_followed(&self, node: usize) -> bool {
        let last = |place: usize| self.disks[place].0.borrow().durable().last();
        let seen = self.plan.witnesses.iter().map(|witness| last(*witness).max(self.shown)).max();
        let mut others =
            (0..self.hosts.len()).filter(|other| *other != node && !self.plan.is_witness(*other));
        let is_only_copy = seen.is_some_and(|seen| others.all(|other| last(other) < seen));
        !excuses::WITNESSED_COPY.covers(is_only_copy)
    }

    /// Records the entry that a datagram shows to a witness, which may get it much later.
    pub(super) fn note_shown(&mut self, to: Address, datagram: &[u8]) {
        if matches!(to, Address::Node(node) if self.plan.is_witness(node))
            && let Ok((_, Message::Append(append))) = decode(datagram, &Checksum)
        {
            self.shown = self.shown.max(append.prev);
        }
    }

    /// A node's incarnations, from its current and lost disks and from the running process.
    pub(super) fn lives_of(&self, node: usize) -> impl Iterator<Item = MemberId> {
        let running = self.hosts[node].peer.as_ref().map(|peer| peer.raft().member());
        let id = self.plan.ids[node];
        let stored = self.disks[node].0.borrow().incarnations();
        let stored = stored.into_iter().map(move |incarnation| MemberId { id, incarnation });
        running.into_iter().chain(stored)
    }

    pub(super) fn count_witnesses(&mut self) {
        if self.plan.witnesses.is_empty() {
            return;
        }
        self.counts.add("witnesses: runs", 1);
        self.counts
            .add("witnesses: runs with one failure at a time", u64::from(self.plan.fails_singly));
        let seen = |place: &usize| self.disks[*place].0.borrow().durable().last().index.0 > 0;
        let shown = self.plan.witnesses.iter().filter(|place| seen(place)).count();
        self.counts.add("witnesses: that were shown something", shown as u64);
        if self.plan.has_boards {
            self.counts.add("witnesses: runs with small ones", 1);
            self.counts.add("witnesses: small ones that were shown something", shown as u64);
        }
    }
}
