//! Founders that lose their directories after their cluster has outgrown them.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::{Cluster, signal};
use crate::process::{Process, eventually};
use crate::trio::run;

#[test]
fn a_lone_founder_without_its_directory_joins_its_cluster_again() {
    founders_come_back(grown::<3>("outgrown-one", 1), 1);
}

#[test]
fn two_founders_without_their_directories_join_their_cluster_again() {
    founders_come_back(grown::<5>("outgrown-two", 2), 2);
}

fn founders_come_back(mut nodes: Cluster, founders: usize) {
    nodes.done(&["add", "7"]);
    let epoch = nodes.status_of(0)["epoch"].clone();
    (0..founders).for_each(|place| wipe(&mut nodes, place));
    nodes.leader();
    (0..founders).for_each(|place| start(&mut nodes, place, founders));
    for place in 0..founders {
        let status = nodes.until(place, "ready", |status| status["condition"] == "ready");
        assert_eq!(status["epoch"], epoch);
        nodes.node(place).expect_error("joins that cluster again, and starts no new one");
    }
    // The founders have their votes again.
    nodes.kill(founders);
    nodes.done(&["add", "1"]);
    assert_eq!(nodes.value(0), "8");
}

#[test]
fn a_founder_starts_no_cluster_beside_one_that_lacks_a_majority() {
    let mut nodes = grown::<2>("outgrown-pair", 1);
    wipe(&mut nodes, 0);
    nodes.until(1, "without a leader", |status| status["leader"].is_null());
    start(&mut nodes, 0, 1);
    nodes.node(0).expect_error("an existing cluster has it as a member, so it starts no new one");
    assert_eq!(nodes.status_of(0)["role"], "blank");
}

#[test]
fn two_clusters_at_one_address_both_raise_an_alarm_and_go_on() {
    let mut nodes = grown::<3>("outgrown-stray", 1);
    wipe(&mut nodes, 0);
    // The founder hears nobody while it listens.
    (1..3).for_each(|place| signal(nodes.node(place), Signal::STOP));
    start(&mut nodes, 0, 1);
    nodes.until(0, "leading", |status| status["role"] == "leader");
    (1..3).for_each(|place| signal(nodes.node(place), Signal::CONT));

    let has_alarm = |status: &Value| {
        status["warnings"].as_array().unwrap().iter().any(|it| it["kind"] == "other_cluster")
    };
    nodes.until(0, "alarmed", has_alarm);
    nodes.node(0).expect_error("belongs to another cluster");
    assert!(eventually(|| (1..3).any(|place| {
        let warns = nodes.node(place).errors().contains("node 1 belongs to another cluster");
        warns && nodes.status(place).is_some_and(|status| has_alarm(&status))
    })));
    let living = format!("{},{}", address(&nodes, 1), address(&nodes, 2));
    let ended = run(&["client", "--servers", &living, "add", "1"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

/// A cluster that the first nodes have founded, and the others have joined.
pub fn grown<const N: usize>(name: &str, founders: usize) -> Cluster {
    let mut nodes = Cluster::blank::<N>(name);
    (0..founders).for_each(|place| start(&mut nodes, place, founders));
    nodes.leader();
    for place in founders..N {
        start(&mut nodes, place, founders);
        nodes.until(place, "a voter", |status| status["condition"] == "ready");
    }
    nodes
}

/// Starts a node with its usual command line.
pub fn start(nodes: &mut Cluster, place: usize, founders: usize) {
    let mut line = vec![
        "node".to_owned(),
        format!("--id={}", place + 1),
        format!("--listen={}", address(nodes, place)),
        format!("--data-dir={}", nodes.data(place).display()),
    ];
    if place < founders {
        let peers = (0..founders).filter(|other| *other != place);
        line.extend(peers.map(|other| format!("--peer={}={}", other + 1, address(nodes, other))));
    } else {
        line.push(format!("--join={}", address(nodes, 0)));
    }
    nodes.nodes[place] = Some(Process::start(&line));
}

fn wipe(nodes: &mut Cluster, place: usize) {
    nodes.kill(place);
    fs::remove_dir_all(nodes.data(place)).unwrap();
}

fn address(nodes: &Cluster, place: usize) -> String {
    format!("127.0.0.1:{}", nodes.ports[place])
}
