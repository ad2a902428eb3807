//! Checks that a member's loop allocates nothing for a client's command, with a counting allocator
//! and three members on the loopback interface.

use std::thread;
use std::time::Duration;

use coracle::Key;
use coracle_kit::allocations::{Counting, count};
use coracle_machines::{LIMIT_BYTES, Machine, Number, Slot};
use coracle_udp::ports::free_ports;

use super::Steps;
use super::calls::{Clients, cluster};
use crate::addressing::roster::Roster;
use crate::keys::keyring::Keyring;
use crate::server::Server;

pub type Store = Machine<Box<[u8]>, Box<[Slot]>, LIMIT_BYTES, LIMIT_BYTES>;

/// A small key-value store with an integer.
pub fn store() -> Store {
    Machine::new(vec![0; 4096].into(), vec![Slot::EMPTY; 64].into(), Number::default())
}

/// One of three members on these ports, with its loop.
pub fn member(ports: [u16; 3], place: usize) -> Steps<Store> {
    server(ports, place).open().unwrap()
}

fn server(ports: [u16; 3], place: usize) -> Server<Store> {
    let others: Vec<u16> = ports.iter().copied().filter(|other| *other != ports[place]).collect();
    let roster = Roster::of_ports(ports[place], &others);
    Server::new(store()).roster(roster).memory().heartbeat(Duration::from_millis(20))
}

#[test]
fn a_member_opens_on_half_of_the_stack_that_threads_have() {
    let sealed = server(free_ports(), 0).keys(Keyring::new(&[Key::Member([7; 32])]));
    for server in [server(free_ports(), 0), sealed] {
        let small = thread::Builder::new().stack_size(1 << 20);
        let opened = small.spawn(|| server.open().unwrap().poll().unwrap());
        assert_eq!(opened.unwrap().join().unwrap(), None);
    }
}

#[test]
fn members_allocate_nothing_for_a_command() {
    let before = count();
    drop(std::hint::black_box(Vec::<u8>::with_capacity(1)));
    assert_eq!(count(), before + 1, "the allocator counts");
    let ports = free_ports();
    let mut members = cluster(ports);
    let mut clients = Clients::new(1, &ports);
    // The first commands find the leader and open the session.
    (0..50).for_each(|_| _ = clients.command(&mut members));
    let mut commands: Vec<u64> = (0..1000).map(|_| clients.command(&mut members)).collect();
    // Periodic maintenance may allocate, and coincides with a few commands.
    commands.sort_unstable();
    assert_eq!(commands[900], 0, "one command in ten has members allocate something");
}

#[global_allocator]
static COUNTING: Counting = Counting;
