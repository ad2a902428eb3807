//! The thin member, whose cost is published: three voters with room for a fourth, a log of 4 KiB,
//! datagrams of 512 bytes, and four sessions.

use crate::random::Random;
use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Envelope, Full, Node, NodeId, Options, Platform, Raft,
    Setup, Sink, Source, StateMachine, Ticks, Timing, Volatile, Witness,
};

use static_cell::StaticCell;

use crate::board::Address;

/// The bytes of a datagram.
pub const DATAGRAM: usize = 512;

/// The log's memory. It has a static of its own, so that it never passes through the stack, and
/// since it is all zeros it takes no flash.
pub type Log = Array<4096, 64>;

/// The protocol alone.
pub type Protocol<const MEMBERS: usize = 4> = Raft<&'static mut Log, Random, Checksum, MEMBERS>;

/// The whole member.
pub type Member<const MEMBERS: usize = 4, const SESSIONS: usize = 4, const PENDING: usize = 4> =
    Node<Thin, MEMBERS, SESSIONS, PENDING>;

/// The envelope for its datagrams, if they are sealed.
pub type Sealing<const MEMBERS: usize = 4, const CLIENTS: usize = 4> =
    Envelope<Address, MEMBERS, CLIENTS>;

/// The witness for two such members.
pub type Third<const MEMBERS: usize = 4> = Witness<Address, Random, Checksum, MEMBERS>;

/// Its component types.
pub struct Thin;

impl Platform for Thin {
    type Memory = &'static mut Log;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Volatile;
    type Machine = Total;
    type Address = Address;
}

/// A minimal state machine: a sum.
pub struct Total(pub u64);

impl StateMachine for Total {
    type Command<'a> = u64;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, command: u64) -> u64 {
        self.0 = self.0.wrapping_add(command);
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// Constructs the protocol of a blank member in place.
#[inline(always)]
pub fn protocol(
    place: &'static StaticCell<Protocol>,
    log: &'static mut Log,
    id: NodeId,
    others: &[NodeId],
) -> Option<&'static mut Protocol> {
    Raft::new_in(place.try_uninit()?, Setup::new(&options(id), others, log, random(id), Checksum))
        .ok()
}

/// Constructs a blank member in place.
#[inline(always)]
pub fn member(
    place: &'static StaticCell<Member>,
    log: &'static mut Log,
    id: NodeId,
    others: &[NodeId],
) -> Option<&'static mut Member> {
    let options = options(id);
    let setup = Setup::new(&options, others, log, random(id), Checksum);
    Node::new_in(place.try_uninit()?, setup, Volatile, || Total(0)).ok()
}

/// Constructs a durable witness in place, from its stored `record`.
#[inline(always)]
pub fn witness(
    place: &'static StaticCell<Third>,
    record: Option<&[u8]>,
    id: NodeId,
    others: &[NodeId],
) -> Option<&'static mut Third> {
    match Witness::recover(&options(id), others, record, random(id), Checksum) {
        Ok(witness) => place.try_init_with(|| witness),
        Err(_) => None,
    }
}

fn options(id: NodeId) -> Options {
    let mut options = Options::new(ClusterId(7), id, Timing::from_heartbeat(Ticks(50)));
    options.datagram = 512;
    options
}

/// Unsuitable for a product, where it must differ between starts.
fn random(id: NodeId) -> Random {
    Random::new(u64::from(id.0))
}
