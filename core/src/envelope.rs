//! Sealed datagrams: each datagram travels whole in an encrypted envelope, so that nobody without the key
//! can read, change, forge or repeat one. `WIRE.md` has the bytes.
//!
//! A *process* is one start of a program. It draws a *salt* then, and is known by it: what is sealed for
//! one process opens nowhere else. Two processes *meet* before they hear each other. One sends a greeting,
//! the other one answers with a challenge, and the proof repeats that. So each knows that the other runs
//! now, with nothing stored anywhere.
//!
//! Time is counted in *beats*: the heartbeat interval of the cluster.

mod aead;
mod frame;
mod guests;
mod keys;
mod open;
mod process;
mod send;

use core::ops::Range;

use heapless::Vec;

use crate::node::Destination;
use crate::types::{NodeId, Ticks, Told};
use frame::{Salt, Subkey};
use guests::Guests;
use keys::{KeyName, Keys, Scope};
use process::Process;

pub use frame::{ENVELOPE_BYTES, ENVELOPE_FRONT, MEETING_BYTES};
pub use keys::{Key, KeyError, MAX_KEYS};

/// Seals what one process sends, and opens what it receives.
///
/// It has neither socket nor clock. Call [`tick`](Self::tick) before [`open`](Self::open). For each
/// datagram that is to be sent, call [`greet`](Self::greet) and then [`seal`](Self::seal). If that gives
/// `None`, the receiver was not met yet: keep the datagram until `open` says that it was met, or drop it,
/// since the protocol sends it again.
///
/// `A` is the address of a client, or of a server where this process is a client. `MEMBERS` is the number
/// of other members or of servers that there is room for, and `CLIENTS` that of clients. With the feature
/// `alloc` the table of clients is on the heap, allocated once.
///
/// Never make two with one salt. A copy of a running machine has the same salt: stop the process before
/// it is copied, and start it afterwards.
#[derive(Debug)]
pub struct Envelope<A, const MEMBERS: usize, const CLIENTS: usize> {
    keys: Keys,
    salt: Salt,
    /// None for clients.
    id: Option<NodeId>,
    beat: Ticks,
    now: Ticks,
    told: Told,
    /// When old challenges were made void last.
    swept: Ticks,
    /// For the keys that only members have.
    members: Counter,
    /// For all other keys.
    others: Counter,
    peers: Vec<Peer<A>, MEMBERS>,
    guests: Guests<A, CLIENTS>,
    counters: EnvelopeCounters,
}

/// Numbers what is sealed, so that no two datagrams of a process have the same number and key.
#[derive(Clone, Copy, Debug, Default)]
struct Counter {
    /// The last number.
    count: u64,
    /// What answers this number or an earlier one is too late.
    floor: u64,
    /// What sealed the last of them.
    subkey: Option<Subkey>,
}

/// Another member, or a client's server.
#[derive(Clone, Copy, Debug)]
struct Peer<A> {
    /// None for a server: a client knows it by its address.
    id: Option<NodeId>,
    /// Where it was heard last.
    address: Option<A>,
    greeted: Option<Ticks>,
    process: Option<Process>,
}

/// What came of a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opened<A> {
    /// It holds a datagram of the protocol, at this place.
    Datagram(Range<usize>),
    /// Its place has an answer now, which must go back to where it came from.
    Answer {
        /// The length of the answer.
        length: usize,
        /// A process that was met by this: what waits for it can be sent, behind the answer.
        met: Option<Destination<A>>,
    },
    /// A process was met by this: what waits for it can be sent.
    Met(Destination<A>),
}

/// Why a datagram is dropped. Nothing has changed, and nothing is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Refused {
    /// It is no envelope, or too short for one.
    Malformed,
    /// It is not sealed, and [`Key::Plain`] is not among the keys.
    Plain,
    /// It was sealed with a key that is not among ours. This is the [name](Key::name) of that key.
    OtherKey(u8),
    /// Its sender was not met, or is another process now.
    Unknown,
    /// Its sender has not proved lately that it runs, or it answers something too old.
    Late,
    /// It was heard before.
    Repeated,
    /// Its mark is wrong: it was changed, or its sender does not have the key.
    Forged,
    /// Its sender's key does not allow this.
    NotAllowed,
    /// There is no room for another client now.
    Full,
}

/// What an envelope has seen since its start. Each counter stops at its largest value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct EnvelopeCounters {
    /// Datagrams dropped: from a process that was not met, or under a key that is not ours.
    pub unknown: u32,
    /// Datagrams dropped: their mark was wrong.
    pub forged: u32,
    /// Datagrams dropped: heard before.
    pub repeated: u32,
    /// Datagrams dropped: from a process that has not proved lately that it runs.
    pub late: u32,
    /// Processes met.
    pub met: u32,
    /// Datagrams taken that were sealed with another key than our first one, or not at all: while this
    /// grows, an old key is still in use.
    pub other_key: u32,
}

impl<A: Copy + Ord, const MEMBERS: usize, const CLIENTS: usize> Envelope<A, MEMBERS, CLIENTS> {
    /// An envelope for one start of a member with this id, or of a client. The first key seals, and all of
    /// them open. The salt must come from a good source of random numbers, and be another one at each
    /// start.
    ///
    /// # Errors
    /// [`KeyError`]: the keys cannot be used together.
    pub fn new(
        keys: &[Key],
        salt: [u8; 16],
        id: Option<NodeId>,
        beat: Ticks,
    ) -> Result<Self, KeyError> {
        Ok(Self {
            keys: Keys::new(keys, id.is_some())?,
            salt,
            id,
            beat,
            now: Ticks(0),
            told: Told::default(),
            swept: Ticks(0),
            members: Counter::default(),
            others: Counter::default(),
            peers: Vec::new(),
            guests: Guests::new(),
            counters: EnvelopeCounters::default(),
        })
    }

    /// Uses other keys from now on. Who was met stays met.
    ///
    /// # Errors
    /// [`KeyError`]: the old keys stay.
    pub fn replace_keys(&mut self, keys: &[Key]) -> Result<(), KeyError> {
        self.keys = Keys::new(keys, self.id.is_some())?;
        // Another secret may have the name of one that is gone.
        (self.members.subkey, self.others.subkey) = (None, None);
        let peers = self.peers.iter_mut().filter_map(|peer| peer.process.as_mut());
        for process in peers.chain(self.guests.processes()) {
            if let Some(secret) = self.keys.find(process.subkey.key) {
                process.subkey = Subkey::new(process.subkey.key, secret, &process.salt);
            }
        }
        Ok(())
    }

    /// Tells the time, as [`Node::tell_time`](crate::Node::tell_time) does.
    pub fn tell_time(&mut self, now: Ticks) {
        let elapsed = self.told.elapsed(now);
        self.tick(elapsed);
    }

    /// Lets time pass.
    pub fn tick(&mut self, elapsed: Ticks) {
        self.now = self.now.plus(elapsed);
        let (now, span) = (self.now, self.beat.times(TRUST));
        if now.since(self.swept) < span {
            return;
        }
        self.swept = now;
        for counter in [&mut self.members, &mut self.others] {
            counter.floor = counter.count;
        }
        self.guests.retain(|guest| now.since(guest.process.proved) <= span);
    }

    /// The [name](Key::name) of the key that seals what this process sends; zero if it is not sealed.
    #[must_use]
    pub fn key_name(&self) -> u8 {
        self.own_key().map_or(0, |key| key.name)
    }

    /// What it has seen.
    #[must_use]
    pub const fn counters(&self) -> &EnvelopeCounters {
        &self.counters
    }

    fn own_key(&self) -> Option<KeyName> {
        self.keys.own(self.id.is_some())
    }

    const fn counter(&mut self, scope: Scope) -> &mut Counter {
        match scope {
            Scope::Member => &mut self.members,
            Scope::Operator | Scope::Client => &mut self.others,
        }
    }

    /// Whether so many beats have passed since then.
    fn is_over(&self, beats: u64, since: Ticks) -> bool {
        self.now.since(since) > self.beat.times(beats)
    }
}

impl<A> Peer<A> {
    const fn new(id: Option<NodeId>, address: Option<A>) -> Self {
        Self { id, address, greeted: None, process: None }
    }
}

/// For so many beats after its last proof a process is believed to run.
const TRUST: u64 = 100;
