//! Either store in the cluster of the core's test kit, with a transport for real clients.

use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coracle::{
    Buffers, EntryId, Era, Node, NodeId, Platform, Raft, Slot, StateMachine, Ticks, Volatile,
};
use coracle_machines::Number;
use coracle_machines::store::{Capacity, SmallStore};
use coracle_server::Session;
use coracle_server::address::server;
use coracle_server::internal::address::loopback;
use coracle_server::internal::{CLUSTER, FastChecksum, SessionInternals, Transport};
use coracle_store::{Client, Store};

use super::kit::cluster::{Nodes, options};
use super::kit::network::Packet;
use super::kit::seeded::Random;

pub type Small = SmallStore<1024, 12, heapless::Vec<u8, 200>>;

/// The capacity of every store here, which leaves `Small` nothing to spare.
pub const CAPACITY: Capacity = Capacity { keys: 12, bytes: 1024 };

/// Either implementation of the store.
pub trait Machine: StateMachine<Response: Send, Query: Send> + Send + 'static {
    fn create() -> Self;
}

impl Machine for Store {
    fn create() -> Self {
        Self::new(Number::ZERO, CAPACITY)
    }
}

impl Machine for Small {
    fn create() -> Self {
        Self::new(Number::ZERO, CAPACITY, Ticks(1000))
    }
}

pub struct Virtual<M>(PhantomData<M>);

impl<M: Machine> Platform for Virtual<M> {
    type Memory = Buffers<Box<[u8]>, Box<[Slot]>>;
    type Random = Random;
    type Seal = FastChecksum;
    type Storage = Volatile;
    type Machine = M;
    type Address = u32;
}

type Member<M> = Node<Virtual<M>, 4, 32, 8>;

pub struct World<M: Machine> {
    pub nodes: Nodes<Virtual<M>, 4, 32, 8>,
    /// The level that each node supports from its next start on.
    pub levels: [u8; 3],
    /// Whether node 3 is a witness, beside two servers that require two copies.
    has_witness: bool,
    /// The place of the latest client.
    last_place: usize,
}

impl<M: Machine> World<M> {
    fn boot(&self, place: usize) -> Member<M> {
        let (mut options, others) = options(place);
        options.cluster = CLUSTER;
        let log = Buffers::new(vec![0; 1 << 15].into(), vec![Slot::ZERO; 1024].into());
        let random = Random::new(self.nodes.now * 3 + place as u64);
        let mut raft = Raft::new(&options, &others, log, random, FastChecksum).unwrap();
        if self.has_witness && place == 2 {
            raft.be_witness(EntryId::default());
        } else if self.has_witness {
            raft.need_copies(2);
        }
        let mut machine = M::create();
        let era = machine.era_mut().unwrap();
        *era = Era::new(era.known().min(self.levels[place]), Ticks(1000));
        Node::new(raft, Volatile, machine)
    }

    /// Restarts a node with its data, but with a new clock.
    pub fn restart(&mut self, place: usize) {
        let mut image = vec![0; 1 << 16];
        self.node(place).retire(&mut image).unwrap();
        let mut node = self.boot(place);
        node.resume(&mut image).unwrap();
        *self.node(place) = node;
    }

    pub fn node(&mut self, place: usize) -> &mut Member<M> {
        self.nodes.node(place)
    }

    /// Waits for a leader, and returns its place.
    pub fn leader(&mut self) -> usize {
        self.nodes.leader()
    }

    /// Transfers the leadership to the next node.
    pub fn rotate_leader(&mut self) {
        let old = self.leader();
        let new = (old + 1) % 3;
        self.node(old).transfer(Some(NodeId(u32::try_from(new + 1).unwrap()))).unwrap();
        self.nodes.settle();
        self.nodes.pass(12 * LATENCY);
        assert_eq!(self.leader(), new);
    }

    pub fn level(&mut self) -> u8 {
        let leader = self.leader();
        self.node(leader).status().upgrade.unwrap().level
    }

    pub fn pass(&mut self, duration: Duration) {
        self.nodes.pass(micros(duration));
    }
}

/// A handle on the world, which is also a client's socket in it.
pub struct Cluster<M: Machine> {
    world: Arc<Mutex<World<M>>>,
    place: usize,
}

impl<M: Machine> Cluster<M> {
    pub fn of_servers(levels: [u8; 3]) -> Self {
        Self::start(levels, false)
    }

    pub fn with_witness() -> Self {
        Self::start([3; 3], true)
    }

    fn start(levels: [u8; 3], has_witness: bool) -> Self {
        let mut world = World { nodes: Nodes::new(1), levels, has_witness, last_place: 2 };
        world.nodes.network.conditions.latency = LATENCY;
        (0..3).for_each(|place| world.nodes.nodes[place] = Some(world.boot(place)));
        // A new epoch grants no lock for ten seconds.
        world.pass(Duration::from_secs(12));
        Self { world: Arc::new(Mutex::new(world)), place: 0 }
    }

    pub fn world(&self) -> MutexGuard<'_, World<M>> {
        self.world.lock().unwrap()
    }

    pub fn client(&self) -> Client {
        let count = if self.world().has_witness { 2 } else { 3 };
        let servers: Vec<_> = (1..=count).map(|port| server(loopback(port))).collect();
        Client::new(Session::with_transport(&servers, None, self.open().unwrap()).unwrap())
    }
}

impl<M: Machine> Transport for Cluster<M> {
    fn now(&self) -> Duration {
        Duration::from_micros(self.world().nodes.now)
    }

    fn sleep(&mut self, duration: Duration) {
        self.world().pass(duration);
    }

    fn seed(&mut self) -> io::Result<[u8; 32]> {
        Ok(std::array::from_fn(|at| self.place.to_le_bytes()[at % 2]))
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.world().nodes.send(self.place, NodeId(to.port().into()), datagram);
    }

    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)> {
        let nodes = &mut self.world().nodes;
        let end = nodes.now + micros(timeout);
        loop {
            if let Some(Packet { from, datagram, .. }) = nodes.receive(self.place) {
                buffer[..datagram.len()].copy_from_slice(&datagram);
                return Ok((datagram.len(), loopback((from + 1).try_into().unwrap())));
            }
            if nodes.now >= end {
                return Err(io::ErrorKind::TimedOut.into());
            }
            nodes.step(end).unwrap();
        }
    }

    fn open(&self) -> io::Result<Box<dyn Transport>> {
        let World { nodes, last_place, .. } = &mut *self.world();
        *last_place += 1;
        nodes.attach(*last_place);
        Ok(Box::new(Self { world: Arc::clone(&self.world), place: *last_place }))
    }
}

/// Rounds up, so that every wait advances the clock.
fn micros(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1000).try_into().unwrap()
}

/// The one-way delay, in microseconds. Cluster time falls behind by about this much at each
/// leader change, which the bounds in `expiry` must cover.
const LATENCY: u64 = 1333;
