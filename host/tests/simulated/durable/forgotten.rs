//! A member that is started without its `--data-dir`.

use crate::simulated::kit::{CALM, Cluster, Process, run};

#[test]
fn an_operator_may_have_it_taken_in_without() {
    let mut nodes = Cluster::of(3).durable().with(CALM).form();
    nodes.done(&["add", "7"]);
    let (leader, lost) = forget_one(&mut nodes);
    nodes[leader].expect_error("see `coracle member replace`");
    let (id, address) = ((lost + 1).to_string(), nodes.server(lost));
    // The node without a directory is asked first, and must leave the decision to the leader.
    let servers = format!("{address},{}", nodes.server(leader));
    let ended = run(&["member", "replace", &id, &address, "--servers", &servers]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.output.contains(&format!("promoted: node {id}")), "{ended:?}");
    nodes.settle();
    assert_eq!(nodes.value(lost), "7");
}

/// Starts a follower again, without its directory. The places of the leader and of that one.
fn forget_one(nodes: &mut Cluster) -> (usize, usize) {
    let leader = nodes.leader();
    let lost = (leader + 1) % 3;
    nodes[lost].kill();
    let mut arguments = nodes.arguments(lost);
    let at = arguments.iter().position(|it| it == "--data-dir").expect("it has one");
    arguments.drain(at..at + 2);
    nodes.adopt(lost, Process::start(&arguments));
    (leader, lost)
}
