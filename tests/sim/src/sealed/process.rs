//! One process's envelope, and the datagrams that wait for a handshake.

use std::collections::BTreeMap;
use std::fmt;

use coracle::{
    Address as MemberAddress, Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, Key,
    MEETING_BYTES, NodeId, Opened, Refused, Ticks,
};

use crate::network::{Address, NODES};

/// One start of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessName {
    /// Where it runs.
    pub at: Address,
    /// How many ran there before.
    pub start: u32,
}

impl fmt::Display for ProcessName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, start {}", self.at, self.start)
    }
}

/// A datagram that a process emits.
#[derive(Clone, Debug)]
pub struct Leaving {
    /// Its destination.
    pub to: Address,
    /// The process that it is sealed for; `None` for a greeting, which any process there may
    /// answer.
    pub receiver: Option<ProcessName>,
    /// Its bytes.
    pub bytes: Box<[u8]>,
    /// The core's datagram inside it.
    pub text: Option<Box<[u8]>>,
}

/// The sealing state of a process.
#[derive(Debug)]
pub struct Process {
    /// Its identity.
    pub name: ProcessName,
    envelope: Box<Envelope<Address, NODES, GUESTS>>,
    /// The node ids, by index.
    ids: Vec<NodeId>,
    /// The time of the envelope's last tick.
    now: Ticks,
    /// The last datagram for each receiver whose handshake is pending.
    waiting: Vec<(Address, Box<[u8]>)>,
    /// The process of the last handshake with each address.
    met: BTreeMap<Address, ProcessName>,
}

impl Process {
    /// Starts a process.
    ///
    /// # Panics
    /// When the core refuses the key.
    #[must_use]
    pub fn new(name: ProcessName, key: Key, salt: [u8; 16], ids: &[NodeId], beat: Ticks) -> Self {
        let id = match name.at {
            Address::Node(place) => ids.get(place).copied(),
            Address::Client(_) => None,
        };
        let envelope = Envelope::new(&[key], salt, id, beat).expect("a key for this process");
        Self {
            name,
            envelope: Box::new(envelope),
            ids: ids.to_vec(),
            now: Ticks(0),
            waiting: Vec::new(),
            met: BTreeMap::new(),
        }
    }

    fn destination(&self, to: Address) -> Destination<Address> {
        match (self.name.at, to) {
            (Address::Node(_), Address::Node(place)) => {
                Destination::Peer(self.ids[place], MemberAddress::EMPTY)
            }
            (Address::Client(_), _) | (_, Address::Client(_)) => Destination::Client(to),
        }
    }

    fn pass_time(&mut self, now: Ticks) {
        self.envelope.tick(now.since(self.now));
        self.now = now;
    }

    /// Returns the datagrams to emit for `text`, which waits if the handshake is pending.
    pub fn send(&mut self, to: Address, text: &[u8], now: Ticks) -> Vec<Leaving> {
        self.pass_time(now);
        let (mut leaving, mut greeting) = (Vec::new(), [0; MEETING_BYTES]);
        let is_greeted = self.envelope.greet(self.destination(to), &mut greeting);
        if is_greeted {
            leaving.push(Leaving { to, receiver: None, bytes: greeting.into(), text: None });
        }
        let sealed = self.seal(to, text);
        // The member may have restarted, and its new process could not open this.
        let are_members = matches!((self.name.at, to), (Address::Node(_), Address::Node(_)));
        if sealed.is_none() || is_greeted && are_members {
            self.waiting.retain(|(other, _)| *other != to);
            self.waiting.push((to, text.into()));
        }
        leaving.extend(sealed);
        leaving
    }

    fn seal(&mut self, to: Address, text: &[u8]) -> Option<Leaving> {
        let mut buffer = vec![0; text.len() + ENVELOPE_BYTES];
        buffer[ENVELOPE_FRONT..][..text.len()].copy_from_slice(text);
        let sealed = self.envelope.seal(self.destination(to), &mut buffer, text.len())?;
        let bytes = buffer.get(sealed)?.into();
        Some(Leaving { to, receiver: self.met.get(&to).copied(), bytes, text: Some(text.into()) })
    }

    /// Opens a datagram in place.
    ///
    /// # Errors
    /// Why it is dropped.
    pub fn open(
        &mut self,
        from: Address,
        datagram: &mut [u8],
        now: Ticks,
    ) -> Result<Opened<Address>, Refused> {
        self.pass_time(now);
        self.envelope.open(from, datagram)
    }

    /// Records a completed handshake with `name`, and releases the datagram that waited for it.
    pub fn meet(&mut self, met: Destination<Address>, name: ProcessName) -> Option<Leaving> {
        let at = match met {
            Destination::Client(at) => at,
            Destination::Peer(id, _) => {
                Address::Node(self.ids.iter().position(|other| *other == id)?)
            }
        };
        self.met.insert(at, name);
        let waiting = self.waiting.iter().position(|(to, _)| *to == at)?;
        let (to, text) = self.waiting.swap_remove(waiting);
        self.seal(to, &text)
    }
}

/// The capacity for clients and the operator.
const GUESTS: usize = 8;
