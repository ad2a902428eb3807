//! Checks that the clock is read between receiving a datagram and handling it. The process may have
//! been stopped in between, for longer than a lease.

use std::thread;
use std::time::Duration;

use coracle::Ticks;
use coracle_udp::ports::free_ports;

use super::allocations::member;
use crate::addressing::loopback;
use crate::shell::event_loop::bind;

#[test]
fn a_datagram_finds_a_member_that_knows_the_time() {
    let ports = free_ports();
    let mut member = member(ports, 0);
    let sender = bind(loopback(0), Duration::ZERO).unwrap();
    // Loopback delivery is immediate.
    sender.send_to(b"anything", loopback(ports[0])).unwrap();
    member.pass_time().unwrap();
    let before = member.member.now();
    thread::sleep(Duration::from_millis(30));
    member.receive();
    let after = member.member.now();
    assert!(after.since(before) >= Ticks(30_000), "{before:?} to {after:?}");
}
