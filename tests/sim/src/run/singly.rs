//! One failure at a time, with all nodes catching up in between. That must never stop a cluster,
//! with or without witnesses (invariant 12, without exceptions).

use coracle::Index;
use coracle::internal::RaftInternals;

use super::{Event, Run};
use crate::excuses;
use crate::history::Wish;
use crate::invariants::{Verdict, ensure};
use crate::machine::Change;
use crate::network::Partition;
use crate::queue::Micros;

/// The current failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    node: usize,
    kind: Kind,
    began: Micros,
    ends: Micros,
    /// The commit index at the deadline for a new leader.
    committed: Option<Index>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Down,
    CutOff,
    /// It can send but not receive.
    Deaf,
    /// It can receive but not send.
    Mute,
    Paused,
    /// Nothing becomes durable on its disk.
    Hangs,
}

const KINDS: [Kind; 6] =
    [Kind::Down, Kind::CutOff, Kind::Deaf, Kind::Mute, Kind::Paused, Kind::Hangs];

impl Run {
    /// Starts the next failure once all have caught up, or checks or ends the current one.
    pub(super) fn on_singly(&mut self) -> Verdict {
        if self.calm.is_some() {
            return Ok(());
        }
        let next = match self.failure {
            Some(failure) if failure.ends <= self.queue.now() => self.mend(failure),
            Some(failure) => self.bear(failure)?,
            None if self.have_all_caught_up() => self.fail_one(),
            None => Micros(self.plan.election().0 / 20),
        };
        self.queue.put_in(next.plus(Micros(1)), Event::Singly);
        Ok(())
    }

    /// Whether all servers have stored the same log, and no member is silent.
    fn have_all_caught_up(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(peer) = &self.hosts[leader].peer else { return false };
        let (raft, patience) = (peer.raft(), self.hosts[leader].timing.election_min);
        let (epoch, last) = (raft.hard_state().epoch, raft.last());
        let servers = self.hosts.len() - self.plan.witnesses.len();
        let is_alike = |place: usize| {
            let disk = self.disks[place].0.borrow();
            let hard = disk.durable().hard.unwrap_or_default();
            hard.epoch == epoch && (self.plan.is_witness(place) || disk.durable().last() == last)
        };
        let is_heard = raft
            .peers()
            .all(|peer| peer.progress.is_some_and(|progress| progress.silent_for < patience));
        // A founder that started late must have its vote.
        let has_all_votes = !raft.is_changing()
            && raft.configuration().members.len() == self.hosts.len()
            && raft.commit() >= raft.configuration().index;
        raft.copies() == Some(servers)
            && has_all_votes
            && is_heard
            && (0..self.hosts.len()).all(is_alike)
    }

    /// On slow links, an election takes several more round trips.
    fn patience(&self) -> Micros {
        let is_slow = excuses::SLOW_LINKS.covers(self.plan.slowness.longest > Micros(0));
        self.plan.pace().times(if is_slow { 2 } else { 1 })
    }

    /// The time within which commands must commit again.
    fn borne_within(&self, kind: Kind) -> u64 {
        let is_slow = kind == Kind::Hangs && self.plan.has_slow_disks();
        BORNE_WITHIN + if excuses::PATIENT_LEADER.covers(is_slow) { SLOW_DISK_GRACE } else { 0 }
    }

    fn fail_one(&mut self) -> Micros {
        let (now, pace) = (self.queue.now(), self.patience());
        let nodes = self.hosts.len();
        let any = self.chance.place(nodes);
        let node = self.leader().filter(|_| self.chance.permille(400)).unwrap_or(any);
        let kind = self.chance.pick(&KINDS);
        let length = match self.chance.coin() {
            true => pace.times(self.borne_within(kind) + 1),
            false => Micros(pace.0 * self.chance.between(1, 50) / 10),
        };
        self.note(|| format!("n{node} alone fails for {length}: {kind:?}"));
        self.counts.add("single failures", 1);
        let ends = now.plus(length);
        match kind {
            Kind::Down => self.fall(node, length),
            Kind::CutOff => self.network.cut(Partition::Split(1 << node), None, nodes),
            Kind::Deaf => self.network.cut(Partition::LeaderDeaf, Some(node), nodes),
            Kind::Mute => self.network.cut(Partition::LeaderMute, Some(node), nodes),
            Kind::Paused => self.hosts[node].paused_until = ends,
            Kind::Hangs => self.hang(node, ends),
        }
        self.failure = Some(Failure { node, kind, began: now, ends, committed: None });
        length.min(pace)
    }

    /// Checks that a leader emerges and commands commit despite the failure.
    fn bear(&mut self, mut failure: Failure) -> Result<Micros, crate::invariants::Violation> {
        let (now, pace) = (self.queue.now(), self.patience());
        let left = failure.ends.since(now);
        let since = now.since(failure.began);
        if failure.kind == Kind::Paused {
            // A full socket buffer drops datagrams.
            self.hosts[failure.node].inbox.truncate(MAX_WAITING);
        }
        // Keep sending commands: a leader whose disk hangs stays leader while it has nothing to
        // write.
        if let Some(leader) = self.leader() {
            self.plan.clients.operations += 1;
            let padding = std::mem::take(&mut self.plan.clients.padding);
            let key = self.chance.below(self.plan.clients.keys) as u8;
            self.ask(leader, key, Wish::Change(Change::Increment))?;
            self.plan.clients.padding = padding;
        }
        if since < pace.times(LEADER_WITHIN) {
            return Ok(left.min(pace));
        }
        let committed = self.committed();
        let before = *failure.committed.get_or_insert(committed);
        self.failure = Some(failure);
        if since >= pace.times(self.borne_within(failure.kind)) {
            self.counts.add("single failures that were borne", 1);
            ensure(
                12,
                committed > before
                    || excuses::HUNG_INSTALL.covers(self.waits_for_install(failure.kind)),
                || {
                    format!(
                        "nothing is committed since n{} alone has failed: {:?}",
                        failure.node, failure.kind
                    )
                },
            )?;
        }
        Ok(left.min(pace))
    }

    /// Whether commands wait for a hung follower that has received a snapshot one chunk at a time.
    /// The wait is in proportion to that transfer.
    fn waits_for_install(&self, kind: Kind) -> bool {
        let leader = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref());
        leader.filter(|_| kind == Kind::Hangs).is_some_and(|leader| {
            let raft = leader.raft();
            raft.is_sending_snapshot()
                && raft.counters().transfers_awaited > 0
                && raft.status().limits.window_bytes <= u32::from(raft.sizes().datagram)
        })
    }

    fn mend(&mut self, failure: Failure) -> Micros {
        self.note(|| format!("n{} is well again", failure.node));
        self.network.cut(Partition::Whole, None, self.hosts.len());
        self.failure = None;
        Micros(0)
    }
}

/// In election timeouts, or in round trips if those are longer.
const LEADER_WITHIN: u64 = 10;
const BORNE_WITHIN: u64 = 18;
/// A leader whose writes outlast a heartbeat lets its disk stall for this much longer.
const SLOW_DISK_GRACE: u64 = 12;

/// In datagrams.
const MAX_WAITING: usize = 200;
