//! Scenarios in virtual time, and a slice of the seeds. A failing scenario prints its trace.

mod addresses;
mod bulk;
mod commit_index;
mod crowds;
mod distant;
mod divergence;
mod first_start;
mod founders;
mod full_disks;
mod handovers;
mod joining;
mod late_requests;
mod leases;
mod leaving;
mod long_log;
mod network;
mod other_cluster;
mod recovery;
mod removal;
mod replacing;
mod restarts;
mod restoring;
mod seeds;
mod services;
mod sessions;
mod slow_disks;
mod snapshots;
mod steady;
mod storage;
mod tokens;
mod waiting_locks;
mod warnings;
mod watches;
mod without_disks;
mod witnesses;

use std::time::Duration;

use coracle::{NodeId, Part, RoleName, Status, Ticks, Timing};
use coracle_product::{Entry, Program, Sim, Spec};
use coracle_store::Change;

/// Nodes 1 to 3 with disks, and one key.
fn trio(sim: &Sim) {
    sim.cluster(3, &Spec::default());
    set(sim, "key", "first");
}

/// Starts a new machine that asks `via` to join.
fn join(sim: &Sim, via: u32, is_voter: bool) -> u32 {
    let id =
        sim.install(Spec { entry: Entry::Joins { via: vec![via], is_voter }, ..Spec::default() });
    sim.start(id);
    id
}

fn all(sim: &Sim) -> Vec<u32> {
    (1..).take(sim.machines()).collect()
}

#[track_caller]
fn set(sim: &Sim, key: &str, value: &str) {
    sim.client(&all(sim)).change(&Change::new().set(key, value)).unwrap();
}

/// Reads a key through one member.
#[track_caller]
fn get(sim: &Sim, id: u32, key: &str) -> Option<String> {
    sim.client(&[id]).value(key).unwrap().map(|value| String::from_utf8(value).unwrap())
}

fn until_logged(sim: &Sim, id: u32, text: &str) {
    sim.until(&format!("node {id} logs: {text}"), || sim.log(id).contains(text));
}

/// Waits until the leader lists exactly the current incarnations of these nodes, as voters.
fn until_voters(sim: &Sim, ids: &[u32]) {
    let wanted = || ids.iter().map(|id| Some((sim.status(*id)?.member, Part::Voter)));
    sim.until(&format!("the voters are {ids:?}"), || {
        let listed = sim.leader().map(|leader| sim.members_at(leader)).unwrap_or_default();
        listed.iter().map(|it| Some((it.member, it.part))).eq(wanted())
    });
}

fn until_leader(sim: &Sim) -> u32 {
    sim.until("a node leads", || sim.leader().is_some());
    sim.leader().unwrap()
}

fn role(sim: &Sim, id: u32) -> RoleName {
    sim.status(id).unwrap().role
}

#[track_caller]
fn status(sim: &Sim, id: u32) -> Status {
    sim.status(id).unwrap()
}

/// Waits until all running servers have applied the leader's whole log.
fn until_settled(sim: &Sim) {
    sim.until("all have applied everything", || {
        let last = sim.leader().map(|leader| status(sim, leader).last.index);
        let servers = all(sim).into_iter().filter(|id| sim.spec(*id).program != Program::Witness);
        servers.filter_map(|id| sim.status(id)).all(|it| Some(it.applied) == last)
    });
}

/// Makes this member the leader.
fn hand_to(sim: &Sim, id: u32) {
    until_settled(sim);
    if until_leader(sim) != id {
        sim.until("its disk has caught up", || {
            status(sim, id).durable == status(sim, id).last.index
        });
        sim.client(&all(sim)).session().transfer(Some(NodeId(id))).unwrap();
    }
}

/// The other two of nodes 1 to 3.
fn others(id: u32) -> [u32; 2] {
    [id % 3 + 1, (id + 1) % 3 + 1]
}

/// Whether a member's status, as a client gets it, has a warning of this kind.
fn warns(sim: &Sim, id: u32, kind: &str) -> bool {
    let report = sim.client(&[id]).session().report().unwrap();
    report.warnings().iter().any(|warning| warning.kind == kind)
}

/// Servers 1 and 2, and the witness 3.
fn two_and_a_witness(sim: &Sim, spec: &Spec) {
    let entry = Entry::Forms { peers: vec![1, 2, 3], is_first_start: false };
    for program in [Program::Store, Program::Store, Program::Witness] {
        sim.install(Spec { program, entry: entry.clone(), ..spec.clone() });
    }
    (1..=3).for_each(|id| sim.start(id));
    sim.until("all follow a leader", || (1..=3).all(|id| status(sim, id).leader.is_some()));
    until_settled(sim);
}

/// Elections that take long enough to tell them from a handover.
fn slow_elections() -> Spec {
    let (election_min, election_max) = (Ticks(3_000_000), Ticks(5_000_000));
    let timing = Timing { election_min, election_max, ..Timing::from_heartbeat(Ticks(500_000)) };
    Spec { timing, ..Spec::default() }
}

const SECOND: Duration = Duration::from_secs(1);
const FOREVER: Duration = Duration::from_secs(3000);
