//! A member that lacks dropped entries gets the state of another one, whole or not at all.

use std::cell::Cell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::rc::Rc;

use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Contents, Destination, Event, Full, Node, NodeId,
    Options, Persisted, Place, Platform, Raft, Receipt, RoleName, Saving, Sink, Snapshot,
    SnapshotName, Source, Staging, StateMachine, Storage, Ticks, Timing, VolatileSnapshots, Write,
};

use crate::support::dice::Dice;

/// The sum of all commands.
struct Machine(u64);

impl StateMachine for Machine {
    type Command<'a> = u64;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, number: u64) {
        self.0 += number;
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        assert_eq!(source.left(), Some(8), "what it has written");
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// A memory that has lost a bit of the last byte of what was staged, when it is read for the first few times.
struct Shaky {
    snapshots: VolatileSnapshots<Vec<u8>>,
    staged: u64,
    bad_reads: Rc<Cell<u32>>,
}

impl Storage for Shaky {
    type Error = Infallible;

    fn is_durable(&self) -> bool {
        false
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, Infallible> {
        self.snapshots.persist(write, receipt)
    }

    fn save_snapshot(
        &mut self,
        of: &Snapshot<'_>,
        with: Contents<'_>,
    ) -> Result<Saving, Infallible> {
        self.snapshots.save_snapshot(of, with)
    }

    fn read_snapshot(&mut self, at: Place, from: u64, into: &mut [u8]) -> Result<(), Infallible> {
        self.snapshots.read_snapshot(at, from, into)?;
        let is_last = from + into.len() as u64 == self.staged;
        if at == Place::Staged && is_last && self.bad_reads.get() > 0 {
            self.bad_reads.set(self.bad_reads.get() - 1);
            *into.last_mut().unwrap() ^= 1;
        }
        Ok(())
    }

    fn stage(&mut self, name: SnapshotName, at: u64, bytes: &[u8]) -> Result<Staging, Infallible> {
        self.staged = name.length;
        self.snapshots.stage(name, at, bytes)
    }

    fn install(&mut self, of: &Snapshot<'_>, receipt: Receipt) -> Result<Persisted, Infallible> {
        self.snapshots.install(of, receipt)
    }
}

struct Board;

impl Platform for Board {
    type Memory = Array<2048, 64>;
    type Random = Dice;
    type Seal = Checksum;
    type Storage = Shaky;
    type Machine = Machine;
    type Address = ();
}

struct Cluster {
    nodes: Vec<Node<Board, 4, 4, 4>>,
    network: VecDeque<(usize, Vec<u8>)>,
    cut: Option<usize>,
    bad_reads: Rc<Cell<u32>>,
}

impl Cluster {
    fn new() -> Self {
        let bad_reads = Rc::new(Cell::new(0));
        let node = |id: u32| {
            let options = Options::new(ClusterId(7), NodeId(id), Timing::from_heartbeat(Ticks(50)));
            let others: Vec<_> = (1..=3).filter(|other| *other != id).map(NodeId).collect();
            let (memory, random) = (Array::zeroed(), Dice(u64::from(id)));
            let raft = Raft::new(&options, &others, memory, random, Checksum).unwrap();
            let snapshots = VolatileSnapshots::new(vec![0; 2048], vec![0; 2048]);
            let storage = Shaky { snapshots, staged: 0, bad_reads: Rc::clone(&bad_reads) };
            Node::new(raft, storage, Machine(0))
        };
        let nodes = (1..=3).map(node).collect();
        Self { nodes, network: VecDeque::new(), cut: None, bad_reads }
    }

    /// A tick goes by.
    fn turn(&mut self) {
        for (to, datagram) in std::mem::take(&mut self.network) {
            if self.cut != Some(to) {
                // It may be late.
                let _dropped = self.nodes[to].receive((), &datagram);
            }
        }
        let mut buffer = [0; 1200];
        for (place, node) in self.nodes.iter_mut().enumerate() {
            node.tick(Ticks(1));
            while let Some(event) = node.poll(&mut buffer).unwrap() {
                if let Event::Send { to: Destination::Peer(id, _), datagram } = event
                    && self.cut != Some(place)
                {
                    self.network.push_back((id.0 as usize - 1, datagram.to_vec()));
                }
            }
        }
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let is_soon = (0..20_000).any(|_| {
            self.turn();
            is_so(self)
        });
        assert!(is_soon, "never: {what}");
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &Node<Board, 4, 4, 4>| node.raft().role() == RoleName::Leader;
        self.nodes.iter().position(leads)
    }
}

#[test]
fn a_damaged_snapshot_is_sent_again_and_never_taken() {
    for bad_reads in [0, 1, 3] {
        let mut cluster = Cluster::new();
        cluster.until("one leads", |it| it.leader().is_some());
        let leader = cluster.leader().unwrap();
        let behind = (leader + 1) % 3;
        cluster.until("all have joined", |it| it.nodes.iter().all(|it| it.raft().commit().0 > 0));
        cluster.cut = Some(behind);
        let missed = cluster.nodes[behind].raft().last().index;
        let mut sum = 0;
        while cluster.nodes[leader].raft().base().index <= missed {
            sum += u64::from(cluster.nodes[leader].propose(&1).is_ok());
            cluster.turn();
        }
        cluster.bad_reads.set(bad_reads);
        cluster.cut = None;
        cluster
            .until("all have the same", |it| it.nodes.iter().all(|node| node.machine().0 == sum));
        assert!(cluster.nodes[behind].raft().base().index > missed, "it got a snapshot");
        assert_eq!(cluster.bad_reads.get(), 0);
    }
}
