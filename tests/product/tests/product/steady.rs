//! While the leader runs and no member loses its data, no request waits for an election timeout.
//!
//! Tests of real processes rely on this when they choose timeouts that no slow machine reaches.

use std::time::Duration;

use coracle::{NodeId, Part, Ticks, Timing};
use coracle_devices::chance::Chance;
use coracle_devices::network::NODES;
use coracle_product::{Entry, Program, Sim, Spec, Trace};
use coracle_server::Failure;
use coracle_store::{Change, Client};

use crate::{SECOND, status, two_and_a_witness, until_leader};

#[test]
fn no_request_waits_for_an_election_timeout_while_the_leader_stays() {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().expect("a number"));
    let (seeds, trace) = match number("SEED") {
        Some(seed) => (seed..seed + 1, Trace::On),
        None => (0..number("STEADY_SEEDS").unwrap_or(40), Trace::Off),
    };
    let play = |seed| {
        let outcome = Sim::run(seed, trace, move |sim| Script::new(sim, seed).play());
        outcome.verdict.err().map(|why| format!("SEED={seed} {why}"))
    };
    let failures: Vec<String> = seeds.filter_map(play).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

struct Script<'a> {
    sim: &'a Sim,
    chance: Chance,
    spec: Spec,
    members: Vec<u32>,
}

impl<'a> Script<'a> {
    fn new(sim: &'a Sim, seed: u64) -> Self {
        let mut chance = Chance::new(seed, 4);
        let (election_min, election_max) = (Ticks(600_000_000), Ticks(900_000_000));
        let spec = Spec {
            timing: Timing { election_min, election_max, ..Spec::default().timing },
            sync: Duration::from_millis(chance.pick(&[1, 1, 30])),
            log: (16 << 10, 64),
            ..Spec::default()
        };
        if chance.permille(300) {
            two_and_a_witness(sim, &spec);
        } else {
            sim.cluster(3, &spec);
        }
        Self { sim, chance, spec, members: vec![1, 2, 3] }
    }

    fn play(mut self) {
        for _ in 0..10 {
            self.disturb();
            match self.chance.below(8) {
                0 => self.join(),
                1 => self.remove(),
                2 => self.transfer(),
                3 => self.expire(),
                4 => self.write(&Change::new().set("long", [0; 9000])),
                5 => self.write(&Change::new().if_absent("absent").set("key", "")),
                6 => (0..20).for_each(|_| self.write(&Change::new().set("key", [0; 900]))),
                _ => _ = self.client().value("long").expect("a read"),
            }
        }
        self.until_settled();
    }

    /// Soon pauses any member, or restarts a follower.
    fn disturb(&mut self) {
        let (sim, id) = (self.sim.clone(), self.chance.pick(&self.members));
        let (delay, span) = (self.moment(), self.moment());
        if self.chance.coin() {
            self.sim.spawn(move || {
                sim.sleep(delay);
                sim.pause(id, span);
            });
        } else if until_leader(&sim) != id && sim.runs(id) {
            sim.reboot(id, span);
            sim.sleep(delay);
        }
    }

    fn join(&mut self) {
        if self.sim.machines() == NODES {
            return;
        }
        let entry = Entry::Joins { via: self.members.clone(), is_voter: self.chance.coin() };
        let id = self.sim.install(Spec { entry, ..self.spec.clone() });
        self.sim.start(id);
        self.members.push(id);
        if self.chance.coin() {
            self.sim.sleep(self.moment());
            self.sim.reboot(id, self.moment());
        }
        self.until_settled();
    }

    fn remove(&mut self) {
        let id = self.server();
        let votes = |other: &&u32| **other != id && self.sim.spec(**other).entry.is_voter();
        if self.members.iter().filter(votes).count() < 3 {
            return;
        }
        self.members.retain(|other| *other != id);
        self.sim.say(format_args!("node {id} is removed"));
        let change = coracle::Change::Remove(NodeId(id));
        self.client().session().change_members(change).expect("a removal");
        self.until_settled();
    }

    fn transfer(&mut self) {
        let id = self.server();
        if self.sim.spec(id).entry.is_voter() && until_leader(self.sim) != id {
            self.sim.say(format_args!("node {id} is to lead"));
            let mut client = self.client();
            self.sim.until("it leads", || match client.session().transfer(Some(NodeId(id))) {
                Err(Failure::Refused(why)) if why.to_string().contains("up to date") => false,
                result => result.expect("a transfer") == NodeId(id),
            });
        }
    }

    fn expire(&mut self) {
        let mut client = self.client();
        client.change(&Change::new().set_for("brief", "", SECOND / 10)).expect("a TTL");
        self.sim.until("the key has expired", || client.value("brief").unwrap().is_none());
    }

    fn write(&mut self, change: &Change) {
        self.client().change(change).expect("a write");
    }

    fn until_settled(&self) {
        let sim = self.sim;
        sim.until("every member has its part and the log", || {
            let Some(leader) = sim.leader() else { return false };
            let listed = sim.members_at(leader);
            let is_settled = |id: &u32| {
                let (spec, Some(own)) = (sim.spec(*id), sim.status(*id)) else { return false };
                let part = if spec.entry.is_voter() { Part::Voter } else { Part::Learner };
                listed.iter().any(|it| (it.member, it.part) == (own.member, part))
                    && (spec.program == Program::Witness
                        || own.applied == status(sim, leader).last.index)
            };
            listed.len() == self.members.len() && self.members.iter().all(is_settled)
        });
    }

    fn server(&mut self) -> u32 {
        let mut servers = self.members.clone();
        servers.retain(|id| self.sim.spec(*id).program != Program::Witness);
        self.chance.pick(&servers)
    }

    fn client(&mut self) -> Client {
        let mut known = self.members.clone();
        known.sort_by_cached_key(|_| self.chance.number());
        let mut client = self.sim.client(&known);
        client.session().limit(20 * SECOND);
        client
    }

    /// Anything from a fraction of a round trip to many heartbeats.
    fn moment(&mut self) -> Duration {
        let longest = self.chance.pick(&[2_000, 30_000, 600_000]);
        Duration::from_micros(1 + self.chance.below(longest))
    }
}
