//! The network, which loses, delays, reorders, duplicates, replays and corrupts datagrams.

mod bottleneck;
mod filter;

pub use bottleneck::Bottleneck;
pub use filter::{Filters, Passage, Sieve};

use std::fmt;

use coracle::Checksum;
use coracle::internal::message::Message;
use coracle::internal::wire::decode;

use crate::chance::Chance;
use crate::queue::Micros;

/// The maximum number of nodes in a run.
pub const NODES: usize = 7;

/// The source or destination of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A node, by index.
    Node(usize),
    /// A client, by index.
    Client(usize),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "n{node}"),
            Self::Client(client) => write!(f, "c{client}"),
        }
    }
}

/// Network conditions.
#[derive(Clone, Copy, Debug)]
pub struct LinkConditions {
    /// The minimum delay.
    pub latency: Micros,
    /// The maximum random extra delay.
    pub jitter: Micros,
    /// How many in a thousand are much slower.
    pub slow: u64,
    /// The maximum extra delay of those.
    pub slow_by: Micros,
    /// How many in a thousand are lost.
    pub lost: u64,
    /// How many in a thousand arrive twice.
    pub doubled: u64,
    /// How many in a thousand arrive again very late.
    pub replayed: u64,
    /// The maximum delay of a replay.
    pub replayed_by: Micros,
    /// How many in a thousand are corrupted or truncated.
    pub damaged: u64,
}

impl LinkConditions {
    /// The longest round trip of a datagram that is not much delayed.
    #[must_use]
    pub const fn round_trip(self) -> Micros {
        self.latency.plus(self.jitter).times(2)
    }
}

/// A link's rate limit; excess datagrams are dropped.
#[derive(Clone, Copy, Debug)]
pub struct Narrowness {
    /// Datagrams allowed per interval.
    pub datagrams: u64,
    /// The interval.
    pub span: Micros,
}

/// A pattern of cut links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partition {
    /// No link is cut.
    Whole,
    /// Two sides, one given as a bit set.
    Split(u8),
    /// The nodes in the bit set hear the others, but are not heard.
    OneWay(u8),
    /// The leader is isolated.
    LeaderAlone,
    /// The leader can send but not receive.
    LeaderDeaf,
    /// The leader can receive but not send.
    LeaderMute,
    /// One node reaches all others, which are split into two sides.
    Bridge {
        /// The node that reaches all others.
        over: usize,
        /// One side, as a bit set.
        side: u8,
    },
    /// Each node reaches only its two neighbours in a row.
    Chain,
    /// Like `Split`, but intermittent.
    Flapping(u8),
    /// Each new leader is soon isolated with a different minority, which provokes figure 8.
    Hunt,
}

/// Datagram statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkCounts {
    /// Sent.
    pub sent: u64,
    /// Lost at random.
    pub lost: u64,
    /// Lost to a partition.
    pub blocked: u64,
    /// Delivered twice.
    pub doubled: u64,
    /// Delivered again, very late.
    pub replayed: u64,
    /// Damaged.
    pub damaged: u64,
    /// Much delayed.
    pub slow: u64,
    /// Dropped by a rate limit.
    pub squeezed: u64,
    /// Snapshot chunks dropped by a rate limit.
    pub chunks_squeezed: u64,
    /// Snapshot chunks that a rate-limited link carried.
    pub chunks_carried: u64,
}

/// The network of one run.
#[derive(Clone, Debug)]
pub struct Network {
    /// Current network conditions.
    pub conditions: LinkConditions,
    /// Datagram statistics.
    pub counts: NetworkCounts,
    /// The rate limit of links, if any.
    pub narrowness: Option<Narrowness>,
    /// Longer datagrams are dropped, as a tunnel may do.
    pub mtu: usize,
    /// The links that drop or hold some kinds of messages.
    pub filters: Filters,
    /// Each link's current interval, and its datagram count in that interval.
    taken: [[(u64, u64); NODES]; NODES],
    blocked: [u8; NODES],
    chance: Chance,
}

/// A datagram in flight: its delay and its possibly corrupted bytes.
pub type Arrival = (Micros, Box<[u8]>);

impl Network {
    /// Creates a network without partitions.
    #[must_use]
    pub fn new(conditions: LinkConditions, chance: Chance) -> Self {
        Self {
            conditions,
            counts: NetworkCounts::default(),
            blocked: [0; NODES],
            chance,
            narrowness: None,
            mtu: usize::MAX,
            filters: Filters::default(),
            taken: [[(0, 0); NODES]; NODES],
        }
    }

    /// Applies a partition, replacing the previous one.
    pub fn cut(&mut self, partition: Partition, leader: Option<usize>, nodes: usize) {
        self.blocked = [0; NODES];
        for (from, blocked) in self.blocked[..nodes].iter_mut().enumerate() {
            for to in (0..nodes).filter(|to| *to != from) {
                if partition.cuts(from, to, leader) {
                    *blocked |= 1 << to;
                }
            }
        }
    }

    /// Whether a partition cuts this link.
    #[must_use]
    pub fn is_cut(&self, from: Address, to: Address) -> bool {
        let (Address::Node(from), Address::Node(to)) = (from, to) else { return false };
        self.blocked[from] & (1 << to) != 0
    }

    /// Sends a datagram, calling `arrive` for each copy delivered.
    pub fn send(
        &mut self,
        from: Address,
        to: Address,
        datagram: &[u8],
        mut arrive: impl FnMut(Arrival),
    ) {
        self.counts.sent += 1;
        let conditions = self.conditions;
        if self.is_cut(from, to) || datagram.len() > self.mtu {
            self.counts.blocked += 1;
            return;
        }
        if self.chance.permille(conditions.replayed) {
            self.counts.replayed += 1;
            let late = self.chance.below(conditions.replayed_by.0);
            arrive((Micros(late), datagram.into()));
        }
        if self.chance.permille(conditions.lost) {
            self.counts.lost += 1;
            return;
        }
        if self.chance.permille(conditions.doubled) {
            self.counts.doubled += 1;
            arrive((self.delay(), datagram.into()));
        }
        let mut bytes: Box<[u8]> = datagram.into();
        if self.chance.permille(conditions.damaged) {
            self.counts.damaged += 1;
            bytes = self.damage(bytes);
        }
        arrive((self.delay(), bytes));
    }

    /// Counts a datagram against its link's rate limit, and returns whether it exceeds it.
    pub fn squeezes(&mut self, now: Micros, from: Address, to: Address, datagram: &[u8]) -> bool {
        let (Address::Node(from), Address::Node(to)) = (from, to) else { return false };
        let Some(Narrowness { datagrams, span }) = self.narrowness else { return false };
        let span = now.0 / span.0.max(1);
        let taken = &mut self.taken[from][to];
        *taken = if taken.0 == span { (span, taken.1 + 1) } else { (span, 1) };
        let is_too_much = taken.1 > datagrams;
        let is_chunk = matches!(decode(datagram, &Checksum), Ok((_, Message::Chunk(_))));
        self.counts.squeezed += u64::from(is_too_much);
        self.counts.chunks_squeezed += u64::from(is_chunk && is_too_much);
        self.counts.chunks_carried += u64::from(is_chunk && !is_too_much);
        is_too_much
    }

    /// Generates random bytes.
    pub fn garbage(&mut self) -> Box<[u8]> {
        let length = self.chance.place(100);
        let mut bytes: Vec<u8> = (0..length).map(|_| self.chance.number() as u8).collect();
        // Sometimes they look like the beginning of a datagram.
        if let Some(version) = bytes.first_mut()
            && self.chance.coin()
        {
            *version = 1;
        }
        bytes.into()
    }

    fn delay(&mut self) -> Micros {
        let conditions = self.conditions;
        let mut delay = conditions.latency.plus(Micros(self.chance.below(conditions.jitter.0 + 1)));
        if self.chance.permille(conditions.slow) {
            self.counts.slow += 1;
            delay = delay.plus(Micros(self.chance.below(conditions.slow_by.0 + 1)));
        }
        delay
    }

    fn damage(&mut self, mut bytes: Box<[u8]>) -> Box<[u8]> {
        if bytes.is_empty() {
            return bytes;
        }
        if self.chance.coin() {
            return bytes[..self.chance.place(bytes.len())].into();
        }
        for _ in 0..self.chance.between(1, 4) {
            let place = self.chance.place(bytes.len());
            bytes[place] ^= 1 << self.chance.below(8);
        }
        bytes
    }
}

impl Partition {
    /// The same partition with `node` removed and later nodes renumbered.
    #[must_use]
    pub fn without(self, node: usize) -> Self {
        let moved = |side: u8| {
            let before = side & ((1 << node) - 1);
            before | (side >> 1 & !((1 << node) - 1))
        };
        match self {
            Self::Split(side) => Self::Split(moved(side)),
            Self::OneWay(side) => Self::OneWay(moved(side)),
            Self::Flapping(side) => Self::Flapping(moved(side)),
            Self::Bridge { over, .. } if over == node => Self::Whole,
            Self::Bridge { over, side } => {
                Self::Bridge { over: over - usize::from(over > node), side: moved(side) }
            }
            Self::Whole
            | Self::Hunt
            | Self::LeaderAlone
            | Self::LeaderDeaf
            | Self::LeaderMute
            | Self::Chain => self,
        }
    }

    fn cuts(self, from: usize, to: usize, leader: Option<usize>) -> bool {
        let is_in = |set: u8, node: usize| set & (1 << node) != 0;
        match self {
            Self::Whole | Self::Hunt => false,
            Self::Split(side) | Self::Flapping(side) => is_in(side, from) != is_in(side, to),
            Self::OneWay(side) => is_in(side, from) && !is_in(side, to),
            Self::LeaderAlone => leader == Some(from) || leader == Some(to),
            Self::LeaderDeaf => leader == Some(to),
            Self::LeaderMute => leader == Some(from),
            Self::Bridge { over, side } => {
                from != over && to != over && is_in(side, from) != is_in(side, to)
            }
            Self::Chain => from.abs_diff(to) != 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reach(partition: Partition, leader: Option<usize>) -> [[bool; 5]; 5] {
        std::array::from_fn(|from| {
            std::array::from_fn(|to| from == to || !partition.cuts(from, to, leader))
        })
    }

    #[test]
    fn each_partition_cuts_the_links_of_its_name() {
        assert!(reach(Partition::Whole, None).iter().flatten().all(|reached| *reached));
        let split = reach(Partition::Split(0b00011), None);
        assert!(split[0][1] && !split[0][2] && !split[2][0]);
        let one_way = reach(Partition::OneWay(0b00001), None);
        assert!(!one_way[0][3] && one_way[3][0]);
        let deaf = reach(Partition::LeaderDeaf, Some(1));
        assert!(!deaf[0][1] && deaf[1][0] && deaf[0][2]);
        let bridge = reach(Partition::Bridge { over: 2, side: 0b00011 }, None);
        assert!(bridge[0][2] && bridge[2][4] && bridge[0][1] && !bridge[1][3]);
        // Without node 1, node 2 becomes node 1.
        assert_eq!(Partition::Split(0b00101).without(1), Partition::Split(0b00011));
        let chain = reach(Partition::Chain, None);
        assert!(chain[1][2] && !chain[1][3]);
    }
}
