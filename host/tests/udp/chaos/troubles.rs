//! Seeded faults of the network, processes, disks and members.

use std::fmt::{self, Display, Formatter};
use std::thread;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle_testing::Faults;
use rand_core::{Rng, SeedableRng};

use super::disks::Disks;
use super::members::{Change, Members};
use crate::kit::relayed::{Relayed, relay_id};
use crate::kit::{Signal, eventually};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// Nothing passes in one direction.
    Deaf(usize, usize),
    /// A node and all other nodes hear nothing of each other. Clients still reach all.
    Alone(usize),
    Paused(usize),
    Killed(usize),
    Full(usize),
}

/// The remaining rounds of a full disk.
const FULL: u64 = 6;

/// A cluster in trouble.
pub struct Troubles {
    pub cluster: Relayed,
    disks: Disks,
    members: Members,
    seed: u64,
    pub round: u64,
    /// Each with the round in which it ends.
    all: Vec<(Trouble, u64)>,
    /// How often each kind has happened.
    counts: [u32; KINDS.len()],
}

const KINDS: [&str; 9] = [
    "cut links",
    "nodes cut off",
    "pauses",
    "kills",
    "full disks",
    "members added",
    "removed",
    "replaced without data",
    "disks that kept a node from accepting commands",
];
const FILLED: usize = 4;
/// A full disk has no effect at first, because a node preallocates space.
const NOTICED: usize = 8;

impl Troubles {
    pub fn new(seed: u64, cluster: Relayed, disks: Disks) -> Self {
        let (members, all, counts) = (Members::new(), Vec::new(), [0; KINDS.len()]);
        Self { cluster, disks, members, seed, round: 0, all, counts }
    }

    /// Runs the next round. Each has its own seed, so it is independent of earlier results. Returns
    /// whether all faults have ended, in which case the cluster must make progress.
    pub fn go_on(&mut self) -> bool {
        self.round += 1;
        let mut random = ChaCha8Rng::seed_from_u64(self.seed << 32 | self.round);
        let mut draw = |below: u32| random.next_u32() % below;
        let share = |of_thousand: u32| f64::from(of_thousand) / 1000.0;
        let faults = Faults::new()
            .loss(share(draw(301)))
            .duplicate(share(draw(50)))
            .reorder(share(draw(50)), Duration::from_millis(20))
            .delay(Duration::ZERO..=Duration::from_micros(u64::from(draw(3000))));
        let is_calm = draw(8) == 0;
        let drawn = [(); 2].map(|()| (draw(16), draw(60) as usize, draw(60) as usize, draw(3)));
        let (change, place) = (draw(3), draw(60) as usize);
        let pause = Duration::from_millis(u64::from(50 + draw(250)));

        let round = self.round;
        let over: Vec<Trouble> = self.take(|(_, until)| is_calm || *until <= round);
        over.into_iter().for_each(|trouble| self.undo(trouble));
        for (kind, one, other, rounds) in drawn.into_iter().filter(|_| !is_calm) {
            self.begin(kind, one, other, round + 1 + u64::from(rounds));
        }
        self.treat(if is_calm { Faults::default() } else { faults });
        self.check_processes();
        if !is_calm {
            self.change_members(change, place);
            thread::sleep(pause);
        }
        is_calm
    }

    /// Whether every kind of fault that is possible here has occurred.
    pub fn have_all_happened(&self) -> bool {
        let is_expected = |kind: usize| kind != NOTICED && (kind != FILLED || self.disks.are_small);
        (0..).zip(self.counts).all(|(kind, count)| count > 0 || !is_expected(kind))
    }

    /// Ends all faults, and waits for the members.
    pub fn end(&mut self) {
        let over = self.take(|_| true);
        over.into_iter().for_each(|trouble| self.undo(trouble));
        self.cluster.heal();
        let are_settled = eventually(|| {
            self.finish_change();
            self.check_processes();
            self.members.change.is_none()
        });
        assert!(are_settled, "{:?} does not come to an end", self.members.change);
    }

    /// The places of the members.
    pub fn members(&self) -> Vec<usize> {
        self.members.all.iter().copied().collect()
    }

    fn take(&mut self, is_over: impl Fn(&(Trouble, u64)) -> bool) -> Vec<Trouble> {
        self.all.extract_if(.., |it| is_over(it)).map(|(trouble, _)| trouble).collect()
    }

    /// Starts the drawn fault, if it can affect a member now.
    fn begin(&mut self, kind: u32, one: usize, other: usize, until: u64) {
        let members = self.members();
        let (one, other) = (members[one % members.len()], members[other % members.len()]);
        let is_free = !self.all.iter().any(|(trouble, _)| trouble.process() == Some(one))
            && self.cluster.nodes[one].is_running();
        // It takes a while to have an effect. Two at once would leave no majority for that long.
        let is_full = self.all.iter().any(|(trouble, _)| matches!(trouble, Trouble::Full(_)));
        // A node that cannot even create its directory exits with an error, as it should.
        let log = self.cluster.nodes[one].errors();
        let has_directory = log.contains("has an empty directory") || log.contains(" in term ");
        let (trouble, kind) = match kind {
            0..=2 if one != other => (Trouble::Deaf(one, other), 0),
            3 => (Trouble::Alone(one), 1),
            4 | 5 if is_free => (Trouble::Paused(one), 2),
            6 | 7 if is_free => (Trouble::Killed(one), 3),
            8 | 9 if !is_full && has_directory && self.disks.are_small => {
                (Trouble::Full(one), FILLED)
            }
            _ => return,
        };
        match trouble {
            Trouble::Deaf(..) | Trouble::Alone(_) => {}
            Trouble::Paused(node) => self.cluster.nodes[node].signal(Signal::STOP),
            Trouble::Killed(node) => self.cluster.kill(&[node]),
            Trouble::Full(node) => self.disks.fill(node),
        }
        self.counts[kind] += 1;
        let until = if kind == FILLED { until + FULL } else { until };
        self.all.push((trouble, until));
    }

    fn undo(&mut self, trouble: Trouble) {
        match trouble {
            Trouble::Deaf(..) | Trouble::Alone(_) => {} // the next round treats all ways anew
            Trouble::Paused(node) => self.cluster.nodes[node].signal(Signal::CONT),
            Trouble::Killed(node) => self.cluster.start_again(node),
            Trouble::Full(node) => {
                self.disks.make_room(node);
                let errors = self.cluster.nodes[node].errors();
                self.counts[NOTICED] += u32::from(errors.contains("its disk is full"));
            }
        }
    }

    /// Sets the same loss on all links, and total loss on those that are cut.
    fn treat(&self, faults: Faults) {
        let relay = &self.cluster.relay;
        relay.heal();
        relay.set_faults(faults);
        for (trouble, _) in &self.all {
            match *trouble {
                Trouble::Deaf(to, from) => relay.cut(relay_id(from), relay_id(to)),
                Trouble::Alone(node) => relay.isolate(relay_id(node)),
                Trouble::Paused(_) | Trouble::Killed(_) | Trouble::Full(_) => {}
            }
        }
    }

    fn change_members(&mut self, change: u32, drawn: usize) {
        self.finish_change();
        if self.members.change.is_none() {
            let change = [Change::Add, Change::Remove, Change::Replace][change as usize];
            self.members.begin(change, drawn, &mut self.cluster, &self.disks);
            if let Some((Change::Replace, place)) = self.members.change {
                self.forget(place);
            }
        }
    }

    fn finish_change(&mut self) {
        let Some((change, place)) = self.members.go_on(&self.cluster) else { return };
        self.counts[match change {
            Change::Add => 5,
            Change::Remove => 6,
            Change::Replace => 7,
        }] += 1;
        if change == Change::Remove {
            self.members.all.remove(&place);
            self.cluster.kill(&[place]);
            self.disks.wipe(place);
            self.cluster.is_to_join(place);
            self.forget(place);
        }
    }

    /// The process and the disk of this node are new.
    fn forget(&mut self, place: usize) {
        self.all.retain(|(trouble, _)| {
            trouble.process() != Some(place) && *trouble != Trouble::Full(place)
        });
    }

    /// A node exits on its own only if it was removed, or has waited too long to be admitted. It is
    /// then restarted.
    fn check_processes(&mut self) {
        for place in self.members() {
            let is_killed = self.all.iter().any(|(trouble, _)| *trouble == Trouble::Killed(place));
            let change = self.members.change.filter(|(_, changed)| *changed == place);
            let is_to_go = matches!(change, Some((Change::Remove, _)));
            if is_killed || is_to_go || self.cluster.nodes[place].is_running() {
                continue;
            }
            let has_asked = self.cluster.nodes[place].errors().contains("did not join: ");
            let (id, round, seed) = (place + 1, self.round, self.seed);
            assert!(
                change.is_some() && has_asked,
                "node {id} has ended by itself, in round {round} of seed {seed}"
            );
            self.cluster.start_again(place);
        }
    }
}

impl Trouble {
    /// The node whose process it affects.
    const fn process(self) -> Option<usize> {
        match self {
            Self::Paused(node) | Self::Killed(node) => Some(node),
            Self::Deaf(..) | Self::Alone(_) | Self::Full(_) => None,
        }
    }
}

impl Display for Troubles {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let counts = self.cluster.relay.counts();
        write!(f, "{} rounds, {} of {} datagrams lost", self.round, counts.lost, counts.sent)?;
        KINDS.iter().zip(self.counts).try_for_each(|(kind, count)| write!(f, ", {count} {kind}"))
    }
}
