//! Liveness in the calm: commands commit although a leader's disk hangs, and a recruit is promoted
//! under steady load.

use coracle::{Address, Change, Index, Member, MemberId, Part};

use super::{Event, Run};
use crate::excuses;
use crate::history::Wish;
use crate::invariants::{Verdict, ensure};
use crate::queue::Micros;

impl Run {
    /// Hangs or fills the leader's disk until the run ends.
    pub(super) fn hang_in_calm(&mut self) {
        if !self.plan.hangs_in_calm && !self.plan.is_full_in_calm {
            return;
        }
        let has_formed = self.committed() > Index::ZERO;
        let leader = self.leader().unwrap_or(0);
        if excuses::NEEDED_DISK.covers(!has_formed || !self.are_members_there())
            || !self.can_be_followed(leader)
        {
            return;
        }
        if self.plan.hangs_in_calm {
            self.note(|| format!("the disk of n{leader} hangs for good"));
            self.counts.add("disks that hang in the calm", 1);
            self.hung = Some(leader);
            self.hang(leader, Micros(u64::MAX));
        }
        if self.plan.is_full_in_calm {
            self.note(|| format!("the disk of n{leader} is full for good"));
            self.counts.add("disks that are full in the calm", 1);
            self.hung = Some(leader);
            self.fill(leader, true);
        }
    }

    /// Whether every member's listed incarnation still exists. A node that ran from a wrong
    /// directory may have been replaced by the incarnation that it had there.
    pub(super) fn are_members_there(&self) -> bool {
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        // After a restart, a node may know of no commit.
        let newest = peers.max_by_key(|peer| (peer.raft().commit(), peer.raft().last()));
        let Some(newest) = newest else { return true };
        let hard = |disk: &crate::disk::Shared| disk.0.borrow().durable().hard;
        // Nodes with the same random numbers have the same incarnations.
        let life = |(id, disk)| Some(MemberId { id, incarnation: hard(disk)?.incarnation });
        let lives: Vec<_> =
            self.plan.ids.iter().copied().zip(&self.disks).filter_map(life).collect();
        let members = &newest.raft().configuration().members;
        members.iter().all(|it| lives.contains(&it.member))
    }

    /// Marks a node's disk as full or not.
    pub(super) fn fill(&mut self, node: usize, is_full: bool) {
        self.counts.add("disks that are full", u64::from(is_full));
        self.disks[node].0.borrow_mut().habits.is_full = is_full;
    }

    /// Hangs a node's disk until `until`.
    pub(super) fn hang(&mut self, node: usize, until: Micros) {
        self.hosts[node].hangs_until = until;
        self.disks[node].0.borrow_mut().habits.hangs = until > self.queue.now();
    }

    /// Keeps sending commands to the leader, and adds a node meanwhile.
    pub(super) fn on_load(&mut self) -> Verdict {
        if !self.is_loaded {
            return Ok(());
        }
        // Keep some commands in flight to the followers at all times.
        let pause = self.plan.calm.latency.min(Micros(self.plan.election().0 / 20));
        let pause = pause.max(Micros(self.plan.pace().0 / 200));
        // The log must hold the commands that arrive during a snapshot transfer, or a recruit never
        // catches up. With the backlog of a large snapshot, a reordering link accepts about one
        // append per round trip.
        let is_far =
            self.plan.has_load && (self.plan.slowness.longest > Micros(0) || self.plan.ballast > 0);
        let is_far = excuses::LIGHTER_LOAD.covers(is_far);
        let round_trip = self.network.conditions.round_trip().plus(self.plan.naps.round_trip());
        let pause = if is_far { pause.max(round_trip) } else { pause };
        // With a quota of one, any snapshot takes a heartbeat. Long commands leave little of the log.
        let own = self.leader().and_then(|it| self.plan.own_of(it, self.hosts[it].life));
        let heartbeat = Micros(self.plan.timing.heartbeat.0 * self.plan.tick.0);
        let is_small = self.plan.logs.iter().any(|log| pause.times(log.slots as u64) < heartbeat);
        let is_throttled = self.plan.has_load
            && (self.plan.long_bytes > 0 || is_small)
            && own.is_some_and(|own| own.snapshot_chunks == 1);
        let is_throttled = excuses::LIGHTER_LOAD.covers(is_throttled);
        let pause = if is_throttled { pause.max(Micros(heartbeat.0 / 2)) } else { pause };
        self.queue.put_in(pause.plus(Micros(1)), Event::Load);
        let Some(leader) = self.leader() else { return Ok(()) };
        if self.plan.has_load && self.recruited.is_none() {
            self.recruit(leader);
        }
        self.plan.clients.operations += 1;
        let key = self.chance.below(self.plan.clients.keys) as u8;
        self.ask(leader, key, Wish::Change(crate::machine::Change::Increment))
    }

    fn recruit(&mut self, leader: usize) {
        let Some(peer) = &self.hosts[leader].peer else { return };
        let members = peer.raft().configuration().members.clone();
        let is_out = |node: &usize| members.iter().all(|it| it.member.id != self.plan.ids[*node]);
        let Some(node) = (0..self.hosts.len()).find(is_out) else { return };
        let Some(life) = self.hosts[node].peer.as_ref() else { return };
        let (member, sizes) = (life.raft().member(), life.raft().sizes());
        let change = Change::Add { member, sizes, address: Address::EMPTY, is_voter: true };
        let Some(peer) = &mut self.hosts[leader].peer else { return };
        if peer.change(change).is_ok() {
            self.recruited = Some(self.queue.now());
            self.counts.add("recruits under load", 1);
        }
    }

    /// Checks that the leader commits under load, and that no recruit has waited too long.
    pub(super) fn load_is_borne(&mut self) -> Verdict {
        self.note_states();
        let committed = self.committed();
        ensure(12, self.hung.is_none() || committed > self.committed_before, || {
            format!("nothing was committed behind {committed}, though most disks are well")
        })?;
        ensure(12, self.overdue_lag().is_none() || self.may_outrun_snapshots(), || {
            "a recruit gets no vote under steady load".to_owned()
        })
    }

    /// How many entries the recruits lack, if any has waited too long for its vote.
    pub(super) fn overdue_lag(&self) -> Option<u64> {
        let waited = self.queue.now().since(self.recruited?);
        let is_slow = excuses::SLOW_LINKS.covers(self.plan.slowness.longest > Micros(0));
        if waited <= self.plan.pace().times(if is_slow { 15 } else { 5 }) {
            return None;
        }
        let leader = self.hosts[self.leader()?].peer.as_ref()?.raft();
        let members = &leader.configuration().members;
        // A node that is bound to another first start never follows.
        let waiting = members.iter().filter(|it| {
            it.part == Part::Recruit
                && may_vote(it, members)
                && self.is_alive(it.member, leader.hard_state().epoch)
        });
        let lag = |recruit: &Member| {
            let mut all = self.hosts.iter().filter_map(|host| Some(host.peer.as_ref()?.raft()));
            let stored = all.find(|it| it.member() == recruit.member).map(|it| it.last().index);
            leader.last().index.0.saturating_sub(stored.unwrap_or_default().0)
        };
        waiting.map(lag).reduce(u64::saturating_add)
    }

    /// Commands wait for a transfer only for a bounded time, which a saturated link can exceed, or a
    /// client whose commands are larger than the log.
    pub(super) fn may_outrun_snapshots(&self) -> bool {
        let leader = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref());
        let before = self.calm.map_or(0, |calm| calm.chunks_squeezed);
        let is_saturated = self.network.counts.chunks_squeezed > before;
        let has_waited = leader.is_some_and(|it| it.raft().counters().transfers_awaited > 0);
        let is_flooded = self.plan.logs.iter().any(|log| log.bytes < self.plan.long_bytes);
        excuses::OUTRUN_SNAPSHOT.covers((is_saturated || is_flooded) && has_waited)
    }

    pub(super) fn committed(&self) -> Index {
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        peers.map(|peer| peer.raft().commit()).max().unwrap_or_default()
    }
}

/// Whether witnesses are at most half of the voters once this recruit has its vote.
fn may_vote(recruit: &Member, members: &[Member]) -> bool {
    let others =
        members.iter().filter(|it| it.part == Part::Voter && it.member.id != recruit.member.id);
    let voters = others.chain([recruit]);
    2 * voters.clone().filter(|it| it.is_witness()).count() <= voters.count()
}
