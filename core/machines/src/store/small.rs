//! The store for microcontrollers.

mod answers;
mod changes;
mod keys;
mod leases;
mod records;
mod snapshot;

use core::marker::PhantomData;

use coracle::{BadSnapshot, Era, Full, Index, Moment, Sink, Source, StateMachine, Ticks, Time};
use serde::{Serialize, de::DeserializeOwned};

use super::{Answer, Capacity, Command, MAX_LEASE_KEYS, Query, Response, Takeover};
use crate::{
    affine::Affine,
    integer::{Number, TooLarge},
    machine::{Key, LIMIT_BYTES, Refusal},
    sum::sum,
};

use keys::Keys;
use leases::{ENDED_AT_ONCE, Leases, VARINT_BYTES};
use records::Record;

/// The store that clients coordinate with, in arrays: for a microcontroller, without an allocator.
///
/// It does what `coracle_store::Store` does on a host, with room for `KEYS` keys and as many leases, and for
/// `BYTES` bytes of keys, values, and four more for each key. Clients can ask for keys that fit `K`. `INIT`
/// bytes hold this node's own initial value of the integer.
///
/// # How much it holds
/// That is a [`Capacity`] which all members have in common, and not this member's own room. They must all begin
/// with the same one: in a cluster of these stores, one that each of them has room for. From level 2 on a leader
/// with another capacity has all members agree on its own.
///
/// **A member without the room that the others have stops**, since its state would differ from theirs: its node
/// ends with [`Violation::Level`](coracle::Violation::Level), and nobody is told that the command was refused. A
/// snapshot for which it has no room is a [`BadSnapshot`]. Neither can happen where all members have the room for
/// what they began with, and no host is among them.
///
/// On top of `KEYS` and `BYTES` it has the [reserve for locks](Capacity::lock_reserve).
///
/// # What it leaves out
/// - It takes no values in pieces: clients that send them to a leader of this type are told that it does not know
///   the command. It stops, as above, where a leader on a host has taken a piece.
/// - It remembers no changes. It answers [`Query::Changes`] as long as there are none, and then `Forgotten`.
///
/// What a command costs grows with the number of keys, and with their bytes: it is meant for small stores.
///
/// ```
/// use coracle::{Index, Moment, StateMachine, Ticks, Time};
/// use coracle_machines::{Number, store::{Answer, Capacity, Command, Query, Response, SmallStore}};
///
/// let capacity = Capacity { keys: 32, bytes: 1024 };
/// let mut store = SmallStore::<1024, 32>::new(Number::ZERO, capacity, Ticks(1));
/// // Nodes do this before each entry, from level 2 on.
/// store.advance(Moment { index: Index(7), time: Time(0), level: 2 });
/// assert_eq!(store.apply(Command::Set { key: b"lamp", value: b"on" }), Response::Done);
/// let key = coracle_machines::Key::from_slice(b"lamp").unwrap();
/// assert_eq!(store.query(&Query::Get(key)), Answer::Value(Some(b"on")));
/// ```
pub struct SmallStore<const BYTES: usize, const KEYS: usize, K = Key, const INIT: usize = 16> {
    /// This node's own, so in no snapshot.
    init: Number<INIT>,
    /// What the cluster has begun with.
    first: Capacity,
    era: Era,
    function: Affine<LIMIT_BYTES>,
    records: Keys<BYTES, KEYS>,
    leases: Leases<KEYS>,
    takeover: Takeover,
    capacity: Capacity,
    /// The first entry of level 2, which is the version of all keys from before; zero at level 1.
    origin: u64,
    /// The entry that is being applied, or was last.
    moment: Moment,
    /// The last entry that has changed a key, or that may have: what came before level 2 is not known. Zero if
    /// that was not asked yet.
    changed: u64,
    /// The leases that are to be ended, encoded.
    errand: [u8; ENDED_AT_ONCE * VARINT_BYTES],
    keys: PhantomData<fn() -> K>,
}

/// Why a command does not take effect here.
enum Obstacle {
    /// It does on no node.
    Refused(Refusal),
    /// Other nodes have the room for it.
    NoRoom,
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    /// A store before its first command, with this node's initial value of the integer, and with the capacity
    /// that all members of the cluster begin with. The node counts `millisecond` ticks in a millisecond.
    #[must_use]
    pub const fn new(init: Number<INIT>, capacity: Capacity, millisecond: Ticks) -> Self {
        const { assert!(KEYS < MAX_LEASE_KEYS, "a lease could have more keys than it may") };
        Self {
            init,
            first: capacity,
            era: Era::new(3, millisecond),
            function: Affine::new(),
            records: Keys::new(),
            leases: Leases::new(),
            takeover: Takeover::new(),
            capacity,
            origin: 0,
            moment: BEGINNING,
            changed: 0,
            errand: [0; ENDED_AT_ONCE * VARINT_BYTES],
            keys: PhantomData,
        }
    }

    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.size().keys
    }

    /// Whether there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What the store may hold, as the cluster has agreed.
    #[must_use]
    pub const fn capacity(&self) -> Capacity {
        self.capacity
    }

    /// Whether this member had not the room that the others have. It needs a board, or a type, with more.
    #[must_use]
    pub const fn has_stopped(&self) -> bool {
        self.era.known() == 0
    }

    /// The node ends: commands of level 1 are above what this machine knows from now on.
    fn stop(&mut self) {
        self.era = Era::new(0, Ticks(1));
    }

    const fn has_versions(&self) -> bool {
        self.origin > 0
    }

    const fn has_level_3(&self) -> bool {
        self.moment.level >= 3
    }

    /// What a leader of this type has the others agree on: what they began with, if it has that much room.
    fn wanted(&self) -> Capacity {
        let Capacity { keys, bytes } = self.first;
        Capacity { keys: keys.min(wide(KEYS)), bytes: bytes.min(wide(BYTES)) }
    }

    /// As before the first command.
    fn clear(&mut self) {
        self.function = Affine::new();
        self.records.clear();
        self.leases.clear();
        self.takeover = Takeover::new();
        self.capacity = self.first;
        self.origin = 0;
        self.moment = BEGINNING;
        self.changed = 0;
    }

    fn execute(&mut self, command: Command<'_>) -> Result<Response, Obstacle> {
        match command {
            Command::Add(operand) => self.function.add(operand)?,
            Command::Sub(operand) => self.function.sub(operand)?,
            Command::Mul(operand) => self.function.mul(operand)?,
            Command::Sum(left, right) => return Ok(Response::Sum(sum(left, right))),
            Command::Set { key, value } => self.set(key, value)?,
            Command::Delete { key } => return Ok(Response::Deleted(self.delete(key))),
            Command::Change { conditions, operations } => {
                if let Some((condition, version)) = self.unmet(conditions) {
                    return Ok(Response::Unmet { condition, version });
                }
                self.change(operations)?;
            }
            Command::Lease { span } => self.begin_lease(span, 0)?,
            Command::LockLease { span } => {
                self.begin_lease(span, self.capacity.lock_reserve().keys)?;
            }
            Command::Doubt => self.doubt(),
            Command::Confirm { leases } => leases.iter().for_each(|lease| self.confirm(lease)),
            Command::Release(lease) => return Ok(Response::Deleted(self.end_lease(lease))),
            // Only a leader on a host takes it.
            Command::Piece { .. } => return Err(Obstacle::NoRoom),
            Command::End { leases } => {
                for lease in leases.iter() {
                    self.end_lease(lease);
                }
            }
            Command::Limit(capacity) => self.capacity = capacity,
        }
        Ok(Response::Done)
    }
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> StateMachine
    for SmallStore<BYTES, KEYS, K, INIT>
where
    K: AsRef<[u8]> + Clone + Serialize + DeserializeOwned,
{
    type Command<'a> = Command<'a>;
    type Response = Response;
    type Query = Query<K>;
    type Answer<'a>
        = Answer<'a>
    where
        Self: 'a;

    fn apply(&mut self, command: Command<'_>) -> Response {
        let done = if self.has_stopped() { Err(Obstacle::NoRoom) } else { self.execute(command) };
        match done {
            Ok(response) => response,
            Err(Obstacle::Refused(refusal)) => Response::Refused(refusal),
            Err(Obstacle::NoRoom) => {
                self.stop();
                Response::Refused(Refusal::OutOfSpace)
            }
        }
    }

    fn query<'a>(&'a self, query: &Query<K>) -> Answer<'a> {
        match query {
            Query::Integer => {
                let (a, b) = (self.function.a(), self.function.b());
                Answer::Integer { a, b, init: self.init.as_integer() }
            }
            Query::Get(key) => {
                Answer::Value(self.records.get(key.as_ref()).map(|(_, value)| value))
            }
            Query::Read { key, offset, version } => {
                Answer::Piece(self.read(key.as_ref(), *offset, *version))
            }
            Query::List { prefix, after } => {
                self.list(prefix.as_ref(), after.as_ref().map(AsRef::as_ref))
            }
            Query::Changes { from, .. } => self.changes(*from),
            Query::Renew(lease) => Answer::Lease(self.span(*lease)),
            Query::Usage => {
                let size = self.records.size();
                let used = Capacity { keys: wide(size.keys), bytes: wide(size.bytes) };
                Answer::Usage { used, capacity: self.capacity, leases: wide(self.leases.len()) }
            }
        }
    }

    fn snapshot<S: Sink>(&self, sink: &mut S) -> Result<(), Full> {
        // What is here is not the state that the other nodes have.
        if self.has_stopped() { Err(Full) } else { self.write(sink) }
    }

    fn restore<S: Source>(&mut self, source: &mut S) -> Result<(), BadSnapshot> {
        self.clear();
        let restored = self.read_all(source);
        if restored.is_err() {
            self.clear();
        }
        restored
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.era)
    }

    fn level_of(command: &Command<'_>) -> Option<u8> {
        // It has no room for values in pieces.
        command.level().filter(|_| !matches!(command, Command::Piece { .. }))
    }

    fn admits(&mut self, command: &Command<'_>) -> bool {
        command.lock_leases().for_each(|lease| self.protect(lease));
        !matches!(command, Command::Release(lease) if self.is_of_a_lock(*lease))
    }

    fn needs_copies(command: &Command<'_>) -> bool {
        command.needs_copies()
    }

    fn wanted_level(&self) -> u8 {
        if !self.leases.is_empty() {
            return 3;
        }
        if self.capacity == self.wanted() { 1 } else { 2 }
    }

    fn advance(&mut self, moment: Moment) {
        self.moment = moment;
        if self.origin == 0 {
            self.origin = moment.index.0;
        }
        if self.changed == 0 {
            self.changed = moment.index.0.saturating_sub(1);
        }
        self.end_keys();
    }

    fn lead(&mut self, now: Time) {
        self.hear_all(now);
    }

    fn is_renewal(query: &Query<K>) -> bool {
        matches!(query, Query::Renew(_))
    }

    fn renew(&mut self, query: &Query<K>, now: Time) -> bool {
        let Query::Renew(lease) = query else { return true };
        self.hear(*lease, now)
    }

    fn next_errand(&self) -> Option<Time> {
        if !self.has_versions() {
            return None;
        }
        if self.capacity != self.wanted() {
            return Some(Time(0));
        }
        if self.needs_doubt() || self.needs_confirmation() {
            Some(Time(0))
        } else {
            self.first_end()
        }
    }

    fn next_deadline(&self) -> Option<Time> {
        let limits = self.leases.iter().filter_map(|lease| lease.limit);
        limits.chain(self.records.first_deadline().map(Time)).min()
    }

    fn errand(&mut self, now: Time) -> Option<Command<'_>> {
        self.next_errand().filter(|at| *at <= now)?;
        if self.capacity != self.wanted() {
            return Some(Command::Limit(self.wanted()));
        }
        if self.needs_doubt() {
            self.takeover.propose(now);
            return Some(Command::Doubt);
        }
        if self.needs_confirmation() {
            return Some(Command::Confirm { leases: self.unconfirmed()? });
        }
        Some(Command::End { leases: self.take_silent(now)? })
    }
}

impl From<Refusal> for Obstacle {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<TooLarge> for Obstacle {
    fn from(TooLarge: TooLarge) -> Self {
        Self::Refused(Refusal::TooLarge)
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

const BEGINNING: Moment = Moment { index: Index::ZERO, time: Time(0), level: 1 };

#[cfg(test)]
mod tests;
