//! The lemma behind leases (invariant 21): while a leader would answer a read from its lease, a quorum of its
//! voters helps to elect no other node, whatever their options are and however often they restart.

use coracle::internal::message::Message;
use coracle::internal::wire::decode;
use coracle::{Checksum, MemberId, RoleName};

use super::Run;
use super::step::halves;
use crate::invariants::{Verdict, ensure};
use crate::network::Address;

impl Run {
    /// Records whether a node must refuse a pre-vote. It decides on receipt, but answers later.
    pub(super) fn note_loyalty(&mut self, node: usize, from: Address, datagram: &[u8]) {
        let (Some(_), Address::Node(from)) = (self.plan.lease, from) else { return };
        if let Ok((_, Message::PreVote(_))) = decode(datagram, &Checksum) {
            let is_needed = (0..self.hosts.len()).any(|leader| self.lease_needs(leader, node));
            self.hosts[node].must_refuse[from] = is_needed;
        }
    }

    /// Checks a pre-vote reply. Votes are not checked, since they may legitimately follow a
    /// transfer.
    pub(super) fn check_loyalty(&self, node: usize, to: Address, message: &Message<'_>) -> Verdict {
        let (Address::Node(to), Message::PreVoteReply(reply)) = (to, message) else {
            return Ok(());
        };
        ensure(21, !(reply.granted && self.hosts[node].must_refuse[to]), || {
            format!("n{node} would vote for n{to} while a lease depends on it")
        })
    }

    /// Whether a leader holds a lease, and would lack a quorum without this voter and those that
    /// campaign.
    fn lease_needs(&self, leader: usize, voter: usize) -> bool {
        let host = &self.hosts[leader];
        let raft = host.peer.as_ref().map(|peer| peer.raft());
        let Some(raft) = raft.filter(|raft| raft.role() == RoleName::Leader) else { return false };
        let may_be_loyal = |member: &&MemberId| {
            let place = self.place_of(member.id);
            let peer = place.and_then(|place| self.hosts[place].peer.as_ref());
            let Some(peer) = peer.filter(|peer| peer.raft().member() == **member) else {
                return true;
            };
            place != Some(voter) && peer.raft().role() != RoleName::PreCandidate
        };
        let holds =
            |half: &Vec<MemberId>| 2 * half.iter().filter(may_be_loyal).count() > half.len();
        if halves(raft.configuration()).iter().all(holds) {
            return false;
        }
        // Ask a clone, so that the run does not change.
        let mut copy = raft.clone();
        copy.tick(host.clock.clone().elapsed(self.queue.now()));
        let before = copy.counters().lease_reads;
        let is_taken = copy.read().is_ok();
        is_taken && copy.counters().lease_reads > before
    }
}
