//! The choice of the log level.

use crate::kit::{Cluster, Process, free_ports, run};

#[test]
fn a_log_is_quiet_unless_it_is_asked_for() {
    let trio = Cluster::steady(&[]);
    trio.done(&["add", "1"]);
    assert!(trio.processes().all(|node| node.errors().is_empty()));
    let [port, other] = free_ports();
    let (port, other) = (port.to_string(), other.to_string());
    let arguments = ["node", "-m", &port, "-o", &other];
    let started = format!("Node {port} started on port {port}");
    let environment = [("RUST_LOG", "info")];
    Process::start_in(&arguments, &environment).expect_error(&started);
    let off = [&arguments[..], &["--log", "off"]].concat();
    let mut silent = Process::start_in(&off, &environment);
    silent.line();
    silent.end_input();
    assert!(silent.status().success());
    assert_eq!(silent.errors(), "");
    assert_eq!(run(&["node", "-m", &port, "-o", &other, "--log", "loud"]).code, Some(2));
}
