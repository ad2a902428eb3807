//! The state machine.

mod answers;
mod changes;
mod history;
mod key;
mod limits;
pub(crate) mod map;
mod records;
mod renewals;
mod snapshot;
mod steps;
mod uploads;

use coracle::{BadSnapshot, Era, Full, Moment, Sink, Source, StateMachine, Ticks, Time};
use coracle_machines::{
    Affine, LIMIT_BYTES, Number, Refusal, TooLarge,
    store::{
        Answer, Capacity, Command, LOCK_PREFIX, LeaseId, List, MAX_LEASE_KEYS, MAX_OPERATIONS,
        Query, Response,
    },
    sum,
};

use coracle_disk::Later;

pub use key::Key;

use history::History;
use records::Records;
use renewals::Renewals;
use snapshot::Frozen;
use uploads::Uploads;

/// The longest initial value of a node's integer, in bytes.
pub const INIT_BYTES: usize = 2048;

/// What a store has room for if nothing else is said.
pub const STANDARD_CAPACITY: Capacity = limits::FIRST_CAPACITY;

/// A replicated integer, an adder, and a store of keys with versions, conditions, expiry and leases.
///
/// Until its cluster has reached level 2 it is a [`Machine`](coracle_machines::Machine) for 65,536 keys in an
/// arena of 64 MiB: answers, responses and snapshots have the same bytes.
///
/// What a command costs depends on what it touches and not on how many keys there are. A snapshot is taken in
/// an instant, if its [`Sink`] has the rest written later.
pub struct Store {
    /// This node's own, so in no snapshot.
    init: Number<INIT_BYTES>,
    /// What this node was started with. Once it leads, it has the cluster agree on that.
    wanted: Capacity,
    era: Era,
    function: Affine<LIMIT_BYTES>,
    records: Records,
    uploads: Uploads,
    capacity: Capacity,
    /// The first entry of level 2, which is the version of all keys from before; zero at level 1.
    origin: u64,
    /// Whether leases can have limits, and locks a reserve.
    has_level_3: bool,
    /// The entry that is being applied, or was last.
    moment: Moment,
    /// Below here is what nodes remember on their own.
    history: History,
    renewals: Renewals,
    /// The leases that are to be ended, encoded.
    errand: Vec<u8>,
}

impl Store {
    /// A store before its first command, with this node's initial value of the integer, and with room for
    /// this much once the cluster has reached level 2.
    #[must_use]
    pub fn new(init: Number<INIT_BYTES>, capacity: Capacity) -> Self {
        Self {
            init,
            wanted: capacity,
            era: Era::new(3, Ticks(1000)),
            function: Affine::new(),
            records: Records::default(),
            uploads: Uploads::default(),
            capacity: limits::FIRST_CAPACITY,
            origin: 0,
            has_level_3: false,
            moment: Moment::default(),
            history: History::default(),
            renewals: Renewals::default(),
            errand: Vec::new(),
        }
    }

    /// How many keys there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.records.map().len()
    }

    /// Whether there is no key.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many bytes count against the capacity: those of keys and values, and four more for each key.
    #[must_use]
    pub const fn used_bytes(&self) -> u64 {
        self.records.bytes()
    }

    /// What the store has room for, as the cluster has agreed.
    #[must_use]
    pub const fn capacity(&self) -> Capacity {
        self.capacity
    }

    /// The changes that this node remembers.
    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    const fn has_versions(&self) -> bool {
        self.origin > 0
    }

    /// The last applied entry and its time. After a snapshot was restored, only the node knows them at first.
    fn now(&self) -> Moment {
        let known = self.era.moment();
        if known.index > self.moment.index { known } else { self.moment }
    }

    fn freeze(&self) -> Frozen {
        Frozen {
            function: self.function,
            origin: self.origin,
            capacity: self.capacity,
            records: self.records.map().clone(),
            has_level_3: self.has_level_3,
            leases: self.records.leases().iter().map(|(id, lease)| (*id, lease.terms)).collect(),
            uploads: self.uploads.clone(),
        }
    }
}

impl StateMachine for Store {
    type Command<'a> = Command<'a>;
    type Response = Response;
    type Query = Query<Key>;
    type Answer<'a> = Answer<'a>;

    fn apply(&mut self, command: Command<'_>) -> Response {
        let result = match command {
            Command::Add(operand) => self.function.add(operand).map_err(too_large),
            Command::Sub(operand) => self.function.sub(operand).map_err(too_large),
            Command::Mul(operand) => self.function.mul(operand).map_err(too_large),
            Command::Sum(left, right) => return Response::Sum(sum(left, right)),
            Command::Set { key, value } => self.set(key, value),
            Command::Delete { key } => return Response::Deleted(self.delete(key)),
            Command::Change { conditions, operations } => {
                if let Some((condition, version)) = self.unmet(conditions) {
                    return Response::Unmet { condition, version };
                }
                self.change(operations)
            }
            Command::Lease { span } => self.begin_lease(span, 0),
            Command::LockLease { span } => {
                self.begin_lease(span, self.capacity.lock_reserve().keys)
            }
            Command::Doubt => {
                self.records.doubt(self.moment.time);
                self.renewals.takeover.finish();
                Ok(())
            }
            Command::Confirm { leases } => {
                leases.iter().for_each(|lease| self.confirm(lease));
                Ok(())
            }
            Command::Release(lease) => return Response::Deleted(self.release(lease)),
            Command::Piece { upload, offset, bytes } => {
                self.uploads.add(upload, offset, bytes, self.moment)
            }
            Command::End { leases } => {
                self.end_leases(leases);
                Ok(())
            }
            Command::Limit(capacity) => {
                self.capacity = capacity;
                Ok(())
            }
            // A later version's. It has no level here, so nobody proposes it.
            _ => Ok(()),
        };
        result.map_or_else(Response::Refused, |()| Response::Done)
    }

    fn query<'a>(&'a self, query: &Query<Key>) -> Answer<'a> {
        match query {
            Query::Integer => {
                let (a, b) = (self.function.a(), self.function.b());
                Answer::Integer { a, b, init: self.init.as_integer() }
            }
            Query::Get(key) => {
                let record = self.records.get(key.as_ref());
                Answer::Value(record.map(|record| &*record.value))
            }
            Query::Read { key, offset, version } => {
                Answer::Piece(self.read(key.as_ref(), *offset, *version))
            }
            Query::List { prefix, after } => {
                self.list(prefix.as_ref(), after.as_ref().map(AsRef::as_ref))
            }
            Query::Changes { key, is_prefix, from } => {
                self.changes(key.as_ref(), *is_prefix, *from)
            }
            Query::Renew(lease) => Answer::Lease(self.assured_span(*lease)),
            Query::Usage => Answer::Usage {
                used: Capacity { keys: self.len() as u64, bytes: self.used_bytes() },
                capacity: self.capacity,
                leases: self.records.leases().len() as u64,
            },
            // A later version's, which no datagram of this one has.
            _ => Answer::Value(None),
        }
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        let frozen = self.freeze();
        let later = Later::new(move |mut sink| frozen.write(&mut sink));
        if sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let restored = snapshot::read(source);
        let mut history = std::mem::take(&mut self.history);
        history.interrupt();
        let (init, wanted, era) = (self.init, self.wanted, self.era.clone());
        *self = Self { era, history, ..Self::new(init, wanted) };
        let thawed = restored?;
        self.function = thawed.function;
        self.records = thawed.records;
        self.uploads = thawed.uploads;
        self.capacity = thawed.capacity;
        self.origin = thawed.origin;
        self.has_level_3 = thawed.has_level_3;
        self.lead(Time(0));
        Ok(())
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.era)
    }

    fn level_of(command: &Command<'_>) -> Option<u8> {
        command.level()
    }

    fn admits(&mut self, command: &Command<'_>) -> bool {
        command.lock_leases().for_each(|lease| self.renewals.protect(lease));
        let Command::Release(id) = command else { return true };
        let mut keys = self.records.leases().get(id).into_iter().flat_map(|lease| &lease.keys);
        !self.renewals.is_protected(*id) && !keys.any(|key| key.starts_with(LOCK_PREFIX))
    }

    fn needs_copies(command: &Command<'_>) -> bool {
        command.needs_copies()
    }

    fn wanted_level(&self) -> u8 {
        // A level needs every member, so it must be reached before a failure makes it necessary.
        if !self.records.leases().is_empty() {
            return 3;
        }
        let Capacity { keys, bytes } = limits::FIRST_CAPACITY;
        // A member with less room than that would stop where others take a command.
        let is_smaller = self.wanted.keys < keys || self.wanted.bytes < bytes;
        if is_smaller { 2 } else { 1 }
    }

    fn advance(&mut self, moment: Moment) {
        self.moment = moment;
        self.has_level_3 = moment.level >= 3;
        if self.origin == 0 {
            self.origin = moment.index.0;
        }
        self.history.begin(moment.index.0);
        self.uploads.advance(moment.time.0);
        self.end_keys(moment.time.0);
    }

    fn lead(&mut self, now: Time) {
        let leases = self.records.leases().iter().map(|(id, lease)| (*id, lease.terms));
        self.renewals.lead(self.era.leading_term(), now, leases);
    }

    fn is_renewal(query: &Query<Key>) -> bool {
        matches!(query, Query::Renew(_))
    }

    fn renew(&mut self, query: &Query<Key>, now: Time) -> bool {
        let Query::Renew(id) = query else { return true };
        if self.renewals.is_ending(*id) {
            return false;
        }
        self.records.leases().get(id).is_none_or(|lease| self.renewals.renew(*id, lease.terms, now))
    }

    fn next_errand(&self) -> Option<Time> {
        if !self.has_versions() {
            return None;
        }
        if self.capacity != self.wanted || self.has_level_3 && self.renewals.has_news() {
            return Some(Time(0));
        }
        let deadline = self.records.first_deadline().map(|(time, _)| *time);
        deadline.into_iter().chain(self.renewals.next()).min().map(Time)
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadline = self.records.first_deadline().map(|(time, _)| Time(*time));
        deadline.into_iter().chain(self.records.first_limit()).min()
    }

    fn errand(&mut self, now: Time) -> Option<Command<'_>> {
        if self.next_errand().is_none_or(|next| next > now) {
            return None;
        }
        if self.capacity != self.wanted {
            return Some(Command::Limit(self.wanted));
        }
        self.errand.resize(MAX_OPERATIONS * VARINT_BYTES, 0);
        if self.has_level_3 && self.renewals.takeover.is_pending() {
            self.renewals.takeover.propose(now);
            return Some(Command::Doubt);
        }
        if self.has_level_3 && self.renewals.has_news() {
            let unconfirmed = self.renewals.unconfirmed().take(MAX_OPERATIONS);
            return Some(Command::Confirm { leases: List::write(unconfirmed, &mut self.errand)? });
        }
        let leases = self.records.leases();
        let keys = |id: &LeaseId| leases.get(id).map_or(0, |lease| lease.keys.len());
        // One entry does not end many more keys than one lease may have.
        let is_enough = |ending: &[LeaseId]| {
            ending.len() == MAX_OPERATIONS
                || ending.iter().map(keys).sum::<usize>() >= MAX_LEASE_KEYS
        };
        let ending = self.renewals.end(now.0, is_enough);
        let leases = List::write(ending.iter().copied(), &mut self.errand)?;
        Some(Command::End { leases })
    }
}

fn too_large(TooLarge: TooLarge) -> Refusal {
    Refusal::TooLarge
}

/// The longest number in postcard.
const VARINT_BYTES: usize = 10;

#[cfg(test)]
mod tests;
