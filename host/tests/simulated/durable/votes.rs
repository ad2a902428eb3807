//! A durable node's log messages about its votes.

use serde_json::Value;

use crate::simulated::kit::{Cluster, STEADY, eventually};

/// Section 5.4.1: a voter refuses a candidate that lacks entries, and its log says so.
#[test]
fn a_node_that_lacks_entries_is_refused_a_vote_for_that_reason() {
    let mut nodes = Cluster::of(3).durable().with(&["--log", "debug"]).form();
    let behind = (nodes.leader() + 1) % 3;
    nodes[behind].kill();
    nodes.done(&["add", "7"]);
    let voter = nodes.running()[0];
    nodes.kill_all();
    nodes.start(behind);
    nodes.until(behind, "a candidate", stands(1));
    // The voter must not win before the other node has asked it.
    nodes.start_with(voter, STEADY);
    let refused = |line: &str| {
        line.contains(&format!("sent to Node {}: pre-vote refused for term ", behind + 1))
            && line.contains(", since its own log is newer: it ends with ")
    };
    let node = &mut nodes[voter];
    assert!(eventually(|| node.errors().lines().any(refused)), "{}", node.errors());
    nodes.start_all();
    nodes[voter].kill();
    nodes.leader();
    assert_eq!(nodes.done(&["get"]), "7", "any leader has it");
}

/// Whether a node has asked so often whether it would be elected.
fn stands(rounds: u64) -> impl Fn(&Value) -> bool {
    move |status| status["counters"]["pre_elections"].as_u64() >= Some(rounds)
}
