//! Watches nodes for the cues of ambushes, and triggers them.

use coracle::{Epoch, Index, MemberId, RoleName, Term};

use super::{Event, Run};
use crate::chance::Chance;
use crate::faults::{Trouble, Victim};
use crate::invariants::View;
use crate::network::Sieve;
use crate::plan::{Ambush, Cue, Plan, Tactic, Target};
use crate::queue::Micros;

/// The last observed state of each node.
#[derive(Debug)]
pub(super) struct Lookout {
    seen: Vec<Option<Glimpse>>,
    /// A separate generator, so that drawing from it does not change the rest of the run.
    pub(super) chance: Chance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Glimpse {
    epoch: Epoch,
    term: Term,
    vote: Option<MemberId>,
    role: RoleName,
    configuration: Index,
}

impl Lookout {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { seen: vec![None; plan.nodes()], chance: Chance::new(plan.seed, PURPOSE) }
    }
}

impl Glimpse {
    fn gives(self, before: Self, cue: Cue) -> bool {
        let becomes = |role| self.role == role && (before.role, before.term) != (role, self.term);
        match cue {
            Cue::Joins => self.epoch != before.epoch && self.epoch != Epoch(0),
            Cue::Learns => {
                let is_first =
                    before.configuration == Index::ZERO && self.configuration > Index::ZERO;
                is_first && self.role == RoleName::Follower
            }
            Cue::Surveys => becomes(RoleName::PreCandidate),
            Cue::Stands => becomes(RoleName::Candidate),
            Cue::Leads => becomes(RoleName::Leader),
            Cue::Votes => {
                let is_new = (self.term, self.vote) != (before.term, before.vote);
                is_new && self.vote.is_some() && self.role == RoleName::Follower
            }
            Cue::Reconfigures => {
                before.role == RoleName::Leader && self.configuration > before.configuration
            }
        }
    }
}

impl Run {
    /// Triggers the ambushes that wait for a node's latest step.
    pub(super) fn watch_for_cues(&mut self, node: usize, view: &View) {
        if self.plan.ambushes.is_empty() || self.calm.is_some() {
            return;
        }
        let (hard, configuration) = (view.hard, self.hosts[node].configuration.0);
        let (epoch, term, vote) = (hard.epoch, hard.term, hard.vote);
        let now = Glimpse { epoch, term, vote, role: view.role.0, configuration };
        let before = self.lookout.seen[node].replace(now);
        let Some(before) = before.filter(|before| *before != now) else { return };
        for place in 0..self.plan.ambushes.len() {
            let ambush = self.plan.ambushes[place];
            let may_strike = now.gives(before, ambush.cue) && ambush.strikes > 0;
            if may_strike && self.lookout.chance.permille(ambush.often) {
                self.plan.ambushes[place].strikes -= 1;
                self.strike(node, ambush);
            }
        }
    }

    fn strike(&mut self, actor: usize, ambush: Ambush) {
        self.counts.add("ambushes", 1);
        let (leader, nodes) = (self.leader(), self.hosts.len());
        let (election, chance) = (self.plan.election().0, &mut self.lookout.chance);
        let victim = match ambush.target {
            Target::Actor => Victim::Node(actor),
            Target::Leader => Victim::Leader(actor),
            Target::Follower => {
                let first = chance.place(nodes);
                let mut others = (first..first + nodes).map(|node| node % nodes);
                Victim::Node(others.find(|it| *it != actor && Some(*it) != leader).unwrap_or(actor))
            }
            Target::Any => Victim::Node(chance.place(nodes)),
        };
        let length = Micros(election * chance.between(5, 60) / 10);
        let (steps, brief) = (chance.below(8), Micros(election / 100));
        let delay = Micros(chance.below(ambush.delay.0));
        let trouble = match ambush.tactic {
            Tactic::Filter(sieve) => {
                let peers = if chance.permille(700) { u8::MAX } else { chance.number() as u8 };
                Trouble::Filter { victim, peers, sieve, length }
            }
            Tactic::SlowClock => {
                Trouble::SlowClock { victim, slowdown: 20, length: length.times(2) }
            }
            Tactic::Restart if chance.permille(200) => {
                Trouble::CrashInWrite { victim, down: brief }
            }
            // The node restarts before the cue's datagrams reach it.
            Tactic::Restart if chance.permille(700) => {
                return self.queue.put_in(delay, Event::Reboot(victim));
            }
            Tactic::Restart => Trouble::Crash { victim, steps, down: brief },
            Tactic::Straggle => return self.straggle(victim, length.times(2)),
            Tactic::Crash => Trouble::Crash { victim, steps, down: length },
            Tactic::Hang => Trouble::Hang { victim, length },
            Tactic::Wipe => Trouble::Wipe { victim, down: brief },
            Tactic::Operate => return self.queue.put_in(delay, Event::OperateOnce),
        };
        // The node is in mid-turn and has not yet sent the cue's datagrams.
        if delay == Micros(0)
            && matches!(ambush.tactic, Tactic::Filter(_) | Tactic::Restart | Tactic::Hang)
        {
            self.cause(trouble);
        } else {
            self.queue.put_in(delay, Event::Trouble(trouble));
        }
    }

    pub(super) fn reboot(&mut self, victim: Victim) {
        if self.calm.is_none() {
            self.crash(self.victim(victim), Micros(0));
        }
    }

    fn straggle(&mut self, victim: Victim, length: Micros) {
        for sieve in Sieve::CUT {
            self.cause(Trouble::Filter { victim, peers: u8::MAX, sieve, length });
        }
        let slow = Trouble::SlowClock { victim, slowdown: 100, length };
        self.queue.put_in(Micros(0), Event::Trouble(slow));
        let chance = &mut self.lookout.chance;
        if chance.coin() {
            let (victim, at) =
                (Victim::Leader(chance.place(self.hosts.len())), chance.below(length.0));
            let crash = Trouble::Crash { victim, steps: 0, down: length };
            self.queue.put_in(Micros(at), Event::Trouble(crash));
        }
    }

    /// After a leader commits, checks that no deposed leader answers reads from its lease.
    pub(super) fn probe_deposed(&mut self, leader: usize) {
        if self.plan.lease.is_none()
            || self.plan.ambushes.is_empty() && self.plan.options.is_empty()
        {
            return;
        }
        for (node, host) in self.hosts.iter().enumerate().filter(|(node, _)| *node != leader) {
            if host.peer.as_ref().is_some_and(|peer| peer.raft().role() == RoleName::Leader) {
                self.counts.add("reads at deposed leaders", 1);
                self.queue.put_in(Micros(0), Event::ProbeDeposed { node });
            }
        }
    }
}

const PURPOSE: u64 = 4;
