//! A cluster grows until its later members are a majority. Then all founders lose their disks, and
//! are started with their original options while a leader reaches them. They must join it, not form
//! a second cluster (invariant 2).

use coracle::internal::RaftInternals;
use coracle::{Address, Change, Part};

use super::{Event, Run};
use crate::excuses;
use crate::invariants::{Verdict, ensure};
use crate::queue::Micros;

/// The current step, and the operator's remaining attempts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Every node is made a voter.
    Growing(u32),
    /// The founders are down, and the others need a leader.
    Waiting(u32),
    /// The founders run again, and are added as their hosts would request.
    Rejoining(u32),
}

/// The further attempts to rejoin that founders get while the clients' commands outrun their snapshots.
const WHILE_OUTRUN: u32 = 240;

impl Step {
    pub(super) const FIRST: Self = Self::Growing(30);
}

impl Run {
    pub(super) fn on_outgrow(&mut self, step: Step) -> Verdict {
        let founders = 0..self.plan.founders;
        let next = match step {
            Step::Growing(_) if self.is_grown() => {
                self.note(|| "all founders lose their disks".to_owned());
                self.counts.add("founders that all lost their disks", 1);
                for node in founders {
                    self.hosts[node].has_ended = true;
                    self.fall(node, Micros(0));
                    self.lose_disk(node);
                }
                Step::Waiting(20)
            }
            Step::Growing(0) => {
                ensure(12, excuses::UNGROWN_CLUSTER.covers(true), || {
                    "the cluster does not outgrow its founders".to_owned()
                })?;
                self.await_recovery();
                return Ok(());
            }
            Step::Growing(left) => {
                self.grow()?;
                Step::Growing(left - 1)
            }
            Step::Waiting(_) if self.is_led_steadily() => {
                for node in founders {
                    self.hosts[node].has_ended = false;
                    let life = self.hosts[node].life;
                    self.queue.put_in(Micros(0), Event::Start { node, life });
                }
                Step::Rejoining(60 + WHILE_OUTRUN)
            }
            Step::Rejoining(_) if self.is_grown() => {
                self.await_recovery();
                return Ok(());
            }
            Step::Rejoining(left) => {
                let has_time = left > 0 && (left != WHILE_OUTRUN || self.may_outrun_snapshots());
                ensure(12, has_time, || {
                    "founders without their disks do not join again".to_owned()
                })?;
                self.grow()?;
                Step::Rejoining(left - 1)
            }
            Step::Waiting(left) => {
                ensure(12, left > 0, || "nobody leads without the founders".to_owned())?;
                Step::Waiting(left - 1)
            }
        };
        self.queue.put_in(self.plan.pace(), Event::Outgrow(next));
        Ok(())
    }

    /// Whether each node knows that all nodes vote, and the founders are a minority.
    fn is_grown(&self) -> bool {
        let peers = || self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let knows_all = |raft: &crate::peer::SimRaft| {
            let configuration = raft.configuration();
            let votes =
                |member| configuration.find(member).is_some_and(|it| it.part == Part::Voter);
            let is_settled = !raft.is_changing() && configuration.members.len() == self.hosts.len();
            is_settled && peers().all(|peer| votes(peer.raft().member()))
        };
        let is_minority = self.hosts.len() > 2 * self.plan.founders;
        is_minority
            && peers().count() == self.hosts.len()
            && peers().all(|peer| knows_all(peer.raft()))
    }

    pub(super) fn is_led_steadily(&self) -> bool {
        self.leader().is_some()
            && self.queue.now().since(self.led_since) >= self.plan.pace().times(2)
    }

    /// Asks the leader to give one more node a vote.
    fn grow(&mut self) -> Verdict {
        let Some(leader) = self.leader() else { return Ok(()) };
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let lives: Vec<_> = peers.map(|peer| (peer.raft().member(), peer.raft().sizes())).collect();
        let Some(peer) = &mut self.hosts[leader].peer else { return Ok(()) };
        for (member, sizes) in lives {
            let change = match peer.raft().configuration().find(member) {
                None => Change::Add { member, sizes, address: Address::EMPTY, is_voter: true },
                Some(named) if named.part == Part::Learner => Change::Promote(member.id),
                Some(_) => continue,
            };
            if peer.change(change).is_ok() {
                break;
            }
        }
        self.wake(leader, self.queue.now());
        self.observe(leader)
    }
}
