//! Members that run as threads of the test, on loopback ports.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use coracle::Ticks;
use coracle_server::address::server;
use coracle_server::internal::address::loopback;
use coracle_server::internal::{Filter, Way};
use coracle_server::{Handle, Server, Session, ThreadMachine};
use rand_core::{Rng as _, SeedableRng as _};
use rand_xoshiro::SplitMix64;

use crate::ports::free_ports;
use crate::waiting::{PATIENCE, awaited};

/// Election timeouts that no test outlasts. A new cluster elects its first leader without one.
pub const STEADY: RangeInclusive<Duration> = Duration::from_secs(600)..=Duration::from_secs(900);

/// Three running members. `members[index]` has the id `index + 1`.
pub struct Trio<M: ThreadMachine> {
    pub ports: [u16; 3],
    pub members: [Handle<M>; 3],
}

impl<M: ThreadMachine> Trio<M> {
    /// Starts the server that `build` returns for each index.
    pub fn start(build: impl Fn(usize) -> Server<M>) -> Self {
        let ports = free_ports();
        let members = [0, 1, 2].map(|index| placed(build(index), &ports, index).start().unwrap());
        Self { ports, members }
    }

    /// Opens a session with the members at these indexes.
    pub fn session(&self, indexes: &[usize]) -> Session {
        session(&indexes.iter().map(|index| self.ports[*index]).collect::<Vec<_>>())
    }
}

/// Gives a server the id `index + 1`, that port, and the other ports as peers. It needs no directory.
pub fn placed<M: ThreadMachine>(server: Server<M>, ports: &[u16], index: usize) -> Server<M> {
    (1..).zip(ports).fold(server.memory(), |server, (id, port)| {
        let address = loopback(*port).to_string();
        if *port == ports[index] { server.id(id).listen(address) } else { server.peer(id, address) }
    })
}

/// Opens a session that gives up only on a hang. Tests that expect a timeout set their own limit.
pub fn session(ports: &[u16]) -> Session {
    let servers: Vec<_> = ports.iter().map(|port| server(loopback(*port))).collect();
    let mut session = Session::new(&servers).unwrap();
    session.limit(PATIENCE);
    session
}

/// Waits until a member leads, and returns its index.
#[track_caller]
pub fn leader<M: ThreadMachine>(members: &[Handle<M>]) -> usize {
    let leads = |member: &Handle<M>| member.view().is_ok_and(|view| view.leads());
    awaited(|| members.iter().position(leads)).expect("a member leads")
}

/// A filter that drops the datagrams for which `is_lost` returns true.
pub fn losing(is_lost: impl FnMut(Way, SocketAddr, &[u8]) -> bool) -> impl Filter {
    Loss(is_lost)
}

/// A filter that drops a tenth of all datagrams, in either direction.
pub fn lossy(seed: usize) -> impl Filter {
    let mut random = SplitMix64::seed_from_u64(seed as u64);
    losing(move |_, _, _| random.next_u64().is_multiple_of(10))
}

struct Loss<F>(F);

impl<F: FnMut(Way, SocketAddr, &[u8]) -> bool> Filter for Loss<F> {
    fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8], _: Ticks) -> bool {
        !self.0(way, other, datagram)
    }

    fn next_due(&mut self, _: Way, _: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
        None
    }

    fn deadline(&self) -> Option<Ticks> {
        None
    }
}
