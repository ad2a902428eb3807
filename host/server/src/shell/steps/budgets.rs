//! Checks that a round leaves slow work for the next one, so that heartbeats and votes get their
//! turn. A busy machine only makes that work slower.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use std::{iter, thread};

use coracle::{BadSnapshot, ClientEvent, Condition, Full, Sink, Source, StateMachine, Ticks};
use coracle_udp::ports::free_ports;

use super::Steps;
use crate::addressing::loopback;
use crate::addressing::roster::{Roster, servers_on};
use crate::datagram::filter::{Filter, Way};
use crate::platform::client;
use crate::server::Server;
use crate::shell::event_loop::bind;

#[test]
fn a_round_receives_only_some_of_the_datagrams_that_are_slow_to_handle() {
    let [port] = free_ports();
    let mut member = server(port).filter(SlowFilter).open().unwrap();
    let sender = socket();
    // Loopback delivery is immediate.
    (0..WAITING).for_each(|_| _ = sender.send_to(b"anything", loopback(port)).unwrap());
    let undecodable = |member: &Steps<SlowMachine>| member.node().status().counters.undecodable;
    member.pass_time().unwrap();
    member.receive();
    let received = undecodable(&member);
    assert!((1..=7).contains(&received), "{received} datagrams in one round");
    (1..WAITING).for_each(|_| member.receive());
    assert_eq!(usize::try_from(undecodable(&member)), Ok(WAITING));
}

#[test]
fn a_round_sends_only_some_of_the_answers_that_are_slow_to_compute_and_the_next_follows_at_once() {
    let [port] = free_ports();
    let mut member = server(port).open().unwrap();
    let start = Instant::now();
    while member.node().status().condition != Condition::Ready {
        assert!(start.elapsed() < Duration::from_secs(20), "it is never ready");
        member.wait().unwrap();
        member.pass_time().unwrap();
        member.poll().unwrap();
    }
    let clients = socket();
    for _ in 0..WAITING {
        let (mut client, mut buffer) = (client(&servers_on(&[port])).unwrap(), [0; 1500]);
        client.query(&[]).unwrap();
        let Some(ClientEvent::Send { to, datagram }) = client.poll(&mut buffer) else {
            panic!("the client sends nothing");
        };
        clients.send_to(datagram, to).unwrap();
    }
    member.wait().unwrap();
    (0..WAITING).for_each(|_| member.receive());

    let mut left = WAITING;
    while left > 0 {
        member.poll().unwrap();
        let answers = iter::from_fn(|| clients.recv(&mut [0; 1500]).ok()).count();
        assert!((1..=16).contains(&answers), "{answers} answers in one round");
        left -= answers;
        let is_due = member.member.deadline().is_some_and(|due| due <= member.member.now());
        assert!(left == 0 || is_due, "{left} answers wait for a timer");
    }
}

/// The only member of a cluster.
fn server(port: u16) -> Server<SlowMachine> {
    Server::new(SlowMachine).roster(Roster::of_ports(port, &[])).memory()
}

fn socket() -> UdpSocket {
    let socket = bind(loopback(0), Duration::ZERO).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}

struct SlowMachine;

impl StateMachine for SlowMachine {
    type Command<'a> = ();
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, (): ()) {}

    fn query(&self, (): &()) {
        thread::sleep(COST);
    }

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }
}

struct SlowFilter;

impl Filter for SlowFilter {
    fn admits(&mut self, _: Way, _: SocketAddr, _: &[u8], _: Ticks) -> bool {
        thread::sleep(COST);
        true
    }

    fn next_due(&mut self, _: Way, _: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
        None
    }

    fn deadline(&self) -> Option<Ticks> {
        None
    }
}

const WAITING: usize = 50;
/// A fifth of a round's budget.
const COST: Duration = Duration::from_millis(2);
