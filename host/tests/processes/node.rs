//! `coracle node` with busy ports, closed pipes, signals and wrong usage.

use std::net::UdpSocket;

use crate::kit::console::{arguments, node};
use crate::kit::{Process, Signal, eventually, free_port, free_ports, loopback};

#[test]
fn a_termination_signal_ends_a_node_at_once_though_a_command_waits() {
    let ports: [u16; 3] = free_ports();
    let mut node = node(&ports, 0, "0");
    for _ in 0..3 {
        node.line();
    }
    node.send("add 1");
    node.signal(Signal::TERM);
    assert_eq!(node.status().code(), Some(0));
    let printed = node.rest() + &node.errors();
    assert!(!printed.contains("no answer within"), "the command timed out first: {printed}");
}

#[test]
fn a_port_that_stays_in_use_is_an_error() {
    let taken = UdpSocket::bind(loopback(free_port())).unwrap();
    let port = taken.local_addr().unwrap().port();
    let [other] = free_ports();
    let mut node = node(&[port, other], 0, "0");
    assert_eq!(node.status().code(), Some(1));
    let errors = node.errors();
    assert!(errors.contains(&format!("port {port}")), "{errors}");
    assert!(errors.contains("in use"), "{errors}");
    assert_eq!(node.rest(), "");
}

#[test]
fn a_port_that_becomes_free_is_taken() {
    let taken = UdpSocket::bind(loopback(free_port())).unwrap();
    let port = taken.local_addr().unwrap().port();
    let [other] = free_ports();
    let mut node = node(&[port, other], 0, "3");
    node.expect_error("in use");
    drop(taken);
    node.expect(&format!("* start node {port} with init value 3"));
}

#[test]
fn a_closed_output_ends_a_node() {
    // A lone node answers commands, so it writes again even if its prompt preceded the close.
    let ports: [u16; 1] = free_ports();
    let mut mute = Process::start_mute(&arguments(&ports, 0, []));
    mute.close_output();
    assert!(eventually(|| !mute.is_running() || !mute.try_send("add 1")));
    let status = mute.status();
    assert!(status.success(), "{status}: {}", mute.errors());
    assert_eq!(mute.errors(), "");
}

#[test]
fn wrong_usage_has_a_status_of_its_own() {
    for arguments in [
        &["node"][..],
        &["node", "-m", "8001"],
        &["node", "-m", "8001", "-o", "8001"],
        &["node", "-m", "8001", "-o", "8002", "8002"],
        &["node", "-i", "four", "-m", "8001", "-o", "8002"],
        &["node", "-m", "8001", "-o", "8002", "--frob"],
        &["frob"],
        &[],
    ] {
        let mut process = Process::start(arguments);
        assert_eq!(process.status().code(), Some(2), "{arguments:?}");
        assert_eq!(process.rest(), "", "{arguments:?}");
        assert!(!process.errors().is_empty(), "{arguments:?}");
    }
}
