//! A cluster in virtual time on a network with seeded loss, to measure the cost of loss exactly.
//!
//! The core and its datagrams are real. Time is in microseconds. Each datagram keeps its sender and
//! receiver busy for a while, and takes time in flight. No process is ever scheduled late. So these
//! figures are deterministic, and those of real processes show what machines add.

pub mod links;
pub mod profiles;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use coracle::{
    Buffers, Checksum, ClusterId, Counters, NodeId, Options, Output, Raft, RoleName, Slot, Ticks,
    Timing,
};
use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The seed for all random draws.
    pub seed: u64,
    /// Of a thousand datagrams between nodes, how many are lost.
    pub lost: u32,
    /// How many commands are in flight.
    pub inflight: usize,
    /// The duration, in microseconds.
    pub span: u64,
}

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// How many commands were answered.
    pub answered: u64,
    /// How long each took, in microseconds, in ascending order.
    pub latencies: Vec<u64>,
    /// Datagrams that nodes sent to each other.
    pub sent: u64,
    /// How many of them were lost.
    pub lost: u64,
    /// How often there was a new leader.
    pub elections: u64,
    /// Appends resent after a timeout, across all nodes.
    pub retransmissions: u64,
    /// Appends refused for a missing previous entry, across all nodes.
    pub mismatches: u64,
    /// Bytes sent between nodes, excluding IP and UDP headers.
    pub bytes: u64,
}

/// Runs a plan.
///
/// # Panics
/// When the core breaks a promise.
#[must_use]
pub fn run(plan: &Plan) -> Outcome {
    let mut model = Model::new(plan, TIMING);
    model.run_until(FORMATION);
    model.outcome = Outcome::default();
    for slot in 0..plan.inflight {
        model.ask(slot);
    }
    let (start, counted) = (model.now, model.counted());
    model.run_until(start + plan.span);
    let [retransmissions, mismatches, leaderships] = model.counted();
    model.outcome.retransmissions = retransmissions - counted[0];
    model.outcome.mismatches = mismatches - counted[1];
    model.outcome.elections = leaderships - counted[2];
    model.outcome.latencies.sort_unstable();
    model.outcome
}

impl Outcome {
    /// The latency at this quantile, in microseconds.
    #[must_use]
    pub fn quantile(&self, of_thousand: usize) -> u64 {
        let place = self.latencies.len().saturating_sub(1) * of_thousand / 1000;
        self.latencies.get(place).copied().unwrap_or_default()
    }
}

type Member = Raft<Buffers<Box<[u8]>, Box<[Slot]>>, Xoshiro256PlusPlus, Checksum, CAPACITY>;

struct Model {
    now: u64,
    members: [Member; NODES],
    /// Which members run.
    up: [bool; NODES],
    /// What each member's clock shows.
    clocks: [u64; NODES],
    /// How often each has set its timer.
    timers: [u64; NODES],
    /// Until when each is busy.
    busy: [u64; NODES],
    inboxes: [Vec<Arrival>; NODES],
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    order: u64,
    random: Xoshiro256PlusPlus,
    lost: u32,
    timing: Timing,
    /// The minimum and maximum one-way delay between nodes.
    way: (u64, u64),
    /// Whether members keep entries that all of them have.
    keeps_log: bool,
    slots: Vec<InFlight>,
    client_busy: u64,
    outcome: Outcome,
}

/// A command in flight.
#[derive(Clone, Copy)]
struct InFlight {
    command: u64,
    since: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Arrival {
    Peer(Vec<u8>),
    Command(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrives(usize, Arrival),
    /// A member is free again.
    Turns(usize),
    /// A member's timer fires, unless it has been reset since.
    Timer(usize, u64),
    Answered(u64),
    /// A client checks whether its command was answered.
    Looks(usize, u64),
}

impl Model {
    fn new(plan: &Plan, timing: Timing) -> Self {
        let mut model = Self {
            now: 0,
            members: [0, 1, 2].map(|place| member(place, plan.seed * 10 + place as u64, timing)),
            up: [true; NODES],
            clocks: [0; NODES],
            timers: [0; NODES],
            busy: [0; NODES],
            inboxes: Default::default(),
            events: BinaryHeap::new(),
            order: 0,
            random: Xoshiro256PlusPlus::seed_from_u64(plan.seed),
            lost: plan.lost,
            timing,
            way: (WAY, WAY),
            keeps_log: false,
            slots: vec![InFlight { command: 0, since: 0 }; plan.inflight],
            client_busy: 0,
            outcome: Outcome::default(),
        };
        for place in 0..NODES {
            model.schedule(0, Event::Timer(place, 0));
        }
        model
    }

    fn schedule(&mut self, at: u64, event: Event) {
        self.order += 1;
        self.events.push(Reverse((at, self.order, event)));
    }

    fn run_until(&mut self, end: u64) {
        while let Some(Reverse((at, ..))) = self.events.peek()
            && *at < end
        {
            let Some(Reverse((at, _, event))) = self.events.pop() else { return };
            self.now = at;
            match event {
                Event::Arrives(place, _) | Event::Timer(place, _) | Event::Turns(place)
                    if !self.up[place] => {}
                Event::Arrives(place, arrival) => {
                    self.inboxes[place].push(arrival);
                    self.schedule(at.max(self.busy[place]), Event::Turns(place));
                }
                Event::Timer(place, set) if set == self.timers[place] => self.turn(place),
                Event::Timer(..) => {}
                // An earlier turn may already have emptied the inbox.
                Event::Turns(place) if self.inboxes[place].is_empty() => {}
                Event::Turns(place) if at >= self.busy[place] => self.turn(place),
                Event::Turns(place) => self.schedule(self.busy[place], Event::Turns(place)),
                Event::Answered(command) => self.answered(command),
                Event::Looks(slot, command) if self.slots[slot].command == command => {
                    self.send_command(slot);
                }
                Event::Looks(..) => {}
            }
        }
        self.now = end;
    }

    /// Handles a member's inbox and all resulting work.
    fn turn(&mut self, place: usize) {
        let mut busy = self.now;
        self.members[place].tick(Ticks(self.now - self.clocks[place]));
        self.clocks[place] = self.now;
        for arrival in std::mem::take(&mut self.inboxes[place]) {
            busy += WORK;
            match arrival {
                Arrival::Peer(datagram) => {
                    let _counted = self.members[place].step(&datagram);
                }
                Arrival::Command(command) => self.propose(place, command),
            }
        }
        self.poll(place, &mut busy);
        if !self.keeps_log {
            let upto = self.members[place].compactable();
            self.members[place].compact(upto);
        }
        self.busy[place] = busy;
        if let Some(span) = self.members[place].next_timeout() {
            self.timers[place] += 1;
            let timer = Event::Timer(place, self.timers[place]);
            self.schedule((self.now + span.0).max(busy), timer);
        }
    }

    /// Proposes a command. A member that does not lead drops it, and the client retries.
    fn propose(&mut self, place: usize, command: u64) {
        let mut bytes = [0; COMMAND_BYTES];
        bytes[..8].copy_from_slice(&command.to_le_bytes());
        let _refused = self.members[place].propose(&bytes);
    }

    fn poll(&mut self, place: usize, busy: &mut u64) {
        let mut buffer = [0; 1200];
        let mut sends = Vec::new();
        let leads = self.members[place].role() == RoleName::Leader;
        while let Some(output) = self.members[place].poll() {
            match output {
                Output::Transmit(transmit) => {
                    let to = transmit.to();
                    let length = transmit.write(&mut buffer).expect("a datagram fits");
                    if length > 0 {
                        *busy += WORK;
                        let arrival = Arrival::Peer(buffer[..length].to_vec());
                        sends.push((*busy, to, arrival));
                    }
                }
                Output::Persist(write) => write.done(),
                Output::Apply(apply) => {
                    let data = apply.entry().map(|entry| entry.data.first_chunk().copied());
                    if let (Some(Some(command)), true) = (data, leads) {
                        *busy += WORK;
                        let command = u64::from_le_bytes(command);
                        self.order += 1;
                        let event = Event::Answered(command);
                        self.events.push(Reverse((*busy + WAY, self.order, event)));
                    }
                    apply.done();
                }
                Output::Reads(_) => {}
                Output::Install(_) | Output::Chunk(_) => panic!("no member keeps a snapshot"),
                Output::Failed(violation) => panic!("{violation:?}"),
            }
        }
        for (at, to, arrival) in sends {
            self.outcome.sent += 1;
            self.outcome.bytes += match &arrival {
                Arrival::Peer(datagram) => datagram.len() as u64,
                Arrival::Command(_) => 0,
            };
            if self.random.next_u64() % 1000 < u64::from(self.lost) {
                self.outcome.lost += 1;
            } else {
                let (shortest, longest) = self.way;
                let way = match longest - shortest {
                    0 => shortest,
                    between => shortest + self.random.next_u64() % (between + 1),
                };
                self.schedule(at + way, Event::Arrives(to.0 as usize - 1, arrival));
            }
        }
    }

    fn answered(&mut self, command: u64) {
        let slot = usize::try_from(command).unwrap_or(0) % self.slots.len();
        if self.slots[slot].command != command {
            return;
        }
        self.client_busy = self.client_busy.max(self.now) + WORK;
        self.outcome.answered += 1;
        self.outcome.latencies.push(self.now - self.slots[slot].since);
        self.ask(slot);
    }

    fn ask(&mut self, slot: usize) {
        let (command, since) = (self.slots[slot].command, self.now);
        let next = command + self.slots.len() as u64;
        let command = if command == 0 { next + slot as u64 } else { next };
        self.slots[slot] = InFlight { command, since };
        self.send_command(slot);
    }

    /// Sends a command to the current leader, or retries later if there is none.
    fn send_command(&mut self, slot: usize) {
        let command = self.slots[slot].command;
        let Some(leader) = self.leader() else {
            return self.schedule(self.now + 1000, Event::Looks(slot, command));
        };
        self.client_busy = self.client_busy.max(self.now) + WORK;
        let arrives = Event::Arrives(leader, Arrival::Command(command));
        self.schedule(self.client_busy + WAY, arrives);
        self.schedule(self.now + PATIENCE, Event::Looks(slot, command));
    }

    /// The member that leads the latest term.
    fn leader(&self) -> Option<usize> {
        let leads =
            |place: &usize| self.up[*place] && self.members[*place].role() == RoleName::Leader;
        (0..NODES).filter(leads).max_by_key(|place| self.members[*place].term())
    }

    fn counted(&self) -> [u64; 3] {
        let sum = |take: fn(&Counters) -> u32| {
            self.members.iter().map(|member| u64::from(take(member.counters()))).sum()
        };
        [
            sum(|counters| counters.retransmissions),
            sum(|counters| counters.mismatches),
            sum(|counters| counters.leaderships),
        ]
    }
}

/// A blank member.
fn member(place: usize, seed: u64, timing: Timing) -> Member {
    let id = NodeId(u32::try_from(place + 1).unwrap_or(u32::MAX));
    let others = (1..=3).map(NodeId).filter(|other| *other != id);
    let others: Vec<NodeId> = others.collect();
    let log = Buffers::new(
        vec![0; 1 << 22].into_boxed_slice(),
        vec![Slot::ZERO; 1 << 17].into_boxed_slice(),
    );
    let random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let options = Options::new(ClusterId(1), id, timing);
    Raft::new(&options, &others, log, random, Checksum).expect("three sound members")
}

const NODES: usize = 3;
/// Includes capacity for a member that replaces another.
const CAPACITY: usize = NODES + 1;
const COMMAND_BYTES: usize = 16;
/// How long a datagram keeps its sender busy, and its receiver, in microseconds.
const WORK: u64 = 1;
/// A datagram's time in flight, including the receiver's wakeup.
const WAY: u64 = 4;
/// The client's retry timeout.
const PATIENCE: u64 = 30_000;
/// The time allowed for electing the first leader.
const FORMATION: u64 = 2_000_000;

/// A host's default timing.
const TIMING: Timing = Timing {
    heartbeat: Ticks(50_000),
    election_min: Ticks(150_000),
    election_max: Ticks(300_000),
    retransmit_min: Ticks(100),
};
