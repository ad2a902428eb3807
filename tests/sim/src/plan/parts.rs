//! The removable parts of a run: a small failing run is easier to understand.
//!
//! The parts of a plan are numbered deterministically, so a seed and a few numbers identify a
//! smaller run. The invariants must hold whichever parts are removed.

use std::collections::BTreeSet;
use std::fmt;

use super::{LogSize, Plan, Tables};
use crate::chance::mix;
use crate::faults::{Trouble, Victim, quiet};
use crate::network::Partition;
use crate::queue::Micros;

/// A removable part of a run.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// A property of the whole run.
    Trait(&'static Trait),
    /// One of the clients.
    Client,
    /// A node.
    Member(usize),
    /// An ambush.
    Ambush(usize),
    /// A whole phase.
    Phase(usize),
    /// The network faults of a phase.
    LinkConditions(usize),
    /// A partition.
    Partition(usize),
    /// The aligned timeouts of a phase.
    Alignment(usize),
    /// A node fault: its phase, and its index in that phase.
    Trouble(usize, usize),
}

/// A property of a whole run.
#[derive(Debug)]
pub struct Trait {
    name: &'static str,
    is_there: fn(&Plan) -> bool,
    leave_out: fn(&mut Plan),
}

const TRAITS: &[Trait] = &[
    Trait {
        name: "an operator, and nodes that wait to be added",
        is_there: |plan| plan.is_operated,
        leave_out: |plan| {
            (plan.is_operated, plan.has_load, plan.is_outgrown) = (false, false, false);
            (plan.founders..plan.nodes()).rev().for_each(|node| plan.leave_out_node(node));
        },
    },
    Trait {
        name: "a first start by a majority",
        is_there: |plan| plan.is_first_start,
        leave_out: |plan| {
            plan.is_first_start = false;
            plan.late.clear();
        },
    },
    Trait {
        name: "leases",
        is_there: |plan| plan.lease.is_some(),
        leave_out: |plan| plan.lease = None,
    },
    Trait {
        name: "seals",
        is_there: |plan| plan.is_sealed,
        leave_out: |plan| plan.is_sealed = false,
    },
    Trait {
        name: "numbers that end, and old programs",
        is_there: |plan| plan.levels.is_some(),
        leave_out: |plan| (plan.levels, plan.clients.spans) = (None, None),
    },
    Trait {
        name: "options of each node's own",
        is_there: |plan| !plan.options.is_empty(),
        leave_out: |plan| plan.options.clear(),
    },
    Trait {
        name: "several copies",
        is_there: |plan| !plan.copies.is_empty(),
        leave_out: |plan| plan.copies.clear(),
    },
    Trait {
        name: "a node of an earlier epoch",
        is_there: |plan| plan.has_leftover,
        leave_out: |plan| plan.has_leftover = false,
    },
    Trait {
        name: "founders that all lose their disks",
        is_there: |plan| plan.is_outgrown,
        leave_out: |plan| plan.is_outgrown = false,
    },
    Trait {
        name: "a disk that is rolled back",
        is_there: |plan| plan.has_rollback,
        leave_out: |plan| plan.has_rollback = false,
    },
    Trait {
        name: "wide sessions",
        is_there: |plan| !plan.programs.is_empty(),
        leave_out: |plan| plan.programs.clear(),
    },
    Trait {
        name: "members that move",
        is_there: |plan| plan.has_moves,
        leave_out: |plan| plan.has_moves = false,
    },
    Trait {
        name: "long commands",
        is_there: |plan| plan.long_bytes > 0,
        leave_out: |plan| plan.long_bytes = 0,
    },
    Trait {
        name: "narrow links, and long snapshots",
        is_there: |plan| plan.link_burst.is_some(),
        leave_out: |plan| (plan.link_burst, plan.ballast) = (None, 0),
    },
    Trait {
        name: "a round trip that changes in the calm",
        is_there: |plan| plan.slowness.later.is_some(),
        leave_out: |plan| plan.slowness.later = None,
    },
    Trait {
        name: "radios that sleep",
        is_there: |plan| !plan.naps.phases.is_empty(),
        leave_out: |plan| plan.naps.phases.clear(),
    },
    Trait {
        name: "time-outs of each node's own",
        is_there: |plan| !plan.timings.is_empty(),
        leave_out: |plan| plan.timings.clear(),
    },
    Trait {
        name: "a disk that hangs in the calm",
        is_there: |plan| plan.hangs_in_calm,
        leave_out: |plan| plan.hangs_in_calm = false,
    },
    Trait {
        name: "a disk that is full in the calm",
        is_there: |plan| plan.is_full_in_calm,
        leave_out: |plan| plan.is_full_in_calm = false,
    },
    Trait {
        name: "little room for snapshots, and damage to them",
        is_there: |plan| !plan.small_rooms.is_empty() || plan.disk.habits.snapshot_room < u64::MAX,
        leave_out: |plan| {
            plan.small_rooms.clear();
            (plan.disk.habits.snapshot_room, plan.disk.habits.damaging) = (u64::MAX, 0);
        },
    },
    Trait {
        name: "disks that refuse writes",
        is_there: |plan| plan.disk.habits.failing > 0,
        leave_out: |plan| plan.disk.habits.failing = 0,
    },
    Trait {
        name: "writes that are done later",
        is_there: |plan| plan.disk.habits.at_once < 1000,
        leave_out: |plan| plan.disk.habits.at_once = 1000,
    },
    Trait {
        name: "long commands",
        is_there: |plan| plan.clients.padding > 0,
        leave_out: |plan| plan.clients.padding = 0,
    },
    Trait {
        name: "bursts of commands",
        is_there: |plan| plan.clients.burst > 1,
        leave_out: |plan| plan.clients.burst = 1,
    },
    Trait {
        name: "operations that are given up",
        is_there: |plan| plan.clients.quitting > 0,
        leave_out: |plan| plan.clients.quitting = 0,
    },
    Trait {
        name: "hosts that do not wait until a node is done",
        is_there: |plan| plan.impatience > 0,
        leave_out: |plan| plan.impatience = 0,
    },
    Trait {
        name: "hosts that take several datagrams at once",
        is_there: |plan| plan.batching > Micros(0),
        leave_out: |plan| plan.batching = Micros(0),
    },
    Trait {
        name: "small tables",
        is_there: |plan| plan.tables != Tables::Roomy,
        leave_out: |plan| plan.tables = Tables::Roomy,
    },
    Trait {
        name: "small logs",
        is_there: |plan| plan.logs.iter().any(|log| *log != ROOMY),
        leave_out: |plan| plan.logs.fill(ROOMY),
    },
];

const ROOMY: LogSize = LogSize { bytes: 64 * 1024, slots: 1024 };

impl Plan {
    /// The removable parts, each numbered by its index.
    #[must_use]
    pub fn parts(&self) -> Vec<Part> {
        let mut parts: Vec<Part> =
            TRAITS.iter().filter(|it| (it.is_there)(self)).map(Part::Trait).collect();
        parts.extend((1..self.clients.count).map(|_| Part::Client));
        // Some faults need three founders.
        let spared = self.founders.min(3);
        parts.extend((spared..self.nodes()).map(Part::Member));
        parts.extend((0..self.ambushes.len()).map(Part::Ambush));
        if self.fails_singly {
            return parts;
        }
        for (place, phase) in self.phases.iter().enumerate() {
            parts.push(Part::Phase(place));
            if format!("{:?}", phase.conditions) != format!("{:?}", self.calm) {
                parts.push(Part::LinkConditions(place));
            }
            if phase.partition != Partition::Whole {
                parts.push(Part::Partition(place));
            }
            if phase.is_aligned {
                parts.push(Part::Alignment(place));
            }
            let troubles = phase.troubles.iter().enumerate();
            let begins = troubles.filter(|(_, (_, trouble))| !trouble.is_end());
            parts.extend(begins.map(|(of, _)| Part::Trouble(place, of)));
        }
        parts
    }

    /// Returns the plan without the `omitted` parts. A nonzero `redraw` reseeds everything that is
    /// drawn at run time.
    #[must_use]
    pub fn without(mut self, omitted: &BTreeSet<usize>, redraw: u64) -> Self {
        let length = self.length();
        let parts = self.parts();
        let left_out = |number: &usize| parts.get(*number).copied();
        let mut phases = BTreeSet::new();
        let mut troubles = BTreeSet::new();
        let mut members = BTreeSet::new();
        let mut traits = Vec::new();
        for part in omitted.iter().filter_map(left_out) {
            match part {
                Part::Trait(it) => traits.push(it),
                Part::Client => self.clients.count -= 1,
                Part::Member(place) => drop(members.insert(place)),
                Part::Ambush(place) => self.ambushes[place].strikes = 0,
                Part::Phase(place) => drop(phases.insert(place)),
                Part::LinkConditions(place) => self.phases[place].conditions = self.calm,
                Part::Partition(place) => self.phases[place].partition = Partition::Whole,
                Part::Alignment(place) => self.phases[place].is_aligned = false,
                Part::Trouble(phase, place) => drop(troubles.insert((phase, place))),
            }
        }
        // Remove from last to first, so that the other indices stay valid.
        for (phase, place) in troubles.into_iter().rev() {
            let troubles = &mut self.phases[phase].troubles;
            troubles.remove(place);
            // Drop faults that only ended a removed one.
            if troubles.iter().all(|(_, trouble)| !trouble.has_end()) {
                troubles.retain(|(_, trouble)| !trouble.is_end());
            }
        }
        phases.into_iter().rev().for_each(|place| drop(self.phases.remove(place)));
        members.into_iter().rev().for_each(|place| self.leave_out_node(place));
        traits.into_iter().for_each(|it| (it.leave_out)(&mut self));
        self.stay_in_time(length);
        if redraw > 0 {
            self.seed = mix(self.seed, redraw);
        }
        self
    }

    /// Moves scheduled events earlier if the run became shorter, and leaves time for the cluster to
    /// form before the calm.
    fn stay_in_time(&mut self, before: Micros) {
        if self.length() == before {
            return;
        }
        let least = self.pace().times(FORMING);
        if self.length() < least {
            self.phases.push(quiet(Micros(least.0 - self.length().0), self.calm));
        }
        let now = self.length().min(before);
        let earlier = |at: &mut Micros| {
            at.0 = (u128::from(at.0) * u128::from(now.0) / u128::from(before.0.max(1))) as u64;
        };
        self.late.iter_mut().for_each(|(_, at)| earlier(at));
        let old = self.levels.iter_mut().flat_map(|levels| &mut levels.old);
        old.for_each(|(_, at)| earlier(at));
    }

    /// The total duration of the fault phases.
    pub(crate) fn length(&self) -> Micros {
        Micros(self.phases.iter().map(|phase| phase.length.0).sum())
    }

    /// Removes a node and renumbers the later ones.
    fn leave_out_node(&mut self, node: usize) {
        let moved = |place: usize| (place != node).then_some(place - usize::from(place > node));
        let keep = |places: &mut Vec<usize>| {
            *places = places.iter().filter_map(|place| moved(*place)).collect();
        };
        let keep_timed = |places: &mut Vec<(usize, Micros)>| {
            *places = places.iter().filter_map(|(place, at)| Some((moved(*place)?, *at))).collect();
        };
        self.ids.remove(node);
        self.logs.remove(node);
        self.datagrams.remove(node);
        if !self.timings.is_empty() {
            self.timings.remove(node);
        }
        if !self.options.is_empty() {
            self.options.remove(node);
        }
        if !self.programs.is_empty() {
            self.programs.remove(node);
        }
        if !self.copies.is_empty() {
            self.copies.remove(node);
        }
        if !self.naps.phases.is_empty() {
            self.naps.phases.remove(node);
        }
        self.founders -= usize::from(node < self.founders);
        keep(&mut self.witnesses);
        keep(&mut self.small_rooms);
        keep_timed(&mut self.late);
        self.late.truncate((self.founders - 1) / 2);
        if let Some(levels) = &mut self.levels {
            keep_timed(&mut levels.old);
            levels.rates.remove(node);
        }
        // At most a minority of disks may be lost.
        let mut wipes = (self.nodes() - 1) / 2;
        for phase in &mut self.phases {
            phase.partition = phase.partition.without(node);
            phase.troubles.retain_mut(|(_, trouble)| {
                let victim = trouble.victim_mut();
                match victim {
                    Victim::Node(place) | Victim::Leader(place) => match moved(*place) {
                        Some(now) => *place = now,
                        None => return false,
                    },
                }
                let is_wipe = matches!(trouble, Trouble::Wipe { .. });
                let is_kept = !is_wipe || wipes > 0;
                wipes -= usize::from(is_wipe && is_kept);
                is_kept
            });
        }
    }

    /// Describes a part.
    #[must_use]
    pub fn name_of(&self, part: Part) -> String {
        let spans = |at: Micros| at.0 as f64 / self.election().0 as f64;
        match part {
            Part::Trait(it) => it.name.to_owned(),
            Part::Client => "one more client".to_owned(),
            Part::Member(place) => format!("node n{place}"),
            Part::Ambush(place) => format!("{:?}", self.ambushes[place]),
            Part::Phase(place) => {
                format!("phase {place}, {:.1} election time-outs", spans(self.phases[place].length))
            }
            Part::LinkConditions(place) => format!("  {:?}", self.phases[place].conditions),
            Part::Partition(place) => format!("  {:?}", self.phases[place].partition),
            Part::Alignment(_) => "  the same time-outs everywhere".to_owned(),
            Part::Trouble(phase, place) => {
                let (at, trouble) = self.phases[phase].troubles[place];
                format!("  after {:.1}: {trouble:?}", spans(at))
            }
        }
    }
}

impl fmt::Display for Trait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// The minimum duration of the fault phases, in election timeouts.
const FORMING: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_from_which_nothing_is_left_out_is_the_same_run() {
        for seed in 0..20 {
            let plan = Plan::new(seed);
            let same = plan.clone().without(&BTreeSet::new(), 0);
            assert_eq!(format!("{plan:?}"), format!("{same:?}"));
        }
    }
}
