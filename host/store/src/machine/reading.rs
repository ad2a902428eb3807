//! Reads of the state, for the answers to queries and for programs that have the store at hand.

use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use coracle_machines::store::{Cursor, Life, MAX_SHOWN_BYTES};

use super::{
    Store,
    history::{Change, Effort, NewState},
    map::{Bytes, Map},
    records::{End, Record},
};
use crate::numbers::DISTANT;

/// A key with its value, which it shares with the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// The key.
    pub key: Arc<[u8]>,
    /// Its value.
    pub value: Arc<[u8]>,
    /// The version at which it was set; zero below level 2.
    pub version: u64,
    /// Its lifetime. A span is the time remaining, and a lease is named by the index of the entry
    /// that granted it.
    pub life: Life,
}

/// A page of changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Changes {
    /// The cursor for the next page.
    pub next: Cursor,
    /// Whether more changes are already available.
    pub has_more: bool,
    /// The changes, in order.
    pub changes: Vec<Recorded>,
}

/// A change to a key, which shares its bytes with the store's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Recorded {
    /// The version of the change.
    pub version: u64,
    /// The key.
    pub key: Arc<[u8]>,
    /// Its new value, or `None` if it was removed.
    pub value: Option<Arc<[u8]>>,
    /// Whether it was removed because its TTL or lease expired.
    pub has_expired: bool,
    pub(crate) place: Place,
}

/// Tells a change with a long value from others to the same key in its transaction. `None` if it is
/// known to be the last one, or its value is short.
///
/// It depends on how the change was fetched, so all places count as equal.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct Place(pub(crate) Option<(Cursor, u32)>);

impl PartialEq for Place {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Store {
    /// The index of the last applied entry; zero below level 2.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.assert_restored();
        if self.has_versions() { self.now().index.0 } else { 0 }
    }

    /// The value that a key had at `version`, or `None` if it is not set or that version has left
    /// the history. Zero means the current value.
    #[must_use]
    pub fn get(&self, key: &[u8], version: u64) -> Option<Stored> {
        Some(self.stored(Bytes::from(key), self.record_at(key, version)?))
    }

    /// Up to `most` keys with a prefix, in order from after `after`, and whether they are the last.
    #[must_use]
    pub fn page(&self, prefix: &[u8], after: Option<&[u8]>, most: usize) -> (Vec<Stored>, bool) {
        let mut listed = self.listed(prefix, after);
        let page = listed.by_ref().take(most).map(|(key, record)| self.stored(key.clone(), record));
        (page.collect(), listed.next().is_none())
    }

    /// The present keys with a prefix from after `after`, with their versions and values. Later
    /// changes do not affect them, so another thread can take its time.
    pub(crate) fn freeze_keys(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = (Bytes, u64, Bytes)> + Send + use<> {
        self.assert_restored();
        let (map, origin) = (self.records.map().clone(), self.origin);
        let (prefix, mut after) = (prefix.to_vec(), after.map(Bytes::from));
        let batches = iter::from_fn(move || {
            let batch: Vec<_> = listed_in(&map, &prefix, after.as_deref())
                .take(BATCH_KEYS)
                .map(|(key, it)| (key.clone(), it.version_from(origin), it.value.clone()))
                .collect();
            after = Some(batch.last()?.0.clone());
            Some(batch)
        });
        batches.flatten()
    }

    /// Up to `most` changes to a key or prefix, from a cursor on.
    ///
    /// # Errors
    /// The version at which the history starts, if it does not reach back to the cursor. That is
    /// zero below level 2.
    pub(crate) fn changes_since(
        &self,
        key: &[u8],
        is_prefix: bool,
        from: Cursor,
        most: usize,
    ) -> Result<Changes, u64> {
        self.collect_changes(key, is_prefix, from, most, Effort::Full)
    }

    /// Like `changes_since`, but with [bounded](Effort::Bounded) effort.
    pub(crate) fn some_changes_since(
        &self,
        key: &[u8],
        is_prefix: bool,
        from: Cursor,
        most: usize,
    ) -> Result<Changes, u64> {
        self.collect_changes(key, is_prefix, from, most, Effort::Bounded)
    }

    fn collect_changes(
        &self,
        key: &[u8],
        is_prefix: bool,
        from: Cursor,
        most: usize,
        effort: Effort,
    ) -> Result<Changes, u64> {
        let mut changes = Vec::new();
        let (next, has_more) =
            self.replay(key, is_prefix, from, most, effort, |number, change| {
                let value =
                    if let NewState::Set(it) = &change.to { Some(it.value.clone()) } else { None };
                let (key, has_expired) = (change.key.clone(), matches!(change.to, NewState::Ended));
                let long = value.as_ref().filter(|value| value.len() > MAX_SHOWN_BYTES);
                let place = Place(long.and_then(|_| Some((self.history.cursor_of(number)?, 0))));
                changes.push(Recorded { version: change.version, key, value, has_expired, place });
                true
            })?;
        Ok(Changes { next, has_more, changes })
    }

    /// The value that a change of this version has set, if it is still in the history.
    pub(crate) fn value_of(&self, key: &[u8], version: u64, place: Place) -> Option<Arc<[u8]>> {
        let record = match place.0 {
            Some((from, passed)) => self.history.value_of(key, from, passed),
            None => self.record_at(key, version),
        };
        record.map(|record| Arc::clone(&record.value))
    }

    pub(super) fn record_at(&self, key: &[u8], version: u64) -> Option<&Record> {
        let is_present = |record: &&Record| {
            version == 0 || self.version_of(record) <= version && self.has_versions()
        };
        self.records.get(key).filter(is_present).or_else(|| self.history.value_at(key, version))
    }

    /// The visible keys with a prefix, in order.
    pub(super) fn listed<'a, 'p>(
        &'a self,
        prefix: &'p [u8],
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Record)> + use<'a, 'p> {
        listed_in(self.records.map(), prefix, after)
    }

    /// Offers up to `most` matching changes and their numbers to `take`, until it declines one.
    /// Returns the cursor after those taken and whether there are more, or else where the history
    /// starts.
    pub(super) fn replay<'a>(
        &'a self,
        key: &[u8],
        is_prefix: bool,
        from: Cursor,
        most: usize,
        effort: Effort,
        mut take: impl FnMut(u64, &'a Change) -> bool,
    ) -> Result<(Cursor, bool), u64> {
        if !self.has_versions() {
            return Err(0);
        }
        let history = &self.history;
        // Right after a restore the history is empty, and only the era knows the index.
        let remembered = if history.from() == 0 { self.version() + 1 } else { history.from() };
        if from.version < remembered && (is_prefix || !self.is_unchanged(key, from.version)) {
            return Err(remembered);
        }
        if let Some(from) = history.timeline().after_gap(from.version) {
            return Err(from);
        }
        let (numbers, stopped) = history.matching(
            key,
            is_prefix,
            history.number_at(from),
            most.saturating_add(1),
            effort,
        );
        for (count, number) in numbers.into_iter().enumerate() {
            if count == most || !history.get(number).is_some_and(|change| take(number, change)) {
                return Ok((history.cursor_of(number).unwrap_or(from), true));
            }
        }
        if let Some(next) = stopped.and_then(|number| history.cursor_of(number)) {
            return Ok((next, true));
        }
        Ok((from.max(Cursor { version: self.version() + 1, skip: 0 }), false))
    }

    /// Whether a key's own version proves that it has not changed since `version`. It cannot for a
    /// missing key, or across a recovery, which may have lost changes.
    fn is_unchanged(&self, key: &[u8], version: u64) -> bool {
        self.version().saturating_sub(version) < DISTANT / 2
            && self.records.get(key).is_some_and(|record| self.version_of(record) < version)
    }

    pub(super) fn life_of(&self, record: &Record) -> Life {
        match record.end {
            End::Never => Life::Forever,
            End::At(time) => {
                Life::Span(time.saturating_sub(self.era.time().max(self.now().time).0))
            }
            End::With(lease) => Life::Lease(lease),
        }
    }

    fn stored(&self, key: Bytes, record: &Record) -> Stored {
        let (version, life) = (self.version_of(record), self.life_of(record));
        Stored { key, value: record.value.clone(), version, life }
    }
}

fn listed_in<'a, 'p>(
    map: &'a Map<Record>,
    prefix: &'p [u8],
    after: Option<&[u8]>,
) -> impl Iterator<Item = (&'a Bytes, &'a Record)> + use<'a, 'p> {
    let mut from = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    let mut empty = None;
    if prefix.is_empty() && after.is_none_or(|after| after < AFTER_HIDDEN) {
        // Skips all hidden keys at once. Only the empty key sorts before them.
        empty = map.range(from).next().filter(|(key, _)| key.is_empty());
        from = Bound::Included(AFTER_HIDDEN);
    }
    empty.into_iter().chain(map.range(from)).take_while(move |(key, _)| key.starts_with(prefix))
}

/// The keys that a frozen list takes for each search of the map.
const BATCH_KEYS: usize = 64;
/// The first non-empty key that does not start with a zero byte.
const AFTER_HIDDEN: &[u8] = &[1];
