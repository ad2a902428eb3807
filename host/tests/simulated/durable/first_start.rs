//! The first start of nodes with directories, without one of them.

use crate::simulated::kit::{Cluster, Process};

#[test]
fn a_node_that_is_in_a_cluster_says_that_its_first_start_is_over() {
    let mut nodes = Cluster::of(3).durable().with(&["--first-start", "--log=info"]);
    nodes.start(0);
    nodes.start(1);
    nodes.leader();
    nodes.done(&["add", "3"]);
    nodes.kill_all();
    nodes.start(0);
    nodes[0].expect_error("the option for a first start is no longer needed; remove it");
    nodes.start(1);
    nodes.leader();
    assert_eq!(nodes.done(&["get"]), "3");
}

#[test]
fn a_first_start_needs_a_directory() {
    let line = ["node", "-m", "8001", "-o", "8002", "8003", "--first-start"];
    let mut node = Process::start(&line);
    assert_eq!(node.status().code(), Some(2));
    node.expect_error("--data-dir <DIR>");
}
