//! Applies commands to the keys.

use coracle::Time;

use super::{
    ApplyError, SmallStore,
    keys::{RESERVE, record_size},
    records::{Life, Size},
    wide,
};
use crate::{
    key_value,
    machine::Refusal,
    store::{
        self, Condition, Expected, LeaseId, List, MAX_DELETIONS, MAX_ENDINGS, Operation, Value,
        deadline, is_listed, is_lock_key,
    },
};

/// The size of the store after the operations counted so far.
struct Tally {
    all: Size,
    /// The lock keys alone, once an operation has touched one.
    locks: Option<Size>,
    /// The keys deleted by prefix.
    deleted: usize,
    /// Whether this member's arrays can hold every step.
    fits: bool,
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    /// Sets a key that never expires.
    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) -> Result<(), ApplyError> {
        let operation =
            Operation::Set { key, value: Value::Whole(value), life: store::Life::Forever };
        let mut tally = self.tally();
        self.count(&mut tally, key, &operation, self.size_of(key))?;
        if !tally.fits {
            return Err(ApplyError::NoRoom);
        }
        self.perform(&operation);
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        let was_there = self.records.delete(key);
        if was_there {
            self.changed = self.moment.index.0;
        }
        was_there
    }

    /// The first failed condition, and the version of its key.
    pub(super) fn unmet(&self, conditions: List<'_, Condition<'_>>) -> Option<(u32, u64)> {
        (0..u32::MAX).zip(conditions.iter()).find_map(|(number, Condition { key, is })| {
            let found = self.records.get(key);
            let version = found.map_or(0, |(record, _)| self.version(record));
            let holds = match is {
                Expected::Absent => found.is_none(),
                Expected::Present => found.is_some(),
                Expected::Version(expected) => expected > 0 && version == expected,
                Expected::Value(expected) => found.is_some_and(|(_, value)| value == expected),
            };
            (!holds).then_some((number, version))
        })
    }

    /// Applies all operations or none, by checking them all first. If any deletes by prefix, it
    /// returns the number of keys deleted that way.
    pub(super) fn change(
        &mut self,
        operations: List<'_, Operation<'_>>,
    ) -> Result<Option<u64>, ApplyError> {
        let mut tally = self.tally();
        for (number, operation) in operations.iter().enumerate() {
            let earlier = operations.iter().take(number);
            match operation {
                Operation::Set { key, .. } | Operation::Delete { key } => {
                    let last = earlier.filter(|earlier| touches(earlier, key)).last();
                    let old = last.map_or_else(|| self.size_of(key), |it| size_after(&it));
                    self.count(&mut tally, key, &operation, old)?;
                }
                Operation::DeletePrefix { .. } => {
                    self.count_prefix(&mut tally, &operation, earlier)?;
                }
            }
        }
        if !tally.fits {
            return Err(ApplyError::NoRoom);
        }
        let counts = operations.iter().filter_map(|operation| self.perform(&operation));
        Ok(counts.reduce(usize::saturating_add).map(wide))
    }

    /// Adds a deletion by prefix to the tally, as the deletion of each key that it would find.
    fn count_prefix<'a>(
        &self,
        tally: &mut Tally,
        deletion: &Operation<'_>,
        mut earlier: impl Iterator<Item = Operation<'a>> + Clone,
    ) -> Result<(), Refusal> {
        let mut stored = self.records.iter();
        // Each key counts with its last value: the stored one, or that of an earlier operation.
        loop {
            let (key, size) = match stored.next() {
                Some((key, _, value)) => (key, record_size(key.len(), value.len())),
                None => match earlier.next() {
                    Some(Operation::Set { key, value, .. }) => {
                        (key, record_size(key.len(), length(&value)))
                    }
                    Some(_) => continue,
                    None => return Ok(()),
                },
            };
            if touches(deletion, key) && !earlier.clone().any(|later| touches(&later, key)) {
                if tally.deleted == MAX_DELETIONS {
                    return Err(Refusal::TooManyDeletions);
                }
                tally.deleted = tally.deleted.saturating_add(1);
                self.count(tally, key, deletion, size)?;
            }
        }
    }

    fn tally(&self) -> Tally {
        Tally { all: self.records.size(), locks: None, deleted: 0, fits: true }
    }

    /// Adds an operation's effect on one key to the tally. `old` is that key's size so far.
    fn count(
        &self,
        tally: &mut Tally,
        key: &[u8],
        operation: &Operation<'_>,
        old: Size,
    ) -> Result<(), Refusal> {
        if let Operation::Set { value, life, .. } = operation {
            self.check(key, value, *life)?;
        }
        let new = size_after(operation);
        let all = tally.all.minus(old).plus(new);
        tally.all = all;
        // Only growth is refused, since the capacity may have been lowered below the contents.
        let (adds_key, adds_bytes) = (new.keys > old.keys, new.bytes > old.bytes);
        if self.has_level_3() && is_lock_key(key) {
            let locks =
                tally.locks.unwrap_or_else(|| self.records.lock_size()).minus(old).plus(new);
            tally.locks = Some(locks);
            if adds_bytes {
                self.capacity.check_lock(all.to_capacity(), locks.to_capacity())?;
                let room = Size { keys: KEYS, bytes: BYTES };
                tally.fits &= all.is_within(room) || locks.is_within(RESERVE);
            }
            return Ok(());
        }
        if adds_key && wide(all.keys) > self.capacity.keys {
            return Err(Refusal::TooManyKeys);
        }
        if adds_bytes && wide(all.bytes) > self.capacity.bytes {
            return Err(Refusal::OutOfSpace);
        }
        tally.fits &= (!adds_key || all.keys <= KEYS) && (!adds_bytes || all.bytes <= BYTES);
        Ok(())
    }

    /// Refuses what is invalid at any capacity.
    fn check(&self, key: &[u8], value: &Value<'_>, life: store::Life) -> Result<(), Refusal> {
        let (longest_key, longest_value) = self.longest();
        if key.len() > longest_key {
            return Err(Refusal::KeyTooLong);
        }
        if length(value) > longest_value {
            return Err(Refusal::ValueTooLong);
        }
        match (value, life) {
            // No upload exists, since receiving a piece stops this node.
            (Value::Pieces { .. }, _) => Err(Refusal::MissingPieces),
            (_, store::Life::Lease(lease)) if !self.has_lease(lease) => Err(Refusal::NoSuchLease),
            _ => Ok(()),
        }
    }

    /// The maximum lengths of a key and a value, which grow at level 2.
    pub(super) const fn longest(&self) -> (usize, usize) {
        if self.has_versions() {
            (store::MAX_KEY_BYTES, store::MAX_VALUE_BYTES)
        } else {
            (key_value::MAX_KEY_BYTES, key_value::MAX_VALUE_BYTES)
        }
    }

    /// Applies an operation that has been checked. A deletion by prefix returns its count.
    fn perform(&mut self, operation: &Operation<'_>) -> Option<usize> {
        let index = self.moment.index.0;
        match operation {
            Operation::Set { key, value: Value::Whole(value), life } => {
                let life = kept(*life, self.moment.time);
                self.records.set(key, value, index, life);
                self.changed = index;
            }
            Operation::Set { value: Value::Pieces { .. }, .. } => {}
            Operation::Delete { key } => {
                self.delete(key);
            }
            Operation::DeletePrefix { prefix } => {
                let count = self.records.delete_prefix(prefix);
                if count > 0 {
                    self.changed = index;
                }
                return Some(count);
            }
        }
        None
    }

    /// Deletes expired keys, earliest first.
    pub(super) fn end_keys(&mut self) {
        let now = self.moment.time.0;
        for _ in 0..MAX_ENDINGS {
            let Some(first) = self.records.first_ended(now) else { return };
            self.records.delete_first(Life::Until(first));
            self.changed = self.moment.index.0;
        }
    }

    /// Deletes the keys of a lease.
    pub(super) fn end_keys_of(&mut self, lease: LeaseId) {
        while self.records.delete_first(Life::Lease(lease.0)) {
            self.changed = self.moment.index.0;
        }
    }

    /// The current size of a key; zero if it is not set.
    fn size_of(&self, key: &[u8]) -> Size {
        self.records
            .get(key)
            .map(|(_, value)| record_size(key.len(), value.len()))
            .unwrap_or_default()
    }
}

/// Whether an operation sets or deletes this key.
fn touches(operation: &Operation<'_>, key: &[u8]) -> bool {
    match *operation {
        Operation::Set { key: own, .. } | Operation::Delete { key: own } => own == key,
        Operation::DeletePrefix { prefix } => is_listed(key, prefix),
    }
}

/// The size of an operation's key afterwards.
fn size_after(operation: &Operation<'_>) -> Size {
    match operation {
        Operation::Set { key, value, .. } => record_size(key.len(), length(value)),
        Operation::Delete { .. } | Operation::DeletePrefix { .. } => Size::default(),
    }
}

fn length(value: &Value<'_>) -> usize {
    match value {
        Value::Whole(value) => value.len(),
        Value::Pieces { length, .. } => usize::try_from(*length).unwrap_or(usize::MAX),
    }
}

fn kept(life: store::Life, now: Time) -> Life {
    match life {
        store::Life::Forever => Life::Forever,
        store::Life::Span(span) => Life::Until(deadline(now, span).0),
        store::Life::Lease(LeaseId(id)) => Life::Lease(id),
    }
}
