//! The effect of signals on a node.

use crate::kit::{Cluster, Signal, status};

fn term(port: u16) -> Option<u64> {
    status(port)?["term"].as_u64()
}

/// Election timeouts long enough to distinguish a handover from an election.
const SLOW: [&str; 5] = ["--heartbeat", "500ms", "--election", "3s..5s", "--log=info"];

#[test]
fn a_leader_that_a_signal_ends_hands_over_first() {
    for kind in [Signal::TERM, Signal::INT] {
        let mut trio = Cluster::trio(&SLOW);
        trio.done(&["add", "5"]);
        let leader = trio.leader();
        let before = term(trio.ports[leader]).expect("a status");
        trio[leader].signal(kind);
        assert_eq!(trio[leader].status().code(), Some(0));
        let errors = trio[leader].errors();
        let successor = trio.leader();
        let (id, next) = (trio.ports[leader], trio.ports[successor]);
        assert_ne!(leader, successor);
        assert!(errors.contains(&format!("Node {id} hands leadership over to node ")), "{errors}");
        assert!(errors.contains(&format!("Node {id} ends: node {next} leads")), "{errors}");
        assert_eq!(trio.done(&["get"]), "5");
        assert_eq!(term(next), Some(before + 1), "one election");
    }
}

#[test]
fn without_a_console_a_node_outlives_its_input_prints_nothing_and_hands_over_at_a_signal() {
    let mut trio = Cluster::trio(&[&SLOW[..], &["--no-console"]].concat());
    (0..3).for_each(|place| trio[place].end_input());
    trio.done(&["add", "5"]);
    let leader = trio.leader();
    trio[leader].signal(Signal::TERM);
    assert_eq!(trio[leader].status().code(), Some(0));
    let (id, errors) = (trio.ports[leader], trio[leader].errors());
    assert!(errors.contains(&format!("Node {id} hands leadership over to node ")), "{errors}");
    assert_eq!(trio[leader].rest(), "");
    assert_eq!(trio.done(&["get"]), "5");
}

#[test]
fn a_follower_that_a_signal_ends_changes_nothing() {
    let mut trio = Cluster::steady(&["--log=info"]);
    let leader = trio.leader();
    let place = (leader + 1) % 3;
    let before = term(trio.ports[leader]);
    trio[place].signal(Signal::TERM);
    assert_eq!(trio[place].status().code(), Some(0));
    let errors = trio[place].errors();
    let line = format!("Node {} ends: a signal asks for it", trio.ports[place]);
    assert!(errors.contains(&line), "{errors}");
    trio.done(&["add", "1"]);
    assert_eq!(term(trio.ports[leader]), before);
}

#[test]
fn a_second_signal_ends_a_leader_at_once() {
    let mut trio = Cluster::trio(&SLOW);
    let leader = trio.leader();
    // Nodes that are stopping do not take over.
    (0..3).for_each(|place| trio[place].signal(Signal::STOP));
    // Both signals are pending when it resumes.
    for kind in [Signal::TERM, Signal::INT, Signal::CONT] {
        trio[leader].signal(kind);
    }
    assert_eq!(trio[leader].status().code(), Some(130), "{}", trio[leader].errors());
    assert!(trio[leader].errors().contains("ended by a second signal"));
}
