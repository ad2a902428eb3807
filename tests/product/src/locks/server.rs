//! A machine that runs a node: the real one, with the real store.

use std::cell::Cell;
use std::rc::Rc;

use coracle::{
    Buffers, Checksum, ClusterId, Condition, Destination, Event, Node, NodeId, Options, Platform,
    Raft, RoleName, Slot, Ticks, Timing,
};
use coracle_devices::chance::{Chance, Draws};
use coracle_machines::Number;
use coracle_sim::disk::{Habits, News, Shared};
use coracle_store::{STANDARD_CAPACITY, Store};

use coracle_world::clock::Clock;

/// The platform of the nodes.
pub struct Virtual;

impl Platform for Virtual {
    type Memory = Buffers<Box<[u8]>, Box<[Slot]>>;
    type Random = Draws;
    type Seal = Checksum;
    type Storage = Shared;
    type Machine = Store;
    type Address = u32;
}

/// Includes capacity for members that replace others.
pub type Member = Node<Virtual, 12, 64, 16>;

/// Where a datagram goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Party {
    /// The node with this index.
    Server(usize),
    /// The client with this address.
    Client(u32),
}

/// Sent datagrams, each with its receiver.
pub type Sent = Vec<(Party, Box<[u8]>)>;

/// One machine.
pub struct Server {
    place: usize,
    count: usize,
    seed: u64,
    pub node: Option<Box<Member>>,
    pub disk: Shared,
    pub clock: Clock,
    /// The clock's reading at the node's last tick.
    told: u64,
    pub inbox: Vec<(u32, Box<[u8]>)>,
    /// The end of its process's pause or its machine's sleep.
    pub stopped_until: u64,
    /// Whether the process was stopped between ticking the node and reading its inbox.
    is_told: bool,
    /// How often it was started.
    pub life: u32,
    /// The last record covered by the pending sync.
    pub syncing: u64,
    /// The number of its timer.
    pub timer: u64,
}

impl Server {
    /// A machine that is switched off.
    #[must_use]
    pub fn new(seed: u64, (place, count): (usize, usize), has_disk: bool, clock: Clock) -> Self {
        let habits = Habits {
            at_once: 500,
            hard_first: true,
            snapshot_is_barrier: true,
            snapshot_room: 1 << 30,
            is_memory: !has_disk,
            ..Habits::default()
        };
        let disk = Shared::new(habits, Chance::new(seed, 0x6469_7300 + place as u64));
        Self {
            place,
            count,
            seed,
            node: None,
            disk,
            clock,
            told: 0,
            inbox: Vec::new(),
            stopped_until: 0,
            is_told: false,
            life: 0,
            syncing: 0,
            timer: 0,
        }
    }

    /// Starts the node from its disk.
    pub fn start(&mut self, now: u64) {
        self.life += 1;
        self.inbox.clear();
        (self.told, self.is_told, self.syncing) = (self.clock.shows(now), false, 0);
        let mut node = self.boot();
        if !self.has_disk() {
            node.allow_founding();
        }
        self.node = Some(node);
    }

    fn boot(&self) -> Box<Member> {
        let disk = &self.disk;
        disk.0.borrow_mut().cut_unconfirmed();
        let id = |place: usize| NodeId(u32::try_from(place + 1).unwrap_or(u32::MAX));
        let others: Vec<NodeId> =
            (0..self.count).filter(|other| *other != self.place).map(id).collect();
        let mut options = Options::new(ClusterId(1), id(self.place), TIMING);
        options.window_bytes = 8 * 1024;
        let random = Draws::new(self.seed, self.place, self.life, &Rc::new(Cell::new(false)));
        let memory = Buffers::new(
            vec![0; LOG_BYTES].into_boxed_slice(),
            vec![Slot::ZERO; LOG_SLOTS].into_boxed_slice(),
        );
        let disk = disk.0.borrow();
        let durable = disk.durable();
        let hard = durable.hard.filter(|_| self.has_disk());
        let raft = match hard {
            None => Raft::new(&options, &others, memory, random, Checksum).expect("sound options"),
            Some(hard) => {
                let saved = durable.saved(hard);
                let raft = Raft::recover(&options, &others, memory, random, Checksum, &saved);
                let mut raft = raft.expect("what was stored is sound");
                if !durable.run().is_empty() {
                    raft.recover_run(durable.run()).expect("entries that were stored are sound");
                }
                raft
            }
        };
        let store = Store::new(Number::from_decimal(b"0").expect("a number"), STANDARD_CAPACITY);
        let mut node = Box::new(Member::new(raft, self.disk.clone(), store));
        if let Some(snapshot) = durable.snapshot.as_ref().filter(|_| hard.is_some()) {
            node.restore(&mut &snapshot.contents[..]).expect("a snapshot of this store");
        }
        node
    }

    /// Cuts the power. Without a disk, all state is lost.
    pub fn stop(&mut self) {
        self.node = None;
        self.inbox.clear();
        let mut disk = self.disk.0.borrow_mut();
        if disk.habits.is_memory {
            disk.wipe();
        } else {
            disk.crash();
        }
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        self.stop();
        self.disk.0.borrow_mut().wipe();
    }

    #[must_use]
    pub fn has_disk(&self) -> bool {
        !self.disk.0.borrow().habits.is_memory
    }

    /// Stops its process until `until`; if `is_amid`, between two steps of its loop.
    pub fn pause(&mut self, now: u64, until: u64, is_amid: bool) {
        if is_amid && !self.is_told && self.stopped_until <= now {
            self.tell_time(now);
            self.is_told = true;
        }
        self.stopped_until = until;
    }

    fn tell_time(&mut self, now: u64) {
        let shown = self.clock.shows(now);
        if let Some(node) = &mut self.node {
            node.tick(Ticks(shown - self.told));
        }
        self.told = shown;
    }

    /// Runs one turn, and returns the next deadline.
    ///
    /// # Errors
    /// The node has stopped for good.
    pub fn turn(&mut self, now: u64, sent: &mut Sent) -> Result<Option<u64>, String> {
        let was_told = std::mem::take(&mut self.is_told);
        if !was_told {
            self.tell_time(now);
        }
        let Some(node) = &mut self.node else { return Ok(None) };
        for (from, datagram) in self.inbox.drain(..) {
            // The node counts dropped datagrams itself.
            let _dropped = node.step(from, &datagram);
        }
        let mut buffer = [0; 1200];
        while let Some(event) = node.poll(&mut buffer).map_err(|error| format!("{error:?}"))? {
            if let Event::Send { to, datagram } = event {
                let to = match to {
                    Destination::Peer(id, _) => Party::Server(id.0 as usize - 1),
                    Destination::Client(address) => Party::Client(address),
                };
                sent.push((to, datagram.into()));
            }
        }
        let pause = if was_told { Some(Ticks(0)) } else { node.next_timeout() };
        Ok(pause.map(|pause| self.clock.when(self.told.saturating_add(pause.0.min(FOREVER)))))
    }

    /// Completes the writes up to the record `upto`.
    pub fn sync(&mut self, upto: u64) {
        let news = self.disk.0.borrow_mut().sync(upto);
        let Some(node) = &mut self.node else { return };
        for news in news {
            match news {
                News::Durable(receipt) => node.durable(receipt),
                News::Saved(outcome) => {
                    self.disk.0.borrow_mut().told(outcome);
                    node.saved(outcome);
                }
                // Only small witnesses write records.
                News::Recorded(_) => {}
            }
        }
    }

    #[must_use]
    pub fn leads(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.raft().role() == RoleName::Leader)
    }

    #[must_use]
    pub fn condition(&self) -> Option<Condition> {
        self.node.as_ref().map(|node| node.status().condition)
    }
}

const LOG_BYTES: usize = 32 * 1024;
const LOG_SLOTS: usize = 512;
/// An hour.
const FOREVER: u64 = 3_600_000_000;

/// The timing of `coracle node`, in microseconds.
const TIMING: Timing = Timing {
    heartbeat: Ticks(50_000),
    election_min: Ticks(150_000),
    election_max: Ticks(300_000),
    retransmit_min: Ticks(100),
};
