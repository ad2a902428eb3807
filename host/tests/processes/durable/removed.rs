//! A member that is removed while it is away, and learns of it when it is back.

use std::thread;
use std::time::Duration;

use coracle::Change;
use coracle_server::Session;
use coracle_server::address::{encode, loopback, server};
use rustix::process::Signal;

use super::{Cluster, signal};
use crate::process::{Process, awaited, eventually, free_ports};
use crate::scratch::Folder;
use crate::trio::run;

#[test]
fn a_node_that_was_removed_while_it_was_away_ends_when_it_is_back() {
    let mut nodes = Cluster::form::<3>("removed");
    nodes.kill(2);
    remove(&nodes, "3");

    // Without a majority no list of members is believed.
    nodes.kill(1);
    nodes.until(0, "without a leader", |status| status["leader"].is_null());
    nodes.start(2);
    nodes.until(2, "so long without a leader that it has asked", |status| {
        status["warnings"][0]["for"].as_u64().is_some_and(|span| span > 6_000_000)
    });
    assert!(nodes.node(2).is_running());
    nodes.kill(2);

    nodes.start(1);
    nodes.done(&["set", "key", "value"]);
    thread::sleep(FAREWELL);
    nodes.start(2);
    assert_eq!(nodes.node(2).status().code(), Some(0));
    let errors = nodes.node(2).errors();
    assert!(errors.contains("Node 3 was removed from its cluster while it heard no"), "{errors}");
    assert!(errors.contains("Node 3 is no longer a member of the cluster"), "{errors}");
}

#[test]
fn a_node_that_has_joined_and_was_removed_while_it_was_away_ends_too() {
    a_learner_comes_back_and_ends(|_| {});
}

/// A new leader sends it the entry that removes it. That does not end a node that has asked to join.
#[test]
fn a_node_that_has_joined_ends_also_when_it_has_applied_its_removal() {
    a_learner_comes_back_and_ends(|nodes| {
        let lead = || run(&["transfer", "--servers", &nodes.servers()]);
        assert!(eventually(|| lead().code == Some(0)));
    });
}

#[test]
fn a_node_that_is_removed_before_it_has_caught_up_ends_too() {
    let nodes = Cluster::form::<3>("removed-early");
    let ([port], folder) = (free_ports(), Folder::new("early"));
    let listen = format!("127.0.0.1:{port}");
    let line = ["node", "--id=4", "--listen", &listen, "--wait-to-be-added"];
    let mut learner = Process::start(&[&line[..], &["--data-dir", folder.path()]].concat());
    let session = |port| Session::new(&[server(loopback(port))]).unwrap();
    let member = awaited(|| session(port).status(0).ok()).expect("it answers").member;
    // It gets the leader's first datagrams when nothing follows them any more.
    signal(&learner, Signal::STOP);
    let mut session = session(nodes.ports[0]);
    let sizes = session.members().unwrap().members[0].sizes;
    let address = encode(loopback(port));
    session.change_members(Change::Add { member, sizes, address, is_voter: false }).unwrap();
    remove(&nodes, "4");
    thread::sleep(FAREWELL);
    signal(&learner, Signal::CONT);
    assert_eq!(learner.status().code(), Some(0));
    learner.expect_error("Node 4 was removed from its cluster");
}

#[track_caller]
fn a_learner_comes_back_and_ends(meanwhile: impl FnOnce(&Cluster)) {
    let nodes = Cluster::form::<3>("removed-learner");
    let ([port], folder) = (free_ports(), Folder::new("learner"));
    let (listen, servers) = (format!("127.0.0.1:{port}"), nodes.servers());
    let line = ["node", "--id=4", "--listen", &listen, "--join", &servers, "--learner"];
    let line = [&line[..], &["--data-dir", folder.path(), "--log=info"]].concat();
    let mut learner = Process::start(&line);
    learner.expect_error("Node 4 has caught up");
    learner.kill();
    remove(&nodes, "4");
    thread::sleep(FAREWELL);
    let mut learner = Process::start(&line);
    learner.expect_error("Node 4 started on port");
    meanwhile(&nodes);
    assert_eq!(learner.status().code(), Some(0));
    learner.expect_error("Node 4 was removed from its cluster while it heard no leader");
}

#[track_caller]
fn remove(nodes: &Cluster, id: &str) {
    let ended = run(&["member", "remove", id, "--servers", &nodes.servers()]);
    assert!(ended.output.starts_with(&format!("removed: node {id} (version ")), "{ended:?}");
}

/// A leader tells members for a shorter time that they have lost their place.
const FAREWELL: Duration = Duration::from_secs(2);
