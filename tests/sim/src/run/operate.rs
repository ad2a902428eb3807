//! An operator who keeps changing the membership, and sometimes the leader. It checks that the
//! remaining members would have a quorum. Its requests may still be refused, interrupted by a
//! crash, or undone by a new leader.

use coracle::internal::RaftInternals;
use coracle::{
    Address as MemberAddress, Change, ChangeError, Epoch, Incarnation, Index, MemberId, NodeId,
    Part,
};

use super::step::halves;
use super::{Event, Run};
use crate::excuses;
use crate::invariants::{Verdict, ensure};
use crate::queue::Micros;

impl Run {
    /// Makes one operator request and schedules the next.
    pub(super) fn on_operate(&mut self) -> Verdict {
        if self.calm.is_some() || !self.may_begin {
            return Ok(());
        }
        self.operate()?;
        let pause = Micros(1 + self.chance.below(self.plan.election().times(4).0));
        self.queue.put_in(pause, Event::Operate);
        Ok(())
    }

    /// Sends the leader one operator request.
    pub(super) fn operate(&mut self) -> Verdict {
        let Some(leader) = self.leader().filter(|_| self.calm.is_none()) else { return Ok(()) };
        if self.chance.permille(250) {
            self.transfer(leader);
        } else {
            self.try_batch(leader)?;
            self.change(leader)?;
        }
        self.observe(leader)?;
        self.wake(leader, self.queue.now());
        Ok(())
    }

    /// Invariant 10 for a batch of changes, mostly to the same ids: the old half always equals the
    /// current voters. Only `Raft` accepts batches, and `Node` gives no mutable access to it, so
    /// this uses a clone.
    fn try_batch(&mut self, leader: usize) -> Verdict {
        let Some(peer) = &self.hosts[leader].peer else { return Ok(()) };
        let (mut raft, chance) = (peer.raft().clone(), &mut self.lookout.chance);
        let ids = [chance.pick(&self.plan.ids), chance.pick(&self.plan.ids)];
        let mut changes = Vec::new();
        for _ in 0..chance.between(2, 4) {
            let id = chance.pick(&ids);
            let member = MemberId { id, incarnation: Incarnation(chance.between(1, 2)) };
            let (sizes, address, is_voter) = (raft.sizes(), MemberAddress::EMPTY, chance.coin());
            let add = Change::Add { member, sizes, address, is_voter };
            let others = [Change::Remove(id), Change::Promote(id), Change::Demote(id)];
            changes.push(if chance.permille(400) { add } else { chance.pick(&others) });
        }
        let present = halves(raft.configuration()).swap_remove(0);
        if let Err(why) = raft.change(&changes) {
            return ensure(10, why != ChangeError::Failed, || {
                format!("one call stops the leader: {changes:?}")
            });
        }
        self.counts.add("changes: batches tried on a copy", 1);
        let old = halves(raft.configuration()).pop().unwrap_or_default();
        ensure(10, old == present, || {
            let (old, present) = (old.len(), present.len());
            format!("one call leaves {old} in the old half of {present} voters: {changes:?}")
        })
    }

    fn transfer(&mut self, leader: usize) {
        let to = self.plan.ids[self.chance.place(self.plan.ids.len())];
        let to = if self.chance.coin() { Some(to) } else { None };
        let Some(peer) = &mut self.hosts[leader].peer else { return };
        let transferred = peer.transfer(to);
        self.note(|| format!("n{leader} shall hand over to {to:?}: {transferred:?}"));
        let name = if transferred.is_ok() { "transfers begun" } else { "transfers refused" };
        self.counts.add(name, 1);
    }

    fn change(&mut self, leader: usize) -> Verdict {
        let Some(change) = self.draw_change(leader) else { return Ok(()) };
        let Some(peer) = &mut self.hosts[leader].peer else { return Ok(()) };
        let was_changing = peer.raft().is_changing();
        let changed = peer.change(change);
        self.note(|| format!("n{leader} shall {change:?}: {changed:?}"));
        ensure(10, changed.is_err() || !was_changing, || {
            format!("n{leader} begins {change:?} while another change is under way")
        })?;
        let name = match (changed.is_ok(), change) {
            (false, _) => "changes refused",
            (true, Change::Add { is_voter: true, .. }) => "changes: voters added",
            (true, Change::Add { is_voter: false, .. }) => "changes: learners added",
            (true, Change::Remove(_)) => "changes: members removed",
            (true, Change::Promote(_)) => "changes: learners promoted",
            (true, Change::Demote(_)) => "changes: voters demoted",
        };
        self.counts.add(name, 1);
        Ok(())
    }

    /// Draws a change that leaves a majority of the new half alive.
    fn draw_change(&mut self, leader: usize) -> Option<Change> {
        let peer = self.hosts[leader].peer.as_ref()?;
        let members = peer.raft().configuration().members.clone();
        let epoch = peer.raft().hard_state().epoch;
        let node = self.chance.place(self.hosts.len());
        let id = self.plan.ids[node];
        if self.is_outdated(node) {
            return None;
        }
        let named: Vec<_> = members.iter().filter(|member| member.member.id == id).collect();
        let peer = self.hosts[node].peer.as_ref();
        let life = peer.map(|peer| (peer.raft().member(), peer.raft().sizes()));
        let is_voter = self.chance.permille(700);
        let add = |(member, sizes)| {
            let address = MemberAddress::new(&id.0.to_le_bytes()).unwrap_or_default();
            Change::Add { member, sizes, address, is_voter }
        };
        if named.is_empty() {
            return life.map(add);
        }
        if let Some((life, sizes)) = life
            && named.iter().all(|member| member.member != life)
            && named.iter().any(|member| member.part == Part::Voter)
        {
            // Its disk was lost, so its new incarnation replaces it.
            let address = MemberAddress::EMPTY;
            return Some(Change::Add { member: life, sizes, address, is_voter: true });
        }
        let is_learner = named.iter().all(|member| member.part == Part::Learner);
        // A member that lost its disk would become a voter that never votes.
        let is_there = named.iter().all(|member| self.is_alive(member.member, epoch));
        let rest: Vec<MemberId> = members
            .iter()
            .filter(|member| member.part == Part::Voter && member.member.id != id)
            .map(|member| member.member)
            .collect();
        match self.chance.below(3) {
            0 if is_learner && is_there => Some(Change::Promote(id)),
            _ if !is_learner && !self.has_quorum(&rest, epoch, None) => None,
            1 => Some(Change::Demote(id)),
            _ => Some(Change::Remove(id)),
        }
    }

    /// Whether a majority of these voters is alive or will restart, not counting `without`.
    fn has_quorum(&self, voters: &[MemberId], epoch: Epoch, without: Option<usize>) -> bool {
        let without = without.map(|node| self.plan.ids[node]);
        let lives =
            |member: &&MemberId| Some(member.id) != without && self.is_alive(**member, epoch);
        2 * voters.iter().filter(lives).count() > voters.len()
    }

    /// Whether an incarnation still has its disk, took part in the first start, and joined no
    /// other.
    pub(super) fn is_alive(&self, member: MemberId, epoch: Epoch) -> bool {
        let Some(node) = self.place_of(member.id) else { return false };
        if !member.has_incarnation() {
            return false;
        }
        let hard = match &self.hosts[node].peer {
            Some(peer) => peer.raft().hard_state(),
            None => self.disks[node].0.borrow().durable().hard.unwrap_or_default(),
        };
        hard.incarnation == member.incarnation && [epoch, Epoch(0)].contains(&hard.epoch)
    }

    /// Whether a disk may be lost: every configuration that any node knows keeps a majority.
    ///
    /// The founders must also not all be blank at once, or they would form a new cluster.
    pub(super) fn may_lose(&self, node: usize) -> bool {
        let holds = |place: usize| {
            let disk = self.disks[place].0.borrow();
            let has_log = !self.plan.is_witness(place) && disk.durable().last().index > Index::ZERO;
            let is_sure = has_log || self.hosts.len() == self.plan.founders;
            place != node && is_sure && disk.durable().hard.is_some_and(|hard| hard.epoch.0 != 0)
        };
        let is_founder = node < self.plan.founders;
        if excuses::LAST_FOUNDER.covers(is_founder && !(0..self.plan.founders).any(holds)) {
            return false;
        }
        let mut peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let is_unknown = peers.all(|peer| peer.raft().configuration().members.is_empty());
        let holders = (0..self.plan.founders).filter(|place| holds(*place)).count();
        let is_rare = 2 * holders <= self.plan.founders;
        if excuses::FIRST_CONFIGURATION.covers(is_founder && is_unknown && is_rare) {
            return false;
        }
        self.hosts.iter().all(|host| {
            let Some(peer) = &host.peer else { return !excuses::LOST_MAJORITY.covers(true) };
            let epoch = peer.raft().hard_state().epoch;
            let configuration = peer.raft().configuration();
            let id = self.plan.ids[node];
            let is_recruit = |it: &coracle::Member| it.member.id == id && it.part == Part::Recruit;
            let needs_it =
                |half: &Vec<_>| !half.is_empty() && !self.has_quorum(half, epoch, Some(node));
            !excuses::LOST_MAJORITY.covers(halves(configuration).iter().any(needs_it))
                && !excuses::RECRUIT_DISK.covers(configuration.members.iter().any(is_recruit))
        })
    }

    /// Counts configurations that a node rolled back by truncating its log.
    pub(super) fn follow_configuration(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        let Some(peer) = &host.peer else { return };
        let configuration = peer.raft().configuration();
        let before = host.configuration;
        if configuration.index == before.0 {
            return;
        }
        host.configuration = (configuration.index, configuration.is_joint());
        // A node that leaves its epoch has none.
        if configuration.index < before.0 && configuration.index > Index::ZERO {
            self.counts.add("configurations taken back", 1);
            self.counts.add("configurations taken back, joint ones", u64::from(before.1));
        }
        self.note(|| {
            let peer = self.hosts[node].peer.as_ref();
            format!("n{node} adopts {:?}", peer.map(|it| it.raft().configuration()))
        });
    }

    /// Invariant 10: at most one of a leader's configurations is uncommitted, and its majorities
    /// overlap those of the previous one.
    pub(super) fn check_configurations(&self, node: usize) -> Verdict {
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let raft = peer.raft();
        let latest = raft.configuration();
        if latest.index <= raft.commit() || raft.role() != coracle::RoleName::Leader {
            return Ok(());
        }
        // A new leader may inherit configurations that it does not yet know to be committed.
        if raft.term_at(latest.index) != Some(raft.term()) {
            return Ok(());
        }
        let mut index = raft.commit().next();
        while index < latest.index {
            let kind = raft.entry(index).map(|entry| entry.kind);
            ensure(10, kind != Some(coracle::EntryKind::Configuration), || {
                format!("n{node} has two configurations that are not committed")
            })?;
            index = index.next();
        }
        if raft.applied() < raft.commit() || raft.applied().0 == 0 {
            return Ok(());
        }
        let before = halves(&raft.applied_configuration());
        let (Some(old), Some(new)) = (before.first(), halves(latest).pop()) else { return Ok(()) };
        ensure(10, *old == new, || {
            let ids =
                |half: &[MemberId]| half.iter().map(|member| member.id).collect::<Vec<NodeId>>();
            format!("n{node} goes from {:?} to {:?} at once", ids(old), ids(&new))
        })
    }
}
