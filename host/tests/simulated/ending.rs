//! The effect on a node of a closed terminal, the end of its input, and `nohup`.

use crate::simulated::kit::{Cluster, Process, eventually, free_ports};

/// Election timeouts long enough to distinguish a handover from an election.
const SLOW: [&str; 5] = ["--heartbeat", "500ms", "--election", "3s..5s", "--log=info"];

#[test]
fn a_leader_whose_console_ends_hands_over_first() {
    let mut trio = Cluster::trio(&SLOW);
    trio.done(&["add", "5"]);
    let leader = trio.leader();
    trio[leader].end_input();
    assert_eq!(trio[leader].status().code(), Some(0));
    let (id, errors) = (trio.ports[leader], trio[leader].errors());
    assert!(errors.contains(&format!("Node {id} hands leadership over to node ")), "{errors}");
    assert!(errors.contains("its console has ended"), "{errors}");
    assert_eq!(trio.done(&["get"]), "5");
}

#[test]
fn the_end_of_input_ends_a_node_though_a_command_waits() {
    let [port, other] = free_ports();
    let mut node = Process::start(&["node", "-m", &port.to_string(), "-o", &other.to_string()]);
    node.send("add 1");
    node.expect_error("waiting for ");
    node.end_input();
    assert_eq!(node.status().code(), Some(0));
    let errors = node.errors();
    assert!(errors.contains("while a command waits: its outcome is unknown"), "{errors}");
}

#[test]
fn the_commands_of_a_script_wait_for_the_other_nodes() {
    let ports: [u16; 2] = free_ports();
    let [port, other] = ports.map(|port| port.to_string());
    let mut node = Process::start(&["node", "-m", &port, "-o", &other]);
    node.send("add 7");
    node.send("get");
    node.end_input();
    node.expect_error("waiting for ");
    // For longer than the end of input lets other commands wait.
    assert!(eventually(|| node.errors().matches("waiting for ").count() > 2));
    let _other = Process::start(&["node", "-m", &other, "-o", &port, "--no-console"]);
    assert_eq!(node.status().code(), Some(0));
    let output = node.rest();
    assert!(output.contains("* commit command: add 7\n"), "{output}");
    assert!(output.contains("* current value is: 7\n7\n"), "{output}");
}

#[test]
fn a_node_without_any_input_ends_and_says_what_was_meant() {
    let [port, other] = free_ports();
    let mut node = Process::start(&["node", "-m", &port.to_string(), "-o", &other.to_string()]);
    node.end_input();
    assert_eq!(node.status().code(), Some(0));
    let errors = node.errors();
    assert!(errors.contains("--no-console"), "{errors}");
}

#[test]
fn a_service_that_is_to_join_asks_until_the_members_are_there() {
    let [first, second] = free_ports::<2>().map(|port| format!("127.0.0.1:{port}"));
    let line = ["node", "--no-console", "--id=2", "--listen", &second, "--join", &first];
    let service = Process::start(&[&line[..], &["--learner", "--log=info"]].concat());
    service.expect_error("; this node keeps trying");
    let _member = Process::start(&["node", "--no-console", "--id=1", "--listen", &first]);
    service.expect_error("Node 2 has caught up: it has everything up to index ");
}
