//! A second process with a copy of a member's directory, as after a virtual machine was cloned.

use std::fs;
use std::path::Path;

use crate::kit::{Cluster, Folder, Process, eventually, free_port, status};

#[test]
fn a_clone_of_a_follower_loses_its_identity_even_in_an_idle_cluster() {
    clone_is_stopped(0);
}

#[test]
fn a_stale_clone_of_the_leader_loses_its_identity() {
    clone_is_stopped(2);
}

/// Node 3 is cloned, and then the node at this place leads.
fn clone_is_stopped(leader: usize) {
    // With slow elections, the other follower has not heard the original lately when the clone speaks.
    let mut nodes = Cluster::of(3).durable().with(&["--election", "1500ms..2s"]).form();
    nodes.hand_to(0);
    nodes.done(&["add", "1"]);
    nodes.settle();
    nodes[2].kill();
    let (folder, port) = (Folder::new("clone"), free_port());
    restore(Path::new(folder.path()), &nodes.files(2));
    nodes.start(2);
    nodes.hand_to(leader);
    nodes.settle();
    let original = nodes.status_of(2)["incarnation"].clone();

    let mut line = nodes.arguments(2);
    for (flag, value) in
        [("--listen", format!("127.0.0.1:{port}")), ("--data-dir", folder.path().to_owned())]
    {
        let at = line.iter().position(|word| word == flag).unwrap();
        line[at + 1] = value;
    }
    let mut clone = Process::start(&line);
    clone.expect_error("node 3 went back in time");
    clone.expect_error("give this copy another id");
    assert_eq!(clone.status().code(), Some(1));

    // A supervisor starts it again.
    let _clone = Process::start(&line);
    assert!(eventually(|| status(port).is_some_and(|it| it["role"] == "blank")));
    assert!(Path::new(folder.path()).join("rolled-back/state").exists());
    nodes[0].expect_error("node 3 sends from two addresses");

    // The original still counts, also in an election beside the clone.
    nodes.hand_to(0);
    nodes[0].kill();
    assert!(eventually(|| nodes.client(&["set", "key", "value"]).code == Some(0)));
    assert_eq!(nodes.status_of(2)["incarnation"], original);
}

fn restore(directory: &Path, files: &[(String, Vec<u8>)]) {
    if directory.exists() {
        fs::remove_dir_all(directory).unwrap();
    }
    fs::create_dir_all(directory).unwrap();
    for (name, bytes) in files {
        fs::write(directory.join(name), bytes).unwrap();
    }
}
