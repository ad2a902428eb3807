//! Checks that a member sends its datagrams before any other work, since peers wait for them.

use std::time::{Duration, Instant};

use coracle_udp::ports::free_ports;

use super::allocations::member;
use crate::addressing::loopback;
use crate::shell::event_loop::bind;

#[test]
fn datagrams_have_left_when_a_member_was_polled() {
    let ports = free_ports();
    let other = bind(loopback(ports[1]), Duration::ZERO).unwrap();
    other.set_nonblocking(true).unwrap();
    let mut member = member(ports, 0);
    let start = Instant::now();
    // It is alone, and contacts its peers.
    while member.traffic().counted().sent == 0 {
        assert!(start.elapsed() < Duration::from_secs(20), "it asks nobody");
        member.wait().unwrap();
        member.pass_time().unwrap();
        member.receive();
        assert_eq!(member.poll().unwrap(), None);
    }
    // Loopback delivery is immediate.
    other.recv(&mut [0; 1500]).unwrap();
}
