//! Nodes, clients, and a relay between all of them.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{RoleName, Status};
use coracle_server::Keyring;
use coracle_udp::{Client, Faults, Relay, Way};
use rustix::process::{Pid, Signal, kill_process};

use crate::kit::{CORACLE, PATIENCE, Process, free_port};

/// The places among the ends of three nodes.
pub const NODES: [usize; 3] = [0, 1, 2];

/// Node processes that know each other under the relay's addresses.
pub struct Cluster {
    /// The processes, by place.
    pub nodes: Vec<Process>,
    /// The network. It ends after the processes.
    pub relay: Relay,
    /// Where each node listens itself: nothing is lost on that way.
    pub addresses: Vec<SocketAddr>,
    /// The keys of clients, where datagrams are sealed.
    pub keys: Option<Keyring>,
    arguments: Vec<Vec<String>>,
    sockets: Vec<UdpSocket>,
    /// How many clients there were of one node.
    asked: AtomicU64,
}

/// A failed test shows what its nodes have logged.
impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for (place, node) in self.nodes.iter().enumerate() {
                println!("-- node {} at {}:\n{}", place + 1, self.addresses[place], node.errors());
            }
        }
    }
}

impl Cluster {
    /// Starts nodes with these initial values, and makes room for so many clients, on a network
    /// that treats everybody's datagrams like this from the start.
    pub fn start(seed: u64, inits: &[&str], clients: usize, faults: Faults) -> Self {
        Self::start_with(seed, inits, clients, faults, CORACLE, |_| Vec::new())
    }

    /// The same of this program, which is given more arguments at each place.
    pub fn start_with(
        seed: u64,
        inits: &[&str],
        clients: usize,
        faults: Faults,
        program: &str,
        more: impl Fn(usize) -> Vec<String>,
    ) -> Self {
        let mut cluster = Self::lay(seed, inits, inits.len(), clients, faults, more);
        let start = |arguments: &Vec<String>| Process::start_program(program, arguments);
        cluster.nodes = cluster.arguments.iter().map(start).collect();
        cluster
    }

    /// The same without a process. The first `founders` know each other; the others are to join any of all, as
    /// is a founder that has [lost its data](Self::is_to_join).
    pub fn lay(
        seed: u64,
        inits: &[&str],
        founders: usize,
        clients: usize,
        faults: Faults,
        more: impl Fn(usize) -> Vec<String>,
    ) -> Self {
        let count = inits.len();
        // No other test gets the port of a node while that is dead.
        let addresses: Vec<SocketAddr> =
            (0..count).map(|_| (Ipv4Addr::LOCALHOST, free_port()).into()).collect();
        let any = |_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        // Behind the others there is one client for each node, for questions and last reads.
        let sockets: Vec<UdpSocket> = (0..clients + count).map(any).collect();
        let mut clients: Vec<SocketAddr> =
            sockets.iter().map(|socket| socket.local_addr().unwrap()).collect();
        // A node that joins asks from another port than its own.
        let guests = if founders < count { GUESTS } else { 0 };
        clients.extend([SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)); GUESTS].iter().take(guests));
        let relay = Relay::start(seed, &addresses, &clients).unwrap();
        let nodes = || 0..count;
        relay.set_among(&nodes().collect::<Vec<_>>(), faults);
        for client in count..count + clients.len() {
            for node in nodes() {
                relay.set(Way { from: client, to: node }, faults);
                relay.set(Way { from: node, to: client }, faults);
            }
        }
        let arguments = |place: usize| {
            let mut arguments = vec!["node".to_owned(), "--init_value".to_owned()];
            arguments.push(inits[place].to_owned());
            arguments.extend(["--id".to_owned(), (place + 1).to_string()]);
            arguments.extend(["--listen".to_owned(), addresses[place].to_string()]);
            arguments.extend(["--advertise".to_owned(), relay.address(place).to_string()]);
            arguments.extend(more(place));
            for other in (0..founders).filter(|other| place < founders && *other != place) {
                let address = relay.address(other);
                arguments.extend(["--peer".to_owned(), format!("{}={address}", other + 1)]);
            }
            arguments
        };
        let arguments: Vec<Vec<String>> = nodes().map(arguments).collect();
        let asked = AtomicU64::new(0);
        let mut cluster =
            Self { nodes: Vec::new(), relay, addresses, keys: None, arguments, sockets, asked };
        (founders..count).for_each(|place| cluster.is_to_join(place));
        cluster
    }

    /// From its next start on this node joins the others, if it has no data.
    pub fn is_to_join(&mut self, place: usize) {
        let is_known = |argument: &String| argument == "--peer" || argument == "--join";
        let known = self.arguments[place].iter().position(is_known);
        self.arguments[place].truncate(known.unwrap_or(usize::MAX));
        let others = (0..self.addresses.len()).filter(|other| *other != place);
        let others: Vec<String> =
            others.map(|other| self.relay.address(other).to_string()).collect();
        self.arguments[place].extend(["--join".to_owned(), others.join(",")]);
    }

    /// Ends these nodes as a power cut would, all at once.
    pub fn kill(&mut self, places: &[usize]) {
        places.iter().for_each(|place| self.nodes[*place].kill());
    }

    /// The same of one node, whose port is held then: nobody else gets what is still sent there.
    pub fn kill_and_hold(&mut self, place: usize) -> UdpSocket {
        self.nodes[place].kill();
        UdpSocket::bind(self.addresses[place]).unwrap()
    }

    /// Starts a node again, with the same arguments, or the next one for the first time.
    pub fn start_again(&mut self, place: usize) {
        self.start_again_as(place, CORACLE);
    }

    /// The same, as this program.
    pub fn start_again_as(&mut self, place: usize, program: &str) {
        let node = Process::start_program(program, &self.arguments[place]);
        if place == self.nodes.len() {
            self.nodes.push(node);
        } else {
            self.nodes[place] = node;
        }
    }

    /// The client at this place, which may ask any node.
    pub fn client(&self, place: usize) -> Client {
        let count = self.addresses.len();
        let addresses: Vec<SocketAddr> = (0..count).map(|node| self.relay.address(node)).collect();
        let socket = self.sockets[place].try_clone().unwrap();
        self.client_on(socket, &addresses, place as u64)
    }

    /// Makes clients at this place, one after the other, each with a session of its own.
    pub fn clients(&self, place: usize) -> impl FnMut() -> Client + Send + use<> {
        let count = self.addresses.len();
        let addresses: Vec<SocketAddr> = (0..count).map(|node| self.relay.address(node)).collect();
        let socket = self.sockets[place].try_clone().unwrap();
        let mut seed = (place as u64) << 32;
        move || {
            seed += 1;
            Client::new(socket.try_clone().unwrap(), &addresses, seed).unwrap()
        }
    }

    /// A client of one node only.
    pub fn client_of(&self, node: usize) -> Client {
        let count = self.addresses.len();
        let place = self.sockets.len() - count + node;
        let address = self.relay.address(node);
        let socket = self.sockets[place].try_clone().unwrap();
        // Each is another one, lest it takes a late answer to one before for its own.
        let seed = 100 + self.asked.fetch_add(1, Ordering::Relaxed);
        self.client_on(socket, &[address], seed)
    }

    fn client_on(&self, socket: UdpSocket, servers: &[SocketAddr], seed: u64) -> Client {
        match &self.keys {
            None => Client::new(socket, servers, seed).unwrap(),
            Some(keys) => Client::sealed(socket, servers, seed, keys).unwrap(),
        }
    }

    /// From now on everybody's datagrams pass.
    pub fn heal(&self) {
        let all: Vec<usize> = (0..self.relay.ends()).collect();
        self.relay.set_among(&all, Faults::default());
    }

    /// How a node is, if it says so soon.
    pub fn status(&self, node: usize) -> Option<Status> {
        self.client_of(node).status(0, Duration::from_millis(300)).ok()
    }

    /// Waits until one of these nodes leads, and gives its place.
    pub fn leader(&self, among: &[usize]) -> usize {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let leads = |node: &usize| {
                self.status(*node).is_some_and(|status| status.role == RoleName::Leader)
            };
            if let Some(leader) = among.iter().copied().find(leads) {
                return leader;
            }
            assert!(Instant::now() < deadline, "none of {among:?} leads within {PATIENCE:?}");
        }
    }

    /// Sends a signal to a node.
    pub fn signal(&self, node: usize, signal: Signal) {
        let id = i32::try_from(self.nodes[node].id()).unwrap();
        kill_process(Pid::from_raw(id).unwrap(), signal).unwrap();
    }
}

const GUESTS: usize = 8;
