//! A few runs of the real program for `cargo test`. They need no other tool and no privileges.

mod kit;

use kit::{Cluster, Process, base_port};

/// Sends a line to a prompt, and checks how the answer starts.
#[track_caller]
fn ask(prompt: &mut Process, line: &str, start: &str) {
    prompt.send(line);
    let answer = prompt.line();
    assert!(answer.starts_with(start), "{line}: {answer}");
}

#[test]
fn a_cluster_keeps_its_value_when_the_leader_is_killed() {
    let mut cluster = Process::start(&["cluster", "--base-port", &base_port()]);
    while !cluster.line().starts_with("ready: ") {}
    ask(&mut cluster, "add 5", "committed: add 5");
    ask(&mut cluster, "kill leader", "killed node ");
    ask(&mut cluster, "add 1", "committed: add 1");
    cluster.send("get");
    cluster.expect("6");
    cluster.send("quit");
    assert!(cluster.status().success(), "{}", cluster.errors());
}

#[test]
fn a_durable_node_keeps_its_keys_when_it_is_killed() {
    let mut cluster = Cluster::of(1).durable().form();
    cluster.done(&["set", "colour", "blue"]);
    cluster[0].kill();
    cluster.start(0);
    assert_eq!(cluster.client(&["get", "colour"]).success(), "colour = blue\n");
}

#[test]
fn an_unknown_option_is_named_and_refused() {
    let mut node = Process::start(&["node", "--no-such-option"]);
    assert_eq!(node.status().code(), Some(2));
    assert!(node.errors().contains("--no-such-option"), "{}", node.errors());
}
