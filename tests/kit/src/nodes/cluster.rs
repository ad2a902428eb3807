//! Three complete nodes on a network with delay, each with its own clock and optionally a disk.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;

use coracle::internal::RaftInternals;
use coracle::{
    Array, Checksum, ClusterId, Destination, EntryId, Event, Index, MemberId, Node, NodeError,
    NodeId, Options, Platform, Raft, RoleName, Saved, StateMachine, Storage, Ticks, Timing,
};

use super::board::Board;
use super::disk::{Disk, Medium};
use super::network::{CALM, Network, Packet};
use super::seeded::Random;
use super::sum::Sum;

const CLUSTER: ClusterId = ClusterId(7);
/// The heartbeat interval, in microseconds.
pub const HEARTBEAT: u64 = 50_000;
/// The one-way delay.
pub const LATENCY: u64 = CALM.latency;

pub type Cluster = ClusterOf<Sum, 4>;
pub type ClusterOf<M, const ROOM: usize> = Nodes<Board<M, Medium>, ROOM>;
pub type Member = MemberOf<Sum, 4>;
pub type MemberOf<M, const ROOM: usize> = Node<Board<M, Medium>, ROOM, 4, 4>;

/// A state machine that a cluster can create for its nodes.
pub trait FirstState: StateMachine {
    fn first_state(place: usize) -> Self;
}

impl FirstState for Sum {
    fn first_state(_: usize) -> Self {
        Self(0)
    }
}

/// Nodes 1 to 3, some of which are running. Each has a capacity of `ROOM` members, and of
/// `SESSIONS` sessions and `PENDING` requests. Ids and client addresses are places plus one.
pub struct Nodes<
    P: Platform,
    const ROOM: usize,
    const SESSIONS: usize = 4,
    const PENDING: usize = 4,
> {
    /// The cluster id of the nodes that `start` creates.
    pub id: ClusterId,
    pub now: u64,
    pub nodes: [Option<Node<P, ROOM, SESSIONS, PENDING>>; 3],
    pub disks: [Disk; 3],
    /// The rate of each node's clock, in thousandths; initially 1,000.
    pub speeds: [u64; 3],
    /// The nodes that are cut off in both directions, even from datagrams in flight.
    pub is_cut: [bool; 3],
    /// The datagrams received by the endpoints that the test drives itself, by index.
    pub(super) inboxes: BTreeMap<usize, VecDeque<Packet>>,
    /// The replies to clients that are not attached.
    pub answers: Vec<Vec<u8>>,
    /// How many commands were applied by a leader.
    pub applied: usize,
    pub network: Network,
    /// Inspects a node between a datagram and its next poll.
    pub on_receive: fn(&mut Node<P, ROOM, SESSIONS, PENDING>),
    /// The rounding remainder of each clock.
    remainders: [u64; 3],
    random: Random,
}

/// The place of a node that has stopped, and its error.
pub type Stopped<P> = (usize, NodeError<<<P as Platform>::Storage as Storage>::Error>);

/// The options of the node at this place, and its peers.
pub fn options(place: usize) -> (Options, Vec<NodeId>) {
    let mut ids = vec![NodeId(1), NodeId(2), NodeId(3)];
    (Options::new(CLUSTER, ids.remove(place), Timing::from_heartbeat(Ticks(HEARTBEAT))), ids)
}

impl<M: FirstState, const ROOM: usize, const BYTES: usize, const SLOTS: usize>
    Nodes<Board<M, Medium, BYTES, SLOTS>, ROOM>
{
    /// Starts all three nodes, and returns the cluster with the place of its first leader.
    pub fn formed(has_disk: bool) -> (Self, usize) {
        let mut cluster = Self::new(1);
        (0..3).for_each(|place| cluster.start(place, has_disk));
        let leader = cluster.leader();
        (cluster, leader)
    }

    /// Restarts a node from its disk, or without storage.
    pub fn start(&mut self, place: usize, has_disk: bool) {
        let (mut options, others) = options(place);
        options.cluster = self.id;
        let (random, memory) = (Random::new(self.random.next()), Array::zeroed());
        let disk = self.disks[place].clone();
        let stored = disk.0.lock().unwrap();
        let raft = match stored.hard.filter(|_| has_disk) {
            None => Raft::new(&options, &others, memory, random, Checksum).unwrap(),
            Some(hard) => {
                let (applied, base, configuration) = (Index(0), EntryId::default(), Index(0));
                let saved = Saved { hard, applied, base, configuration, members: None };
                let raft = Raft::recover(&options, &others, memory, random, Checksum, &saved);
                let mut raft = raft.unwrap();
                let run: Vec<u8> = stored.runs.iter().flat_map(|(_, run)| run.clone()).collect();
                raft.recover_run(&run).unwrap();
                raft
            }
        };
        drop(stored);
        self.nodes[place] =
            Some(Node::new(raft, Medium(has_disk.then_some(disk)), M::first_state(place)));
        self.settle();
    }
}

impl<
    P: Platform<Address = u32, Storage: Storage<Error: Debug>>,
    const ROOM: usize,
    const SESSIONS: usize,
    const PENDING: usize,
> Nodes<P, ROOM, SESSIONS, PENDING>
{
    /// No node is running, and all disks are empty.
    pub fn new(seed: u64) -> Self {
        Self {
            id: CLUSTER,
            now: 0,
            nodes: [None, None, None],
            disks: Default::default(),
            speeds: [1000; 3],
            is_cut: [false; 3],
            inboxes: BTreeMap::new(),
            answers: Vec::new(),
            remainders: [0; 3],
            applied: 0,
            network: Network::new(seed, CALM),
            on_receive: |_| {},
            random: Random::new(seed),
        }
    }

    /// A random number below this one.
    pub fn draw(&mut self, below: u64) -> u64 {
        self.random.below(below)
    }

    pub fn stop(&mut self, place: usize) {
        self.nodes[place] = None;
    }

    pub fn node(&mut self, place: usize) -> &mut Node<P, ROOM, SESSIONS, PENDING> {
        self.nodes[place].as_mut().expect("it runs")
    }

    pub fn member(&self, place: usize) -> MemberId {
        self.nodes[place].as_ref().expect("it runs").raft().member()
    }

    pub fn running(&self) -> impl Iterator<Item = &Node<P, ROOM, SESSIONS, PENDING>> {
        self.nodes.iter().flatten()
    }

    /// Runs until a node leads, and returns it.
    pub fn leader(&mut self) -> usize {
        let leads = |node: &Node<P, ROOM, SESSIONS, PENDING>| {
            let raft = node.raft();
            raft.role() == RoleName::Leader && raft.commit() > Index(0) && !raft.is_changing()
        };
        self.until("one leads", |it| it.running().any(leads));
        let mut nodes = self.nodes.iter();
        nodes.position(|node| node.as_ref().is_some_and(leads)).expect("it does")
    }

    /// Runs until the condition holds, and returns the elapsed time. Fails after 100 heartbeats.
    pub fn until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) -> u64 {
        let begin = self.now;
        while !is_so(self) {
            assert!(self.now - begin < 100 * HEARTBEAT, "never: {what}");
            self.step(begin + 100 * HEARTBEAT).unwrap();
        }
        self.now - begin
    }

    /// Runs for this duration.
    pub fn pass(&mut self, span: u64) {
        let end = self.now + span;
        while self.now < end {
            self.step(end).unwrap();
        }
    }

    /// Advances to the next event, but not past `end`.
    pub fn step(&mut self, end: u64) -> Result<(), Stopped<P>> {
        let due = self.running().filter_map(Node::next_timeout);
        // A slow clock reaches its deadline slightly later, and is polled again.
        let due = due.map(|it| self.now + it.0.max(1));
        let arrival = self.network.next_arrival();
        let next = due.chain(arrival).min().unwrap_or(end).clamp(self.now, end);
        let elapsed = Ticks(next - self.now);
        self.now = next;
        for (place, node) in self.nodes.iter_mut().enumerate() {
            let counted = elapsed.0 * self.speeds[place] + self.remainders[place];
            self.remainders[place] = counted % 1000;
            node.iter_mut().for_each(|node| node.tick(Ticks(counted / 1000)));
        }
        while let Some(packet @ Packet { from, to, .. }) = self.network.receive(next) {
            if let Some(inbox) = self.inboxes.get_mut(&to) {
                inbox.push_back(packet);
            } else if let Some(node) = self.nodes[to].as_mut().filter(|_| !self.is_cut[to]) {
                // It may be for an earlier incarnation.
                let _dropped = node.step(u32::try_from(from + 1).unwrap(), &packet.datagram);
                (self.on_receive)(node);
            }
        }
        self.try_settle()
    }

    /// Handles all pending outputs.
    pub fn settle(&mut self) {
        self.try_settle().unwrap();
    }

    fn try_settle(&mut self) -> Result<(), Stopped<P>> {
        let mut buffer = [0; 1200];
        for (place, node) in self.nodes.iter_mut().enumerate() {
            let Some(node) = node else { continue };
            while let Some(event) = node.poll(&mut buffer).map_err(|error| (place, error))? {
                match event {
                    Event::Send { to: Destination::Peer(id, _), datagram }
                        if !self.is_cut[place] =>
                    {
                        self.network.send(self.now, place, id, datagram);
                    }
                    Event::Send { to: Destination::Client(address), datagram }
                        if self.inboxes.keys().any(|place| place + 1 == address as usize) =>
                    {
                        self.network.send(self.now, place, NodeId(address), datagram);
                    }
                    Event::Send { to: Destination::Client(_), datagram } => {
                        self.answers.push(datagram.to_vec());
                    }
                    Event::Applied { .. } => {
                        self.applied += usize::from(node.raft().role() == RoleName::Leader);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
