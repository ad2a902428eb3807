//! Three complete nodes on a network with delay, each with its own clock and optionally a disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;

use coracle::{
    Array, Checksum, ClusterId, Contents, Destination, EntryId, Event, HardState, Index, MemberId,
    Node, NodeId, Options, Persisted, Place, Raft, Receipt, RoleName, SaveOutcome, Saved, Saving,
    Snapshot, SnapshotName, Staging, StateMachine, Storage, Ticks, Timing, Write,
};

use super::board::Board;
use super::dice::Dice;
use super::sum::Sum;

/// The heartbeat interval, in microseconds.
pub const HEARTBEAT: u64 = 50_000;
/// The one-way delay.
pub const LATENCY: u64 = 200;

pub type Cluster = ClusterOf<Sum, 4>;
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

/// Nodes 1 to 3, some of which are running. Each has a capacity of `ROOM` members.
pub struct ClusterOf<M: StateMachine, const ROOM: usize> {
    pub now: u64,
    pub nodes: [Option<MemberOf<M, ROOM>>; 3],
    pub disks: [Disk; 3],
    /// The rate of each node's clock, in thousandths; initially 1,000.
    pub speeds: [u64; 3],
    /// The nodes that are cut off in both directions.
    pub is_cut: [bool; 3],
    /// The replies sent to clients.
    pub answers: Vec<Vec<u8>>,
    /// The rounding remainder of each clock.
    remainders: [u64; 3],
    under_way: BTreeMap<(u64, u64), (usize, Vec<u8>)>,
    sent: u64,
    dice: Dice,
}

impl<M: FirstState, const ROOM: usize> ClusterOf<M, ROOM> {
    /// No node is running, and all disks are empty.
    pub fn new(seed: u64) -> Self {
        Self {
            now: 0,
            nodes: [None, None, None],
            disks: Default::default(),
            speeds: [1000; 3],
            is_cut: [false; 3],
            answers: Vec::new(),
            remainders: [0; 3],
            under_way: BTreeMap::new(),
            sent: 0,
            dice: Dice(seed),
        }
    }

    /// Starts all three nodes, and returns the cluster with the place of its first leader.
    pub fn formed(has_disk: bool) -> (Self, usize) {
        let mut cluster = Self::new(1);
        (0..3).for_each(|place| cluster.start(place, has_disk));
        let leader = cluster.leader();
        (cluster, leader)
    }

    /// A random number below this one.
    pub fn draw(&mut self, below: u64) -> u64 {
        self.dice.below(below)
    }

    /// Restarts a node from its disk, or without storage.
    pub fn start(&mut self, place: usize, has_disk: bool) {
        let id = [NodeId(1), NodeId(2), NodeId(3)][place];
        let options = Options::new(ClusterId(7), id, Timing::from_heartbeat(Ticks(HEARTBEAT)));
        let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|other| *other != id).collect();
        let (random, memory) = (Dice(self.dice.next()), Array::zeroed());
        let disk = self.disks[place].clone();
        let stored = disk.0.borrow();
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

    pub fn stop(&mut self, place: usize) {
        self.nodes[place] = None;
    }

    pub fn node(&mut self, place: usize) -> &mut MemberOf<M, ROOM> {
        self.nodes[place].as_mut().expect("it runs")
    }

    pub fn member(&self, place: usize) -> MemberId {
        self.nodes[place].as_ref().expect("it runs").raft().member()
    }

    pub fn running(&self) -> impl Iterator<Item = &MemberOf<M, ROOM>> {
        self.nodes.iter().flatten()
    }

    /// Runs until a node leads, and returns it.
    pub fn leader(&mut self) -> usize {
        let leads = |node: &MemberOf<M, ROOM>| {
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
            self.step(begin + 100 * HEARTBEAT);
        }
        self.now - begin
    }

    /// Runs for this duration.
    pub fn pass(&mut self, span: u64) {
        let end = self.now + span;
        while self.now < end {
            self.step(end);
        }
    }

    /// Advances to the next event, but not past `end`.
    fn step(&mut self, end: u64) {
        let due = self.running().filter_map(Node::next_timeout);
        // A slow clock reaches its deadline slightly later, and is polled again.
        let due = due.map(|it| self.now + it.0.max(1));
        let arrival = self.under_way.keys().next().map(|(at, _)| *at);
        let next = due.chain(arrival).min().unwrap_or(end).clamp(self.now, end);
        let elapsed = Ticks(next - self.now);
        self.now = next;
        for (place, node) in self.nodes.iter_mut().enumerate() {
            let counted = elapsed.0 * self.speeds[place] + self.remainders[place];
            self.remainders[place] = counted % 1000;
            node.iter_mut().for_each(|node| node.tick(Ticks(counted / 1000)));
        }
        while let Some(first) = self.under_way.first_entry().filter(|it| it.key().0 <= next) {
            let (to, datagram) = first.remove();
            if let Some(node) = self.nodes[to].as_mut().filter(|_| !self.is_cut[to]) {
                // It may be for an earlier incarnation.
                let _dropped = node.receive(0, &datagram);
            }
        }
        self.settle();
    }

    /// Handles all pending outputs.
    pub fn settle(&mut self) {
        let mut buffer = [0; 1200];
        for (place, node) in self.nodes.iter_mut().enumerate() {
            let Some(node) = node else { continue };
            while let Some(event) = node.poll(&mut buffer).unwrap() {
                match event {
                    Event::Send { to: Destination::Peer(id, _), datagram }
                        if !self.is_cut[place] =>
                    {
                        self.sent += 1;
                        let (at, to) = ((self.now + LATENCY, self.sent), id.0 as usize - 1);
                        self.under_way.insert(at, (to, datagram.to_vec()));
                    }
                    Event::Send { to: Destination::Client(_), datagram } => {
                        self.answers.push(datagram.to_vec());
                    }
                    _ => {}
                }
            }
        }
    }
}

/// The state that survives a restart.
#[derive(Clone, Default)]
pub struct Disk(Rc<RefCell<Stored>>);

#[derive(Default)]
struct Stored {
    hard: Option<HardState>,
    /// Runs of entries, each with its first index.
    runs: Vec<(Index, Vec<u8>)>,
}

/// An optional disk.
pub struct Medium(Option<Disk>);

impl Storage for Medium {
    type Error = Infallible;

    fn is_durable(&self) -> bool {
        self.0.is_some()
    }

    fn persist(&mut self, write: &Write<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        let Some(disk) = &self.0 else { return Ok(Persisted::Done) };
        let mut stored = disk.0.borrow_mut();
        stored.hard = write.hard.or(stored.hard);
        if write.has_entries() {
            stored.runs.retain(|(first, _)| *first < write.first);
            stored.runs.push((write.first, write.runs.concat()));
        }
        Ok(Persisted::Done)
    }

    fn save_snapshot(&mut self, _: &Snapshot<'_>, _: Contents<'_>) -> Result<Saving, Infallible> {
        Ok(Saving::Done(SaveOutcome::NoRoom))
    }

    fn read_snapshot(&mut self, _: Place, _: u64, _: &mut [u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn stage(&mut self, _: SnapshotName, _: u64, _: &[u8]) -> Result<Staging, Infallible> {
        Ok(Staging::NoRoom)
    }

    fn install(&mut self, _: &Snapshot<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        Ok(Persisted::Done)
    }
}
