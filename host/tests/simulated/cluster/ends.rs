//! Nothing that a cluster starts is left behind, however it ends.

use super::*;

#[test]
fn the_end_of_input_ends_it_well() {
    let (mut cluster, nodes) = cluster(&["-n", "1"]);
    assert_eq!(nodes.len(), 1);
    cluster.send("add 3");
    cluster.send("get");
    cluster.end_input();
    assert!(cluster.status().success());
    assert!(cluster.rest().ends_with("\n3\n"));
    assert!(nodes.into_iter().all(has_ended));
}

#[test]
fn quitting_ends_paused_nodes_too() {
    let (mut cluster, nodes) = cluster(&[]);
    answer(&mut cluster, "pause 1", "paused node 1: ");
    cluster.send("quit");
    assert!(cluster.status().success());
    assert!(nodes.into_iter().all(has_ended));
}
