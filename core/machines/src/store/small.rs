//! The store for microcontrollers.

mod answers;
mod changes;
mod keys;
mod leases;
mod records;
mod snapshot;

use core::marker::PhantomData;

use coracle::{
    BadSnapshot, Era, FixedMemory, Full, Index, Moment, Sink, Source, StateMachine, Ticks, Time,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Answer, Capacity, Command, MAX_LEASE_KEYS, MIN_LEASE, MIN_LOCK_LEASE, Query, Response, Takeover,
};
use crate::{
    affine::Affine,
    integer::{Number, TooLarge},
    machine::{Key, LIMIT_BYTES, Refusal},
    sum::sum,
};

use keys::Keys;
use leases::{LEASES_PER_ERRAND, Leases, VARINT_BYTES};
use records::Record;

/// The coordination store for microcontrollers, in fixed arrays.
///
/// It behaves like `coracle_store::Store` on a host. It has memory for `KEYS` keys, as many leases,
/// and `BYTES` bytes of keys and values (counting four extra per key), plus the [reserve for
/// locks](Capacity::lock_reserve). Clients can query keys that fit `K`. `INIT` bytes hold this
/// node's own initial value of the integer. Commands take time linear in the size of the store.
///
/// # Capacity
///
/// Commands are refused according to a [`Capacity`] that all members share, not according to this
/// member's memory. All members must start with the same one, and small stores should have the
/// memory for it. From level 2 on, the leader replicates its own capacity. A host that leads
/// asks small stores for their memory, and replicates no more than that.
///
/// **A member with less memory than a command needs stops**, since its state would diverge. Its
/// node fails with [`Violation::Level`](coracle::Violation::Level), and no client is told of a
/// refusal. A snapshot that does not fit is a [`BadSnapshot`]. Neither can happen in a cluster of
/// small stores that all have the memory for their initial capacity.
///
/// # Differences from the host's store
///
/// - It accepts no uploads. As the leader it rejects them as unknown commands, and so does a host
///   that leads it. As a follower it stops, as above, if a host has accepted one.
/// - Its answers always fit a datagram.
/// - It keeps no history. It answers [`Query::Changes`] while nothing has changed, and otherwise
///   with `Forgotten`.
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
    /// Local to this node, and not part of snapshots.
    init: Number<INIT>,
    /// The cluster's initial capacity.
    first: Capacity,
    era: Era,
    function: Affine<LIMIT_BYTES>,
    records: Keys<BYTES, KEYS>,
    leases: Leases<KEYS>,
    takeover: Takeover,
    capacity: Capacity,
    /// The first entry of level 2, and the version of all older keys; zero at level 1.
    origin: u64,
    /// The entry being applied, or else the last one.
    moment: Moment,
    /// The last entry that may have changed a key; zero until level 2 or a snapshot makes it known.
    changed: u64,
    /// The buffer for the lease list in the leader's own commands.
    errand: [u8; LEASES_PER_ERRAND * VARINT_BYTES],
    keys: PhantomData<fn() -> K>,
}

/// Why a command does not take effect here.
enum ApplyError {
    /// All nodes refuse it.
    Refused(Refusal),
    /// Other nodes apply it, but this one lacks the memory.
    NoRoom,
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    /// Creates an empty store with this node's initial value of the integer, and the capacity that
    /// all members start with. The node counts `millisecond` ticks per millisecond.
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
            errand: [0; LEASES_PER_ERRAND * VARINT_BYTES],
            keys: PhantomData,
        }
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.size().keys
    }

    /// Whether the store is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The capacity that the cluster has agreed on.
    #[must_use]
    pub const fn capacity(&self) -> Capacity {
        self.capacity
    }

    /// Whether this member stopped because it has less memory than the others.
    #[must_use]
    pub const fn has_stopped(&self) -> bool {
        self.era.known() == 0
    }

    /// Stops the node, by claiming to support no level at all.
    fn stop(&mut self) {
        self.era = Era::new(0, Ticks(1));
    }

    const fn has_versions(&self) -> bool {
        self.origin > 0
    }

    const fn has_level_3(&self) -> bool {
        self.moment.level >= 3
    }

    /// The capacity to propose as the leader: the initial one, capped by this member's memory.
    fn wanted(&self) -> Capacity {
        let Capacity { keys, bytes } = self.first;
        Capacity { keys: keys.min(wide(KEYS)), bytes: bytes.min(wide(BYTES)) }
    }

    /// Resets to the initial state.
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

    fn execute(&mut self, command: Command<'_>) -> Result<Response, ApplyError> {
        match command {
            Command::Add(operand) => self.function.add(operand)?,
            Command::Sub(operand) => self.function.sub(operand)?,
            Command::Mul(operand) => self.function.mul(operand)?,
            Command::Sum(left, right) => return Ok(Response::Sum(sum(left, right))),
            Command::Set { key, value } => self.set(key, value)?,
            Command::Delete { key } => return Ok(Response::Deleted(self.delete(key))),
            Command::Change { conditions, operations }
            | Command::Transaction { conditions, operations } => {
                if let Some((condition, version)) = self.unmet(conditions) {
                    return Ok(Response::unmet(condition, version));
                }
                return Ok(self.change(operations)?.map_or(Response::Done, Response::DeletedKeys));
            }
            Command::Lease { span: ..MIN_LEASE }
            | Command::LockLease { span: ..MIN_LOCK_LEASE } => {
                return Err(Refusal::SpanTooShort.into());
            }
            Command::Lease { span } => self.begin_lease(span, 0)?,
            Command::LockLease { span } => {
                self.begin_lease(span, self.capacity.lock_reserve().keys)?;
            }
            Command::Doubt => self.doubt(),
            Command::Confirm { leases } => leases.iter().for_each(|lease| self.confirm(lease)),
            Command::Release(lease) => return Ok(Response::Deleted(self.end_lease(lease))),
            // Only a host accepts this as the leader.
            Command::Piece { .. } | Command::Mvcc(_) => return Err(ApplyError::NoRoom),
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

    const IS_STORE: bool = true;

    fn apply(&mut self, command: Command<'_>) -> Response {
        let done = if self.has_stopped() { Err(ApplyError::NoRoom) } else { self.execute(command) };
        match done {
            Ok(response) => response,
            Err(ApplyError::Refused(refusal)) => Response::Refused(refusal),
            Err(ApplyError::NoRoom) => {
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
            Query::LongRead { key, version } => Answer::Piece(self.read(key.as_ref(), 0, *version)),
            Query::List { prefix, after }
            | Query::LongList { prefix, after, .. }
            | Query::Place { prefix, after, .. } => {
                self.list(prefix.as_ref(), after.as_ref().map(AsRef::as_ref))
            }
            Query::Changes { from, .. } | Query::LongChanges { from, .. } => self.changes(*from),
            Query::Renew(lease) => Answer::Lease(self.span(*lease)),
            Query::Usage => {
                let size = self.records.size();
                let used = Capacity { keys: wide(size.keys), bytes: wide(size.bytes) };
                Answer::Usage { used, capacity: self.capacity, leases: wide(self.leases.len()) }
            }
            // It has no history, so no watcher has learned of a change here.
            Query::ReadChange { .. } => Answer::Piece(None),
            Query::TimeLeft(_) | Query::Memory => Answer::Lease(None),
            Query::Backup { .. } => Answer::Backup(super::BackupReply::Unable),
        }
    }

    fn snapshot<S: Sink>(&self, sink: &mut S) -> Result<(), Full> {
        // A stopped store has diverged from the others.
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
        // There is no memory for uploads or revisions.
        command.level().filter(|_| !matches!(command, Command::Piece { .. } | Command::Mvcc(_)))
    }

    fn admits(&mut self, command: &Command<'_>) -> bool {
        command.lock_leases().for_each(|lease| self.protect(lease));
        !matches!(command, Command::Release(lease) if self.is_of_a_lock(*lease))
    }

    fn fixed_memory(&self) -> Option<FixedMemory> {
        let [items, bytes] = [KEYS, BYTES].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
        Some(FixedMemory { items, bytes })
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
        self.restart_timers(now);
    }

    fn is_renewal(query: &Query<K>) -> bool {
        matches!(query, Query::Renew(_))
    }

    fn renew(&mut self, query: &Query<K>, now: Time) -> bool {
        let Query::Renew(lease) = query else { return true };
        self.record_renewal(*lease, now)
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
        Some(Command::End { leases: self.take_expired(now)? })
    }
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<TooLarge> for ApplyError {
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
