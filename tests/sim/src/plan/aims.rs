//! Targeted faults that random loss and timing rarely produce: one kind of message that fails for a
//! long time, one clock that nearly stops, and faults that strike at a given step of an election.

use super::Plan;
use crate::chance::Chance;
use crate::dimensions::{Choice, Dimension};
use crate::faults::{Trouble, Victim, quiet, victim};
use crate::network::Sieve;
use crate::queue::Micros;

/// A fault that waits for a step of the protocol.
#[derive(Clone, Copy, Debug)]
pub struct Ambush {
    /// The step that triggers it.
    pub cue: Cue,
    /// Which node it strikes.
    pub target: Target,
    /// The fault to inject.
    pub tactic: Tactic,
    /// How many cues in a thousand trigger it.
    pub often: u64,
    /// The maximum delay after the cue.
    pub delay: Micros,
    /// Strikes remaining. The limit is needed because ambushes cause the elections that they wait
    /// for.
    pub strikes: u32,
}

/// A step of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cue {
    /// It enters an epoch.
    Joins,
    /// It receives its first entries as a follower.
    Learns,
    /// It begins to ask for pre-votes.
    Surveys,
    /// It becomes a candidate.
    Stands,
    /// It votes for another node.
    Votes,
    /// It becomes the leader.
    Leads,
    /// It appends a configuration as leader.
    Reconfigures,
}

/// Which node an ambush strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node that gave the cue.
    Actor,
    /// The leader.
    Leader,
    /// Another node that does not lead.
    Follower,
    /// Any node.
    Any,
}

/// The fault that an ambush injects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tactic {
    /// Some of its messages are dropped or held.
    Filter(Sieve),
    /// Its clock nearly stops.
    SlowClock,
    /// It is isolated with a nearly stopped clock, and returns unchanged. Often the leader crashes
    /// meanwhile.
    Straggle,
    /// It crashes within a few steps and restarts at once.
    Restart,
    /// It crashes, and stays down for some elections.
    Crash,
    /// Its disk hangs.
    Hang,
    /// Its disk is lost, if the others can spare it.
    Wipe,
    /// The operator asks the leader for a change.
    Operate,
}

impl Plan {
    /// Adds filters to each phase, which may outlast it.
    pub(super) fn with_filters(mut self, choice: &Choice) -> Self {
        let Some(mut chance) = choice.draws(Dimension::Filters, self.seed) else { return self };
        let chance = &mut chance;
        let (nodes, election) = (self.nodes(), self.election().0);
        for phase in self.phases.iter_mut().skip(1) {
            for _ in 0..chance.between(0, 3) {
                let at = Micros(chance.below(phase.length.0));
                let length = Micros(election * chance.between(10, 150) / 10);
                let (victim, sieve) = (victim(nodes, chance), Sieve::draw(chance));
                let peers =
                    1 << chance.place(nodes) | chance.number() as u8 & chance.number() as u8;
                phase.troubles.push((at, Trouble::Filter { victim, peers, sieve, length }));
            }
        }
        self
    }

    /// Leases depend on clocks, so runs with leases have no slow ones.
    pub(super) fn with_slow_clocks(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::SlowClocks, self.seed).filter(|_| self.lease.is_none());
        let Some(mut chance) = drawn else { return self };
        let chance = &mut chance;
        let (nodes, election) = (self.nodes(), self.election().0);
        for phase in &mut self.phases {
            if chance.coin() {
                let at = Micros(chance.below(phase.length.0));
                let length = Micros(election * chance.between(20, 200) / 10);
                let (victim, slowdown) = (victim(nodes, chance), chance.pick(&[8, 20, 100]));
                phase.troubles.push((at, Trouble::SlowClock { victim, slowdown, length }));
            }
        }
        self
    }

    /// Adds a few ambushes that each strike repeatedly, so that several coincide in one election.
    pub(super) fn with_ambushes(mut self, choice: &Choice) -> Self {
        let Some(mut chance) = choice.draws(Dimension::Ambushes, self.seed) else { return self };
        let chance = &mut chance;
        for _ in 0..chance.between(2, 8) {
            let cue = chance.pick(&CUES);
            let target = chance.pick(&[Target::Actor, Target::Actor, Target::Leader, Target::Any]);
            let tactic = match chance.below(13) {
                0 if self.lease.is_none() => Tactic::SlowClock,
                1 | 12 if self.lease.is_none() => Tactic::Straggle,
                0..3 => Tactic::Restart,
                3 => Tactic::Crash,
                4 if !self.disk.habits.is_memory => Tactic::Hang,
                // A run with a wrong directory loses nothing else.
                5 if self.nodes() > 2 && !self.heeds_removal => Tactic::Wipe,
                6 | 7 if self.is_operated => Tactic::Operate,
                _ => Tactic::Filter(Sieve::draw(chance)),
            };
            let often = chance.pick(&[200, 500, 900]);
            let delay = Micros(self.election().0 * chance.pick(&[0, 0, 1, 10]) / 10);
            self.ambushes.push(Ambush { cue, target, tactic, often, delay, strikes: 15 });
        }
        self.disk.habits.merges = !self.disk.habits.is_memory && chance.coin();
        if self.disk.habits.merges && chance.permille(200) {
            self.besiege_formation();
        }
        self
    }

    /// Founders join by a vote instead of an append, campaign with a log that is not stored yet, and crash.
    fn besiege_formation(&mut self) {
        for (cue, target, tactic, strikes) in [
            (Cue::Leads, Target::Actor, Tactic::Filter(Sieve::NO_APPENDS), 1),
            (Cue::Learns, Target::Actor, Tactic::Hang, 7),
            (Cue::Learns, Target::Leader, Tactic::Crash, 2),
            (Cue::Stands, Target::Actor, Tactic::Restart, 5),
        ] {
            let often = if cue == Cue::Stands { 500 } else { 900 };
            self.ambushes.push(Ambush { cue, target, tactic, often, delay: Micros(0), strikes });
        }
    }

    /// Adds a phase in which the leader loses one follower after another. Each campaigns while the
    /// lease depends on the others, which restart. Commands are rare, so the campaigning node's log
    /// is often up to date.
    pub(super) fn besiege_leases(&mut self, chance: &mut Chance) {
        let (nodes, election) = (self.nodes(), self.longest_election());
        let mut phase = quiet(election.times(12), self.calm);
        for turn in 1..6 {
            let (victim, peers) = (Victim::Leader(0), 1 << chance.place(nodes));
            let (sieve, length) = (Sieve::CUT[0], election.plus(Micros(election.0 / 4)));
            let filter = Trouble::Filter { victim, peers, sieve, length };
            phase.troubles.push((election.times(2 * turn), filter));
        }
        self.phases.insert(1, phase);
        self.clients.think = self.clients.think.times(chance.pick(&[1, 4]));
        let (cue, target, tactic) = (Cue::Surveys, Target::Follower, Tactic::Restart);
        self.ambushes.push(Ambush {
            cue,
            target,
            tactic,
            often: 900,
            delay: Micros(0),
            strikes: 10,
        });
    }
}

const CUES: [Cue; 10] = [
    Cue::Joins,
    Cue::Learns,
    Cue::Surveys,
    Cue::Stands,
    Cue::Stands,
    Cue::Stands,
    Cue::Votes,
    Cue::Leads,
    Cue::Leads,
    Cue::Reconfigures,
];
