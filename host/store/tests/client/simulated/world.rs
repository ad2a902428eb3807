//! Three nodes and their clients on a virtual network and clock.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coracle::{
    Buffers, Destination, EntryId, Era, Event, Node, NodeId, Options, Platform, Raft, RoleName,
    Slot, StateMachine, Ticks, Timing, Volatile,
};
use coracle_machines::Number;
use coracle_machines::store::{Capacity, SmallStore};
use coracle_server::address::{loopback, server};
use coracle_server::{CLUSTER, FastChecksum, Session, Transport};
use coracle_store::{Client, Store};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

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
    type Random = ChaCha8Rng;
    type Seal = FastChecksum;
    type Storage = Volatile;
    type Machine = M;
    type Address = u16;
}

type Member<M> = Node<Virtual<M>, 4, 32, 8>;

/// A datagram's sender and bytes. Nodes are at the ports 1 to 3.
type Datagram = (u16, Vec<u8>);

pub struct World<M: Machine> {
    pub nodes: [Option<Box<Member<M>>>; 3],
    /// The level that each node supports from its next start on.
    pub levels: [u8; 3],
    /// Whether node 3 is a witness, beside two servers that require two copies.
    has_witness: bool,
    now: Duration,
    inboxes: BTreeMap<u16, VecDeque<Datagram>>,
    last_port: u16,
}

impl<M: Machine> World<M> {
    fn boot(&self, place: usize) -> Box<Member<M>> {
        let id = |place| NodeId(u32::try_from(place + 1).unwrap());
        let others: Vec<_> = (0..3).filter(|other| *other != place).map(id).collect();
        let options = Options::new(CLUSTER, id(place), Timing::from_heartbeat(Ticks(50_000)));
        let log = Buffers::new(vec![0; 1 << 15].into(), vec![Slot::ZERO; 1024].into());
        let random = ChaCha8Rng::seed_from_u64(self.now.as_secs() * 3 + place as u64);
        let mut raft = Raft::new(&options, &others, log, random, FastChecksum).unwrap();
        if self.has_witness && place == 2 {
            raft.be_witness(EntryId::default());
        } else if self.has_witness {
            raft.need_copies(2);
        }
        let mut machine = M::create();
        let era = machine.era_mut().unwrap();
        *era = Era::new(era.known().min(self.levels[place]), Ticks(1000));
        Box::new(Node::new(raft, Volatile, machine))
    }

    /// Restarts a node with its data, but with a new clock.
    pub fn restart(&mut self, place: usize) {
        let mut image = vec![0; 1 << 16];
        self.nodes[place].take().unwrap().retire(&mut image).unwrap();
        let mut node = self.boot(place);
        node.resume(&mut image).unwrap();
        self.nodes[place] = Some(node);
    }

    pub fn node(&mut self, place: usize) -> &mut Member<M> {
        self.nodes[place].as_mut().unwrap()
    }

    /// Waits for a leader, and returns its place.
    pub fn leader(&mut self) -> usize {
        for _ in 0..1000 {
            let leads = |node: &Member<M>| node.raft().role() == RoleName::Leader;
            if let Some(place) = self.nodes.iter().position(|it| it.as_deref().is_some_and(leads)) {
                return place;
            }
            self.step();
        }
        panic!("no leader")
    }

    /// Transfers the leadership to the next node.
    pub fn rotate_leader(&mut self) {
        let old = self.leader();
        let new = (old + 1) % 3;
        self.node(old).transfer(Some(NodeId(u32::try_from(new + 1).unwrap()))).unwrap();
        self.pass(STEP * 4);
        assert_eq!(self.leader(), new);
    }

    pub fn level(&mut self) -> u8 {
        let leader = self.leader();
        self.node(leader).status().upgrade.unwrap().level
    }

    pub fn pass(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    /// Advances the clocks, and lets each node handle what has arrived.
    fn step(&mut self) {
        self.now += STEP;
        for (port, node) in (1..).zip(&mut self.nodes) {
            let inbox = self.inboxes.remove(&port).unwrap_or_default();
            let Some(node) = node else { continue };
            node.tick(Ticks(STEP.as_micros().try_into().unwrap()));
            for (from, datagram) in inbox {
                let _dropped = node.receive(from, &datagram);
            }
            let mut buffer = [0; 1200];
            while let Some(event) = node.poll(&mut buffer).unwrap() {
                let Event::Send { to, datagram } = event else { continue };
                let to = match to {
                    Destination::Peer(id, _) => id.0.try_into().unwrap(),
                    Destination::Client(port) => port,
                };
                self.inboxes.entry(to).or_default().push_back((port, datagram.to_vec()));
            }
        }
    }
}

/// A handle on the world, which is also a client's socket in it.
pub struct Cluster<M: Machine> {
    world: Arc<Mutex<World<M>>>,
    port: u16,
}

impl<M: Machine> Cluster<M> {
    pub fn of_servers(levels: [u8; 3]) -> Self {
        Self::start(levels, false)
    }

    pub fn with_witness() -> Self {
        Self::start([3; 3], true)
    }

    fn start(levels: [u8; 3], has_witness: bool) -> Self {
        let (nodes, inboxes) = ([None, None, None], BTreeMap::new());
        let now = Duration::ZERO;
        let mut world = World { nodes, levels, has_witness, now, inboxes, last_port: 3 };
        world.nodes = [0, 1, 2].map(|place| Some(world.boot(place)));
        // A new epoch grants no lock for ten seconds.
        world.pass(Duration::from_secs(12));
        Self { world: Arc::new(Mutex::new(world)), port: 0 }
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
        self.world().now
    }

    fn sleep(&mut self, duration: Duration) {
        self.world().pass(duration);
    }

    fn seed(&mut self) -> io::Result<[u8; 32]> {
        Ok(std::array::from_fn(|at| self.port.to_le_bytes()[at % 2]))
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        let datagram = (self.port, datagram.to_vec());
        self.world().inboxes.entry(to.port()).or_default().push_back(datagram);
    }

    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)> {
        let mut world = self.world();
        let end = world.now + timeout;
        loop {
            if let Some((from, datagram)) = world.inboxes.entry(self.port).or_default().pop_front()
            {
                buffer[..datagram.len()].copy_from_slice(&datagram);
                return Ok((datagram.len(), loopback(from)));
            }
            if world.now >= end {
                return Err(io::ErrorKind::TimedOut.into());
            }
            world.step();
        }
    }

    fn open(&self) -> io::Result<Box<dyn Transport>> {
        let mut world = self.world();
        world.last_port += 1;
        Ok(Box::new(Self { world: Arc::clone(&self.world), port: world.last_port }))
    }
}

/// The resolution of the clock, and the latency of a datagram.
const STEP: Duration = Duration::from_millis(4);
