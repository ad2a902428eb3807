//! The state machine.

mod answers;
mod changes;
mod exports;
mod history;
mod key;
mod legacy;
mod limits;
pub(crate) mod map;
pub mod mvcc;
mod progress;
mod queue;
mod reading;
mod records;
mod renewals;
mod restore;
mod settings;
mod snapshot;
mod steps;

use coracle::internal::{Offload, Restorer};
use coracle::{
    BadSnapshot, Era, Full, Moment, Sink, SmallMembers, Source, StateMachine, Ticks, Time,
};
use coracle_machines::{
    Affine, LIMIT_BYTES, Number, Refusal, TooLarge,
    store::{
        Answer, Capacity, Command, LOCK_PREFIX, LeaseId, List, MAX_LEASE_KEYS, MAX_OPERATIONS,
        MAX_PIECE_BYTES, MAX_VALUE_BYTES, MIN_LEASE, MIN_LOCK_LEASE, Query, Response,
    },
    sum,
};

use coracle_disk::Later;

pub use key::Key;
pub use progress::SnapshotProgress;
pub use reading::Stored;
pub(crate) use reading::{Changes, Place, Recorded};
pub use settings::StoreSettings;

use exports::Exports;
use history::History;
use legacy::Uploads;
use mvcc::{Receipts, Removals, Tracking};
use progress::{Counted, Observer};
use records::Records;
use renewals::Renewals;
use snapshot::Frozen;

/// The maximum size of a node's initial value of the integer, in bytes.
pub const INIT_BYTES: usize = 2048;

/// The default capacity of a store.
pub const STANDARD_CAPACITY: Capacity = legacy::LEVEL_1_CAPACITY;

/// The store's state machine: keys with versions, conditions, expiry and leases, plus a replicated
/// integer and an adder.
///
/// The cost of a command depends on what it touches rather than on the size of the store. Taking a
/// snapshot is nearly free if its [`Sink`] defers the writing.
pub struct Store {
    /// Local to this node, and not part of snapshots.
    init: Number<INIT_BYTES>,
    /// This node's configured capacity, which it replicates when it leads.
    configured: Capacity,
    /// The bytes of memory that this node may use; zero if unknown.
    memory: u64,
    /// The memory that the history may take, if this node sets that.
    history_bytes: Option<u64>,
    observer: Option<Observer>,
    /// Set if another thread may restore the store.
    background: Option<restore::Background>,
    /// Set while it does.
    restoring: Option<restore::Slot>,
    /// What the other members can hold.
    small: SmallMembers,
    era: Era,
    function: Affine<LIMIT_BYTES>,
    records: Records,
    uploads: Uploads,
    capacity: Capacity,
    /// The first entry of level 2, and the version of all older keys; zero at level 1.
    origin: u64,
    /// Whether leases can have limits, and locks a reserve.
    has_level_3: bool,
    /// Set by the first [`mvcc`] command.
    tracking: Option<Tracking>,
    /// The entry being applied, or else the last one.
    moment: Moment,
    /// This and the fields below are not replicated.
    history: History,
    removals: Removals,
    renewals: Renewals,
    exports: Exports,
    receipts: Receipts,
    /// Whether the last write that this node has admitted came close to the capacity of level 1.
    is_nearly_full: bool,
    /// The buffer for the lease list in the leader's own commands.
    errand: Vec<u8>,
}

impl Store {
    /// Creates an empty store with this node's initial value of the integer. The capacity applies
    /// from level 2 on, when this node leads.
    #[must_use]
    pub fn new(init: Number<INIT_BYTES>, capacity: Capacity) -> Self {
        Self {
            init,
            configured: capacity,
            memory: 0,
            history_bytes: None,
            observer: None,
            background: None,
            restoring: None,
            small: SmallMembers::default(),
            era: Era::new(4, Ticks(1000)),
            function: Affine::new(),
            records: Records::default(),
            uploads: Uploads::default(),
            capacity: legacy::LEVEL_1_CAPACITY,
            origin: 0,
            has_level_3: false,
            tracking: None,
            moment: Moment::default(),
            history: History::default(),
            removals: Removals::default(),
            renewals: Renewals::default(),
            exports: Exports::default(),
            receipts: Receipts::default(),
            is_nearly_full: false,
            errand: Vec::new(),
        }
    }

    /// The number of keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.records.map().len()
    }

    /// Whether the store is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes that count against the capacity: keys and values, plus four per key.
    #[must_use]
    pub const fn used_bytes(&self) -> u64 {
        self.records.bytes()
    }

    /// The capacity that the cluster has agreed on.
    #[must_use]
    pub const fn capacity(&self) -> Capacity {
        self.capacity
    }

    /// This node's recent changes.
    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    /// Whether the cluster is at level 2 or higher, where keys have versions.
    #[must_use]
    pub(crate) const fn has_versions(&self) -> bool {
        self.origin > 0
    }

    /// Whether a microcontroller may be a member. It has no memory for uploads or revisions, and
    /// would stop.
    fn may_have_small_member(&self) -> bool {
        self.small.least.is_some() || is_small(self.wanted())
    }

    /// The capacity that this node replicates when it leads: its own, or a smaller member's.
    fn wanted(&self) -> Capacity {
        let reported =
            self.small.least.map(|it| Capacity { keys: it.items.into(), bytes: it.bytes.into() });
        // A silent member may be the reason for the present capacity.
        let present = Some(self.capacity).filter(|it| self.small.has_unknown && is_small(*it));
        reported.into_iter().chain(present).fold(self.configured, |least, it| Capacity {
            keys: least.keys.min(it.keys),
            bytes: least.bytes.min(it.bytes),
        })
    }

    /// Whether the writes in flight may exceed level 1, while this node is configured for more.
    fn outgrows_first_level(&self) -> bool {
        let Capacity { keys, bytes } = legacy::LEVEL_1_CAPACITY;
        self.wanted().keys > keys && self.len() as u64 >= keys - keys / 16
            || self.wanted().bytes > bytes && self.used_bytes() >= bytes - bytes / 16
    }

    /// The last applied entry and its time. Right after a restore, only the era knows them.
    fn now(&self) -> Moment {
        let known = self.era.moment();
        if known.index > self.moment.index { known } else { self.moment }
    }

    fn freeze(&self) -> Frozen {
        self.assert_restored();
        Frozen {
            function: self.function,
            origin: self.origin,
            capacity: self.capacity,
            records: self.records.map().clone(),
            has_level_3: self.has_level_3,
            tracking: self.tracking,
            leases: self.records.leases().iter().map(|(id, lease)| (*id, lease.terms)).collect(),
            uploads: self.uploads.clone(),
        }
    }
}

/// Whether a microcontroller may have the memory for this capacity.
const fn is_small(capacity: Capacity) -> bool {
    capacity.keys < MAX_LEASE_KEYS as u64 && capacity.bytes < MAX_VALUE_BYTES as u64
}

impl StateMachine for Store {
    type Command<'a> = Command<'a>;
    type Response = Response;
    type Query = Query<Key>;
    type Answer<'a> = Answer<'a>;

    const IS_STORE: bool = true;

    fn apply(&mut self, command: Command<'_>) -> Response {
        self.assert_restored();
        let result = match command {
            Command::Add(operand) => self.function.add(operand).map_err(too_large),
            Command::Sub(operand) => self.function.sub(operand).map_err(too_large),
            Command::Mul(operand) => self.function.mul(operand).map_err(too_large),
            Command::Sum(left, right) => return Response::Sum(sum(left, right)),
            Command::Set { key, value } => self.set(key, value),
            Command::Delete { key } => return Response::Deleted(self.delete(key)),
            Command::Change { conditions, operations }
            | Command::Transaction { conditions, operations } => {
                if let Some((condition, version)) = self.unmet(conditions) {
                    return Response::unmet(condition, version);
                }
                match self.change(operations) {
                    Ok(Some(count)) => return Response::DeletedKeys(count),
                    result => result.map(drop),
                }
            }
            Command::Lease { span: ..MIN_LEASE }
            | Command::LockLease { span: ..MIN_LOCK_LEASE } => Err(Refusal::SpanTooShort),
            Command::Lease { span } => self.begin_lease(span, 0),
            Command::LockLease { span } => {
                self.begin_lease(span, self.capacity.lock_reserve().keys)
            }
            Command::Mvcc(body) => return self.apply_mvcc(body).unwrap_or_else(Response::Refused),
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
            // Unreachable: this version cannot decode later commands.
            _ => Ok(()),
        };
        result.map_or_else(Response::Refused, |()| Response::Done)
    }

    fn query<'a>(&'a self, query: &Query<Key>) -> Answer<'a> {
        self.assert_restored();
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
                self.read(self.record_at(key.as_ref(), *version), *offset, MAX_PIECE_BYTES)
            }
            Query::LongRead { key, version } => {
                self.read(self.record_at(key.as_ref(), *version), 0, MAX_VALUE_BYTES)
            }
            Query::ReadChange { key, from, passed, offset, is_long } => {
                let most = if *is_long { MAX_VALUE_BYTES } else { MAX_PIECE_BYTES };
                self.read(self.history.value_of(key.as_ref(), *from, *passed), *offset, most)
            }
            Query::LongList { prefix, after, most, has_long_values } => {
                let after = after.as_ref().map(AsRef::as_ref);
                self.long_list(prefix.as_ref(), after, *most, *has_long_values)
            }
            Query::LongChanges { key, is_prefix, from } => {
                self.long_changes(key.as_ref(), *is_prefix, *from)
            }
            Query::List { prefix, after } => {
                self.list(prefix.as_ref(), after.as_ref().map(AsRef::as_ref))
            }
            Query::Place { prefix, version, .. } => self.place(prefix.as_ref(), *version),
            Query::Changes { key, is_prefix, from } => {
                self.changes(key.as_ref(), *is_prefix, *from)
            }
            Query::Renew(lease) => Answer::Lease(self.guaranteed_span(*lease)),
            Query::TimeLeft(lease) => Answer::Lease(self.renewals.left(*lease, self.era.time())),
            Query::Usage => Answer::Usage {
                used: Capacity { keys: self.len() as u64, bytes: self.used_bytes() },
                capacity: self.capacity,
                leases: self.records.leases().len() as u64,
            },
            Query::Memory => Answer::Memory { bytes: self.memory, configured: self.configured },
            Query::Backup { id, step } => {
                self.exports.answer(*id, *step, || (self.now(), self.freeze()))
            }
            // Unreachable: this version cannot decode later queries.
            _ => Answer::Value(None),
        }
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        let (frozen, observer) = (self.freeze(), self.observer.clone());
        let total = self.used_bytes() + self.len() as u64 * snapshot::KEY_HEAD_BYTES as u64;
        let later = Later::new(move |mut sink| {
            frozen.write(&mut Counted::sink(&mut sink, observer.as_ref(), total))
        });
        if sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.restore_now(source)
    }

    fn offload(&self) -> &impl Offload<Self> {
        self
    }

    fn offload_mut(&mut self) -> &mut impl Offload<Self> {
        self
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.era)
    }

    fn level_of(command: &Command<'_>) -> Option<u8> {
        if matches!(command, Command::Mvcc(mvcc::RAISE)) { Some(4) } else { command.level() }
    }

    fn fit(&mut self, small: SmallMembers) -> bool {
        self.small = small;
        self.may_have_small_member()
    }

    fn is_ready_for(&mut self, command: &Command<'_>) -> bool {
        !(self.small.is_asking && matches!(command, Command::Piece { .. } | Command::Mvcc(_)))
    }

    fn admits(&mut self, command: &Command<'_>) -> bool {
        if matches!(command, Command::Piece { .. } | Command::Mvcc(_)) {
            return !self.may_have_small_member();
        }
        if matches!(command, Command::Set { .. }) && !self.has_versions() {
            self.is_nearly_full = self.outgrows_first_level();
        }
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
        let Capacity { keys, bytes } = legacy::LEVEL_1_CAPACITY;
        // Until the capacity is agreed, a smaller member would stop at commands that others accept.
        let is_smaller = self.wanted().keys < keys || self.wanted().bytes < bytes;
        if is_smaller || self.is_nearly_full { 2 } else { 1 }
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
        matches!(query, Query::Renew(_) | Query::TimeLeft(_))
    }

    fn renew(&mut self, query: &Query<Key>, now: Time) -> bool {
        let Query::Renew(id) = query else { return true };
        if self.renewals.is_ending(*id) {
            return false;
        }
        let terms = self.renewable_lease(*id).map(|lease| lease.terms);
        terms.is_none_or(|terms| self.renewals.renew(*id, terms, now))
    }

    fn next_errand(&self) -> Option<Time> {
        if !self.has_versions() {
            return None;
        }
        if self.capacity != self.wanted() || self.has_level_3 && self.renewals.has_unlogged() {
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
        if self.capacity != self.wanted() {
            return Some(Command::Limit(self.wanted()));
        }
        self.errand.resize(MAX_OPERATIONS * VARINT_BYTES, 0);
        if self.has_level_3 && self.renewals.takeover.is_pending() {
            self.renewals.takeover.propose(now);
            return Some(Command::Doubt);
        }
        if self.has_level_3 && self.renewals.has_unlogged() {
            let unconfirmed = self.renewals.unconfirmed().take(MAX_OPERATIONS);
            return Some(Command::Confirm { leases: List::write(unconfirmed, &mut self.errand)? });
        }
        let leases = self.records.leases();
        let keys = |id: &LeaseId| leases.get(id).map_or(0, |lease| lease.keys.len());
        // Limits the keys that one entry deletes to about the maximum of one lease.
        let is_enough = |ending: &[LeaseId]| {
            ending.len() == MAX_OPERATIONS
                || ending.iter().map(keys).sum::<usize>() >= MAX_LEASE_KEYS
        };
        let ending = self.renewals.end(now.0, is_enough);
        let leases = List::write(ending.iter().copied(), &mut self.errand)?;
        Some(Command::End { leases })
    }
}

impl Offload<Self> for Store {
    fn begin_restore(&mut self, bytes: u64) -> Option<Restorer> {
        self.restorer(bytes)
    }

    fn finish_restore(&mut self) {
        self.adopt_restored();
    }
}

fn too_large(TooLarge: TooLarge) -> Refusal {
    Refusal::TooLarge
}

/// The longest integer in postcard, in bytes.
const VARINT_BYTES: usize = 10;

#[cfg(test)]
mod tests;
