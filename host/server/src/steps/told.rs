//! A member is told the time after a datagram was taken and before it gets it: the process may have
//! been stopped in between, for longer than a lease lasts.

use std::thread;
use std::time::Duration;

use coracle::Ticks;

use super::allocations::{member, ports};
use crate::address::loopback;
use crate::event_loop::bind;

#[test]
fn a_datagram_finds_a_member_that_knows_the_time() {
    let ports = ports();
    let mut member = member(ports, 0);
    let sender = bind(loopback(0), Duration::ZERO).unwrap();
    // On the loopback interface it has arrived when it is sent.
    sender.send_to(b"anything", loopback(ports[0])).unwrap();
    member.pass_time().unwrap();
    let before = member.member.now();
    thread::sleep(Duration::from_millis(30));
    member.receive();
    let after = member.member.now();
    assert!(after.since(before) >= Ticks(30_000), "{before:?} to {after:?}");
}
