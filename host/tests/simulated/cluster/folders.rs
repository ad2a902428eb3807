//! The data directories of a cluster's nodes.

use super::*;
use crate::simulated::kit::{Folder, Process, eventually};

#[test]
fn nodes_that_are_all_killed_go_on_with_what_was_committed() {
    let (mut cluster, _) = cluster(&[]);
    answer(&mut cluster, "add 5", "committed: add 5 ");
    answer(&mut cluster, "set A 42", "committed: ");
    for id in 1..=3 {
        answer(&mut cluster, &format!("kill {id}"), &format!("killed node {id}; "));
    }
    answer(&mut cluster, "restart 2", "restarted node 2: it takes part; no node can lead: ");
    let restarted = answer(&mut cluster, "restart 3", "restarted node 3: it takes part; node ");
    assert_ne!(leader(&restarted), 1);
    answer(&mut cluster, "get A", "A = 42");
    answer(&mut cluster, "restart 1", "restarted node 1: it takes part; node ");
    answer(&mut cluster, "add 1", "committed: add 1 ");
    answer(&mut cluster, "get", "6");
}

#[test]
fn a_cluster_goes_on_from_its_folder() {
    let folder = Folder::new("cluster-goes-on");
    let kept = ["-n", "5", "--data-dir", folder.path()];
    let (mut first, _) = cluster(&kept);
    answer(&mut first, "add 7", "committed: add 7 ");
    first.kill();
    for life in 0..2 {
        let (mut later, nodes) = cluster(&kept[2..]);
        assert_eq!(nodes.len(), 5, "as many as the folder holds");
        answer(&mut later, "get", &(7 + life).to_string());
        answer(&mut later, "add 1", "committed: add 1 ");
        later.send("quit");
        assert!(later.status().success());
    }
    let mut wrong = Process::start(&["cluster", "-n", "3", "--data-dir", folder.path()]);
    assert_eq!(wrong.status().code(), Some(1));
    let why = format!("{} holds a cluster of 5 nodes, not of 3\n", folder.path());
    assert_eq!(wrong.errors(), format!("error: not started: {why}"));
}

#[test]
fn a_cluster_starts_without_a_node_that_another_terminal_has_removed() {
    let folder = Folder::default();
    let kept = ["--data-dir", folder.path()];
    let (mut first, _) = cluster(&kept);
    let server = table(&mut first, 3)[0].split_whitespace().nth(1).unwrap().to_owned();
    answer(&mut first, "add 7", "committed: ");
    answer(&mut first, "kill 3", "killed node 3");
    run(&["member", "remove", "3", "--servers", &server]).success();
    first.kill();

    let (mut later, _) = cluster(&kept);
    let note = "no longer a member: remove 3 deletes it";
    assert!(eventually(|| table(&mut later, 3)[2].ends_with(note)));
    later.send("restart 3");
    later.expect_error(&format!("refused: node 3 is {note}; nothing happened"));
    answer(&mut later, "get", "7");
    answer(&mut later, "remove 3", "removed: node 3 ");
    assert!(!fs::exists(folder.join("node-3")).unwrap());
}

#[test]
fn the_witness_stays_the_same_node_after_another_has_joined() {
    let folder = Folder::default();
    let kept = ["--witness", "--data-dir", folder.path()];
    let (mut first, _) = cluster(&kept);
    answer(&mut first, "join", "joined: node 4 ");
    first.kill();
    let (mut later, _) = cluster(&kept);
    later.send("transfer 3");
    later.expect_error("refused: the node is a witness");
}
