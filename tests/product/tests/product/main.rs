//! Scenarios in virtual time, and a slice of the seeds. A failing scenario prints its trace.

mod bulk;
mod divergence;
mod full_disks;
mod joining;
mod removal;
mod seeds;
mod services;
mod without_disks;

use coracle::{Part, RoleName};
use coracle_product::{Entry, Sim, Spec};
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
