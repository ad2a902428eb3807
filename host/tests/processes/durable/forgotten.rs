//! A member that is started without its `--data-dir`.

use super::Cluster;
use crate::kit::{Process, run};

#[test]
fn an_operator_may_have_it_taken_in_without() {
    let mut nodes = Cluster::form::<3>("forgotten-asked");
    nodes.done(&["add", "7"]);
    let (leader, lost) = forget_one(&mut nodes);
    nodes.node(leader).expect_error("see `coracle member replace`");
    let (id, address) = ((lost + 1).to_string(), format!("127.0.0.1:{}", nodes.ports[lost]));
    let ended = run(&["member", "replace", &id, &address, "--servers", &nodes.servers()]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.output.contains(&format!("promoted: node {id}")), "{ended:?}");
    nodes.settle();
    assert_eq!(nodes.value(lost), "7");
}

/// Starts a follower again, without its directory. The places of the leader and of that one.
fn forget_one(nodes: &mut Cluster) -> (usize, usize) {
    let leader = nodes.leader();
    let lost = (leader + 1) % 3;
    nodes.kill(lost);
    let mut arguments = nodes.arguments(lost);
    let at = arguments.iter().position(|it| it == "--data-dir").expect("it has one");
    arguments.drain(at..at + 2);
    nodes.nodes[lost] = Some(Process::start(&arguments));
    (leader, lost)
}
