//! The commands that change keys and leases.

use std::{ops::Bound, sync::Arc};

use coracle_machines::Refusal;
use coracle_machines::internal::{LOCK_MARKER, deadline, is_lock_key};
use coracle_machines::store::{
    Capacity, Condition, Expected, LeaseId, Life, List, MAX_DELETIONS, MAX_ENDINGS, MAX_LEASE_KEYS,
    MAX_LEASES, Operation, Value,
};

use super::{
    Store,
    history::NewState,
    legacy::{self, Upload},
    limits,
    map::Bytes,
    mvcc::{KeyRange, is_granted},
    records::{End, Lease, Record, Terms, record_bytes},
};
use crate::numbers::DISTANT;

/// The effect of an operation, with what is needed to undo it.
pub(super) struct Effect {
    pub(super) key: Bytes,
    pub(super) before: Option<Record>,
    new_state: NewState,
    /// The upload that it consumed, and its id.
    pieces: Option<(u64, Upload)>,
}

impl Store {
    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) -> Result<(), Refusal> {
        let done =
            self.operate(&Operation::Set { key, value: Value::Whole(value), life: Life::Forever })?;
        self.remember(done);
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        let deleted = self.remove(key);
        let was_there = deleted.is_some();
        self.remember(deleted);
        was_there
    }

    /// The first failed condition, and the version of its key.
    pub(super) fn unmet(&self, conditions: List<'_, Condition<'_>>) -> Option<(u32, u64)> {
        (0..).zip(conditions.iter()).find_map(|(number, condition)| {
            let record = self.records.get(condition.key);
            let version = record.map_or(0, |record| self.version_of(record));
            let holds = match condition.is {
                Expected::Absent => record.is_none(),
                Expected::Present => record.is_some(),
                Expected::Version(expected) => expected != 0 && expected == version,
                Expected::Value(value) => record.is_some_and(|record| *record.value == *value),
                // A variant of a later level.
                _ => false,
            };
            (!holds).then_some((number, version))
        })
    }

    /// Applies all operations, and rolls them back if one is refused. If any deletes by prefix, it
    /// returns the number of keys deleted that way.
    pub(super) fn change(
        &mut self,
        operations: List<'_, Operation<'_>>,
    ) -> Result<Option<u64>, Refusal> {
        let (mut all, mut deleted) = (Vec::new(), None);
        for operation in operations.iter() {
            let result = if let Operation::DeletePrefix { prefix } = operation {
                let keys = self.listed(prefix, None).map(|(key, _)| key.clone());
                deletable(keys, deleted.get_or_insert(0))
                    .map(|keys| all.extend(keys.iter().filter_map(|key| self.remove(key))))
            } else {
                self.operate(&operation).map(|done| all.extend(done))
            };
            if let Err(refusal) = result {
                all.into_iter().rev().for_each(|done| self.undo(done));
                return Err(refusal);
            }
        }
        self.remember(all);
        Ok(deleted.map(|count| count as u64))
    }

    /// Grants a lease that is named after this entry.
    pub(super) fn begin_lease(&mut self, span: u64, extra: u64) -> Result<(), Refusal> {
        self.grant(LeaseId(self.moment.index.0), span, extra)
    }

    /// Grants a lease, allowing `extra` more than the capacity does.
    pub(super) fn grant(&mut self, lease: LeaseId, span: u64, extra: u64) -> Result<(), Refusal> {
        // Small stores have memory for no more leases than keys.
        let most = self.capacity.keys.min(MAX_LEASES as u64) + extra;
        if self.records.leases().len() as u64 >= most {
            return Err(Refusal::TooManyLeases);
        }
        let began = is_granted(lease).then_some(self.moment.index.0);
        self.records.begin_lease(lease, Terms { span, limit: None, began });
        self.renewals.restart_timer(lease, span, self.moment.time.0);
        Ok(())
    }

    /// A lease that can be renewed and take keys. One from before a recovery can only expire: its
    /// holder may rely on keys that were lost.
    pub(super) fn live_lease(&self, id: LeaseId) -> Option<&Lease> {
        let predates_recovery = |began| self.version().saturating_sub(began) >= DISTANT;
        self.records
            .leases()
            .get(&id)
            .filter(|lease| !lease.terms.began.is_some_and(predates_recovery))
    }

    /// Like `live_lease`, but for all kinds of leases. Only queries use it, since logged commands
    /// must keep their results.
    pub(super) fn renewable_lease(&self, id: LeaseId) -> Option<&Lease> {
        self.live_lease(id).filter(|_| is_granted(id) || !id.predates_recovery(self.version()))
    }

    /// Lifts the limit of a lease that was renewed.
    pub(super) fn confirm(&mut self, lease: LeaseId) {
        self.records.lift_limit(lease);
        self.renewals.confirm(lease);
    }

    /// Revokes a lease at a client's request, and deletes its keys.
    pub(super) fn release(&mut self, lease: LeaseId) -> bool {
        self.end_lease(lease, &NewState::Deleted)
    }

    /// Expires leases that were not renewed.
    pub(super) fn end_leases(&mut self, leases: List<'_, LeaseId>) {
        for lease in leases.iter() {
            self.end_lease(lease, &NewState::Ended);
        }
    }

    /// Deletes expired keys, earliest first. Any beyond the limit wait for the next entry.
    pub(super) fn end_keys(&mut self, time: u64) {
        for _ in 0..MAX_ENDINGS {
            let first = self.records.first_deadline().filter(|(deadline, _)| *deadline <= time);
            let Some((_, key)) = first.cloned() else { break };
            let before = self.records.delete(&key).map(|(_, before)| before);
            self.record(key, NewState::Ended, before);
        }
    }

    pub(super) const fn version_of(&self, record: &Record) -> u64 {
        record.version_from(self.origin)
    }

    fn end_lease(&mut self, lease: LeaseId, new_state: &NewState) -> bool {
        self.renewals.forget(lease);
        let Some(keys) = self.records.end_lease(lease) else { return false };
        for (key, before) in keys {
            self.record(key, new_state.clone(), Some(before));
        }
        true
    }

    /// Applies an operation on one key atomically, and returns its effect, if any.
    fn operate(&mut self, operation: &Operation<'_>) -> Result<Option<Effect>, Refusal> {
        let (key, value, life) = match *operation {
            Operation::Set { key, value, life } => (key, value, life),
            Operation::Delete { key } => return Ok(self.remove(key)),
            // A deletion by prefix, or a variant of a later level.
            _ => return Ok(None),
        };
        let length = match value {
            Value::Whole(bytes) => bytes.len(),
            Value::Pieces { length, .. } => usize::try_from(length).unwrap_or(usize::MAX),
            _ => return Ok(None),
        };
        self.check_lengths(key, length)?;
        if let Value::Pieces { upload, .. } = value {
            let found = self.uploads.all().get(&upload);
            found.filter(|found| found.bytes.len() == length).ok_or(Refusal::MissingPieces)?;
        }
        let end = self.end_of(key, life)?;
        self.check_room(key, length)?;
        let (value, pieces) = match value {
            Value::Pieces { upload, .. } => {
                let taken = self.uploads.take(upload).ok_or(Refusal::MissingPieces)?;
                (Bytes::from(taken.bytes.as_slice()), Some((upload, taken)))
            }
            Value::Whole(bytes) => (Bytes::from(bytes), None),
            _ => return Ok(None),
        };
        Ok(Some(Effect { pieces, ..self.put(key, value, end) }))
    }

    /// Sets a key whose lengths, room and lease have been checked.
    pub(super) fn put(&mut self, key: &[u8], value: Bytes, end: End) -> Effect {
        let version = if self.has_versions() { self.moment.index.0 } else { 0 };
        let present = self.tracking.and_then(|_| self.records.map().get_key_value(key));
        let (created, count) =
            present.map_or((version, 1), |(_, it)| (it.created, it.count.saturating_add(1)));
        // The changes to a key share its bytes in the history.
        let key = present.map_or_else(|| Arc::from(key), |(key, _)| Arc::clone(key));
        let record = Record { value, version, end, created, count };
        let before = self.records.set(&key, record.clone());
        Effect { key, before, new_state: NewState::Set(record), pieces: None }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Effect> {
        let (key, before) = self.records.delete(key)?;
        Some(Effect { key, before: Some(before), new_state: NewState::Deleted, pieces: None })
    }

    pub(super) fn check_lengths(&self, key: &[u8], value: usize) -> Result<(), Refusal> {
        let limits = if self.has_versions() { &limits::LEVEL_2 } else { &legacy::LEVEL_1 };
        limits.check(key, value)
    }

    /// The expiry of a key that is set now.
    pub(super) fn end_of(&self, key: &[u8], life: Life) -> Result<End, Refusal> {
        match life {
            Life::Forever => Ok(End::Never),
            Life::Span(span) => Ok(End::At(deadline(self.moment.time, span).0)),
            Life::Lease(id) => {
                let lease = self.live_lease(id).ok_or(Refusal::NoSuchLease)?;
                if lease.keys.len() >= MAX_LEASE_KEYS && !lease.keys.contains(key) {
                    return Err(Refusal::TooManyLeaseKeys);
                }
                Ok(End::With(id))
            }
            // A variant of a later level.
            _ => Ok(End::Never),
        }
    }

    /// Checks the capacity. Only growth is refused, since the capacity may have been lowered below
    /// the contents.
    pub(super) fn check_room(&self, key: &[u8], value: usize) -> Result<(), Refusal> {
        let (keys, new) = (self.records.map().len() as u64, record_bytes(key.len(), value));
        let Capacity { keys: most_keys, bytes: most_bytes } = self.capacity;
        if keys < most_keys && self.records.bytes() + new <= most_bytes {
            // It fits even as a new key, which saves the lookup.
            return Ok(());
        }
        let old = self.records.get(key).map(|record| record_bytes(key.len(), record.value.len()));
        if self.has_level_3 && is_lock_key(key) {
            return self.check_lock_room(old, new);
        }
        if old.is_none() && keys >= most_keys {
            return Err(Refusal::TooManyKeys);
        }
        let old = old.unwrap_or(0);
        let all = self.records.bytes() - old + new;
        if new > old && all > most_bytes { Err(Refusal::OutOfSpace) } else { Ok(()) }
    }

    /// Checks that a lock key can go from `old` bytes to `new`, if need be in the reserve.
    fn check_lock_room(&self, old: Option<u64>, new: u64) -> Result<(), Refusal> {
        let Some(added) = new.checked_sub(old.unwrap_or(0)).filter(|added| *added > 0) else {
            return Ok(());
        };
        let mut locks = Capacity { keys: u64::from(old.is_none()), bytes: added };
        let keys = self.records.map().len() as u64 + locks.keys;
        let all = Capacity { keys, bytes: self.records.bytes() + added };
        let reserve = self.capacity.lock_reserve();
        for (key, record) in self.records.map().range(Bound::Included(LOCK_MARKER)) {
            // Counting beyond the reserve would not change the result.
            if !is_lock_key(key) || locks.keys > reserve.keys {
                break;
            }
            locks.keys += 1;
            locks.bytes += record_bytes(key.len(), record.value.len());
        }
        self.capacity.check_lock(all, locks)
    }

    pub(super) fn undo(&mut self, done: Effect) {
        match done.before {
            Some(before) => {
                self.records.set(&done.key, before);
            }
            None => {
                self.records.delete(&done.key);
            }
        }
        if let Some((number, pieces)) = done.pieces {
            self.uploads.put(number, pieces);
        }
    }

    pub(super) fn remember(&mut self, all: impl IntoIterator<Item = Effect>) {
        if self.has_versions() {
            for done in all {
                self.record(done.key, done.new_state, done.before);
            }
        }
    }

    /// Adds a change to the history, which keeps the replaced record only for those who can read it.
    fn record(&mut self, key: Bytes, new_state: NewState, before: Option<Record>) {
        let version = self.moment.index.0;
        let before = before.filter(|_| KeyRange::ALL.contains(&key));
        match &mut self.tracking {
            Some(tracking) if before.is_some() && !matches!(new_state, NewState::Set(_)) => {
                self.removals.push(version, key.clone(), tracking.last_removal);
                tracking.last_removal = version;
            }
            None if before.is_some() => self.history.cannot_undo(version),
            _ => {}
        }
        if let Some(tracking) = self.tracking {
            self.history.extend(tracking.floor, self.capacity, self.history_bytes);
        }
        self.history.push(version, key, new_state, self.tracking.and(before));
    }
}

/// Collects the keys of a prefix or range, and adds them to those that the command has `deleted`.
pub(super) fn deletable(
    keys: impl Iterator<Item = Bytes>,
    deleted: &mut usize,
) -> Result<Vec<Bytes>, Refusal> {
    let keys: Vec<Bytes> = keys.take(MAX_DELETIONS + 1 - *deleted).collect();
    *deleted += keys.len();
    if *deleted > MAX_DELETIONS { Err(Refusal::TooManyDeletions) } else { Ok(keys) }
}
