//! Three members on a network with delay and loss.

use std::collections::BTreeMap;

use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Destination, EntryId, Event, Full, Index, Node,
    NodeId, Options, Raft, RoleName, Sink, Source, StateMachine, Ticks, Timing, VolatileSnapshots,
};

use crate::support::board::Board;
use crate::support::dice::Dice;

/// The properties of a network.
#[derive(Clone, Copy, Debug)]
pub struct Weather {
    /// The one-way delay, in microseconds.
    pub latency: u64,
    /// The extra delay of some datagrams, which reorders them.
    pub jitter: u64,
    /// The loss rate, in thousandths.
    pub loss: u64,
    /// Longer datagrams are always lost.
    pub takes: usize,
}

pub const CALM: Weather = Weather { latency: 200, jitter: 0, loss: 0, takes: 1200 };
pub const LOSSY: Weather = Weather { loss: 100, ..CALM };
pub const BAD: Weather = Weather { loss: 300, ..CALM };
pub const FAR: Weather = Weather { latency: 25_000, ..CALM };
/// Later datagrams overtake earlier ones.
pub const SHUFFLED: Weather = Weather { latency: 1000, jitter: 3000, ..CALM };
pub const NARROW: Weather = Weather { takes: 700, ..CALM };

/// Three members that share a clock.
pub struct Network {
    pub now: u64,
    pub nodes: [Member; 3],
    under_way: BTreeMap<(u64, u64), (usize, Vec<u8>)>,
    dice: Dice,
    pub weather: Weather,
    /// A member that is cut off in both directions.
    pub cut_off: Option<usize>,
    pub datagrams: u64,
    pub bytes: u64,
    /// How many commands the leader has applied.
    pub done: usize,
}

impl Network {
    /// Members that have just started.
    pub fn new(seed: u64, weather: Weather) -> Self {
        Self::start(seed, weather, false)
    }

    /// Two servers, and a witness as the last member.
    pub fn with_witness(seed: u64, weather: Weather) -> Self {
        Self::start(seed, weather, true)
    }

    fn start(seed: u64, weather: Weather, has_witness: bool) -> Self {
        let nodes =
            [1, 2, 3].map(|id| member(id, seed << 8 | u64::from(id), has_witness && id == 3));
        Self {
            now: 0,
            nodes,
            under_way: BTreeMap::new(),
            dice: Dice(seed),
            weather,
            cut_off: None,
            datagrams: 0,
            bytes: 0,
            done: 0,
        }
    }

    /// Restarts a member without its data.
    pub fn restart(&mut self, place: usize) {
        let id = self.nodes[place].raft().member().id.0;
        self.nodes[place] = member(id, self.dice.next(), false);
    }

    /// The position of the latest leader.
    pub fn leader(&self) -> Option<usize> {
        let nodes = self.nodes.iter().map(Node::raft).enumerate();
        let leaders =
            nodes.filter(|(_, raft)| raft.role() == RoleName::Leader && raft.commit() > Index(0));
        leaders.max_by_key(|(_, raft)| raft.term()).map(|(place, _)| place)
    }

    /// Runs until the condition holds.
    pub fn until(&mut self, is_so: impl Fn(&Self) -> bool) {
        let end = self.now + 60_000_000;
        while !is_so(self) {
            assert!(self.now < end, "it takes a minute");
            self.step();
        }
    }

    /// Whether all members follow one leader, and have applied its log.
    pub fn agrees(&self) -> bool {
        let Some(leader) = self.leader().map(|place| self.nodes[place].raft()) else {
            return false;
        };
        let (id, last) = (leader.member().id, leader.last().index);
        self.nodes
            .iter()
            .map(Node::raft)
            .all(|raft| raft.leader() == Some(id) && (raft.applied() == last || raft.is_witness()))
    }

    /// Advances to the next event.
    pub fn step(&mut self) {
        let due = self.nodes.iter().filter_map(Node::next_timeout).map(|span| self.now + span.0);
        let next = due.chain(self.under_way.keys().next().map(|(at, _)| *at)).min().unwrap();
        let elapsed = Ticks(next - self.now);
        self.now = next;
        self.nodes.iter_mut().for_each(|node| node.tick(elapsed));
        while let Some(first) = self.under_way.first_entry().filter(|it| it.key().0 <= next) {
            let (to, datagram) = first.remove();
            // A late datagram may be dropped.
            let _dropped = self.nodes[to].receive(0, &datagram);
        }
        self.settle();
    }

    /// Handles all pending outputs.
    pub fn settle(&mut self) {
        let mut buffer = [0; 1200];
        for place in 0..self.nodes.len() {
            while let Some(event) = self.nodes[place].poll(&mut buffer).unwrap() {
                match event {
                    Event::Send { to: Destination::Peer(to, _), datagram } => {
                        self.datagrams += 1;
                        self.bytes += datagram.len() as u64;
                        let to = to.0 as usize - 1;
                        let Weather { latency, jitter, loss, takes } = self.weather;
                        let is_lost = self.dice.below(1000) < loss || datagram.len() > takes;
                        if !is_lost && ![place, to].map(Some).contains(&self.cut_off) {
                            let latency = latency + self.dice.below(jitter + 1);
                            let at = (self.now + latency, self.datagrams);
                            self.under_way.insert(at, (to, datagram.to_vec()));
                        }
                    }
                    Event::Applied { .. } => self.done += usize::from(self.leader() == Some(place)),
                    _ => {}
                }
            }
        }
    }
}

fn member(id: u32, seed: u64, is_witness: bool) -> Member {
    let others: Vec<_> = (1..=3).filter(|other| *other != id).map(NodeId).collect();
    let options = Options::new(ClusterId(7), NodeId(id), Timing::from_heartbeat(Ticks(50_000)));
    let mut raft = Raft::new(&options, &others, Array::zeroed(), Dice(seed), Checksum).unwrap();
    if is_witness {
        raft.be_witness(EntryId::default());
    }
    let areas = || vec![0; STATE_BYTES + 1000];
    Node::new(raft, VolatileSnapshots::new(areas(), areas()), Commands(Vec::new()))
}

pub type Member = Node<Board<Commands, VolatileSnapshots<Vec<u8>>>, 4, 1, 1>;

/// The last commands, concatenated.
pub struct Commands(Vec<u8>);

impl StateMachine for Commands {
    type Command<'a> = [u8; 20];
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, command: [u8; 20]) {
        self.0.extend(command);
        let surplus = self.0.len().saturating_sub(STATE_BYTES);
        self.0.drain(..surplus);
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.len().to_le_bytes())?;
        sink.write(&self.0)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut length = [0; size_of::<usize>()];
        source.read(&mut length)?;
        self.0.resize(usize::from_le_bytes(length), 0);
        source.read(&mut self.0)
    }
}

const STATE_BYTES: usize = 15_000;
