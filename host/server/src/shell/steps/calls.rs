//! Counts the system calls per command. Three members and their clients take turns in one thread,
//! so that scheduling has no effect.

use std::array;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use coracle::{ClientEvent, Outcome, RoleName, Ticks};
use coracle_kit::allocations::count;
use coracle_machines::Command;
use coracle_udp::ports::free_ports;

use super::Steps;
use super::allocations::{Store, member};
use crate::addressing::loopback;
use crate::addressing::roster::servers_on;
use crate::platform::{HostClient, client};
use crate::shell::event_loop::bind;

/// Clients that share a socket, and send their requests together.
pub struct Clients {
    socket: UdpSocket,
    all: Box<[Box<HostClient>]>,
}

impl Clients {
    pub fn new(count: usize, ports: &[u16]) -> Self {
        let socket = bind(loopback(0), Duration::ZERO).unwrap();
        socket.set_nonblocking(true).unwrap();
        let all = (0..count).map(|_| client(&servers_on(ports)).unwrap()).collect();
        Self { socket, all }
    }

    /// Runs one command per client, and returns the number of the members' allocations.
    pub fn command(&mut self, members: &mut [Steps<Store>; 3]) -> u64 {
        let mut allocated = 0;
        let mut buffer = [0; 1500];
        let command = postcard::to_slice(&Command::Sum(2, 3), &mut buffer).unwrap();
        self.all.iter_mut().for_each(|client| client.command(command).unwrap());
        let mut left = self.all.len();
        let mut turns = 0;
        while left > 0 {
            // Time is counted in turns, or a slow machine would cause retries. But such a machine
            // also has elections, and a request that is lost in one must be repeated soon.
            turns += 1;
            let elapsed = Ticks(if turns <= USUAL_TURNS { 10 } else { 2000 });
            for client in &mut self.all {
                client.tick(elapsed);
                left -= usize::from(poll(client, &self.socket));
            }
            let before = count();
            turn(members);
            allocated += count() - before;
            while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
                let answer = &buffer[..length];
                let id = coracle::internal::wire::client_of(answer).unwrap();
                let client = self.all.iter_mut().find(|client| client.id() == id).unwrap();
                client.step(from, answer).unwrap();
            }
        }
        allocated
    }
}

/// Sends a client's pending datagrams. Returns whether its command is done.
fn poll(client: &mut HostClient, socket: &UdpSocket) -> bool {
    let mut buffer = [0; 1500];
    loop {
        match client.poll(&mut buffer) {
            Some(ClientEvent::Send { to, datagram }) => {
                let _length: usize = socket.send_to(datagram, to).unwrap();
            }
            Some(ClientEvent::Finished { outcome, .. }) => {
                assert!(matches!(outcome, Outcome::Applied { .. }), "{outcome:?}");
                return true;
            }
            None => return false,
        }
    }
}

/// One turn of each member, whether or not anything has arrived.
pub fn turn(members: &mut [Steps<Store>; 3]) {
    for member in members {
        member.handle().wake();
        member.wait().unwrap();
        member.pass_time().unwrap();
        member.receive();
        assert_eq!(member.poll().unwrap(), None);
    }
}

/// All calls except waits, which idle turns make too.
fn calls(members: &[Steps<Store>; 3]) -> u64 {
    let counted = members.iter().map(|member| member.traffic().counted());
    counted.map(|counted| counted.calls - counted.waits).sum()
}

/// Three members, of which one leads.
pub fn cluster(ports: [u16; 3]) -> [Steps<Store>; 3] {
    let mut members = array::from_fn(|place| member(ports, place));
    let start = Instant::now();
    while !members.iter().any(|member| member.node().raft().role() == RoleName::Leader) {
        assert!(start.elapsed() < Duration::from_secs(20), "no member leads");
        turn(&mut members);
    }
    members
}

#[test]
#[cfg_attr(any(not(target_os = "linux"), coracle_portable), ignore = "only Linux batches calls")]
fn commands_that_come_together_cost_few_system_calls() {
    let ports = free_ports();
    let mut members = cluster(ports);
    for (count, most) in [(1, 11), (64, 16)] {
        let mut clients = Clients::new(count, &ports);
        // Sessions are opened first, and the leader found.
        (0..3).for_each(|_| _ = clients.command(&mut members));
        // Some rounds include heartbeats, more on a slow machine. The median has none.
        let mut rounds = [0; ROUNDS];
        for round in &mut rounds {
            let before = calls(&members);
            let _allocated = clients.command(&mut members);
            *round = calls(&members) - before;
        }
        rounds.sort_unstable();
        let calls = rounds[ROUNDS / 2];
        assert!(calls <= most, "{count} commands together cost {calls} system calls");
    }
}

const ROUNDS: usize = 300;
/// Far more turns than a command takes unless it is lost.
const USUAL_TURNS: u32 = 100;
