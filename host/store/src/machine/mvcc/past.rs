//! Earlier revisions, reconstructed from this node's history.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use super::apply::Tracking;
use super::command::KeyRange;
use super::removals::Removals;
use super::view::{Item, View};
use crate::Store;
use crate::machine::history::{Change, NewState, Timeline};
use crate::machine::map::Bytes;
use crate::machine::records::Record;
use crate::numbers::DISTANT;

/// The keys and the history at one revision, which can be searched outside the member's loop.
///
/// It shares them with the store, so taking one costs almost nothing. Until it is dropped, it keeps
/// the changes in memory that leave the store's history.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(super) view: View,
    pub(super) version: u64,
    pub(super) tracking: Option<Tracking>,
    pub(super) timeline: Timeline,
    /// The revision from which `timeline` has all changes, with what they replaced.
    pub(super) oldest: u64,
    pub(super) removals: Removals,
}

/// The changes of one revision, with each key at most once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Revision {
    /// Its number.
    pub number: u64,
    /// Its changes, in order.
    pub updates: Vec<Update>,
}

/// A change to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Update {
    /// The key.
    pub key: Arc<[u8]>,
    /// Its state before, if it was set.
    pub before: Option<Item>,
    /// Its state afterwards, unless it was removed.
    pub after: Option<Item>,
}

/// The present keys, and the changes that lead back to an earlier revision.
#[derive(Debug)]
pub struct Past {
    view: View,
    /// The changed keys, oldest first, with the records that were replaced.
    changes: Vec<(Bytes, Option<Record>)>,
}

/// Why a revision is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RevisionError {
    /// It was compacted, or has left this node's history. This revision is the oldest one left.
    Compacted(u64),
    /// The store has not reached it.
    Future,
}

impl Store {
    /// The revision from which the history has all changes, with what they replaced.
    pub(super) fn oldest_change(&self) -> u64 {
        let complete = match self.history.from() {
            0 => self.version() + 1,
            from if from <= self.origin => 0,
            from => from,
        };
        complete.max(self.history.undoable_from())
    }
}

impl Archive {
    /// Whether it has all changes from this revision on. A search from an earlier one must first
    /// check the whole history and all keys of its range.
    #[must_use]
    pub const fn reaches(&self, revision: u64) -> bool {
        revision >= self.oldest
    }

    /// Whether a search from this revision on passes over only a few changes.
    #[must_use]
    pub fn is_recent(&self, revision: u64) -> bool {
        let first = self.timeline.since(revision).next();
        self.reaches(revision)
            && first.is_none_or(|(number, _)| self.timeline.end() - number <= RECENT_CHANGES)
    }

    /// A range as it was at a revision. This searches all later changes.
    ///
    /// # Errors
    /// If that revision is not available.
    pub fn past(&self, range: &KeyRange, revision: u64) -> Result<Past, RevisionError> {
        if revision > self.version {
            return Err(RevisionError::Future);
        }
        let from = self.resume_at(range, revision + 1, revision)?;
        let changes = self.replaced(range, from).map(|(key, it)| (key.clone(), it.cloned()));
        Ok(Past { view: self.view.clone(), changes: changes.collect() })
    }

    /// The changes to a range in the revisions `from..=through`, until they exceed `bytes`. Also
    /// returns the revision to continue from. Changes to other keys count as a few bytes each, so
    /// that a long history is searched in several calls.
    ///
    /// # Errors
    /// If `from` is not available.
    pub fn revisions(
        &self,
        range: &KeyRange,
        (from, through): (u64, u64),
        bytes: usize,
    ) -> Result<(Vec<Revision>, u64), RevisionError> {
        let from = self.resume_at(range, from, from)?;
        let (mut revisions, mut size) = (Vec::<Revision>::new(), 0);
        let changes = self.timeline.since(from).take_while(|(_, it)| it.version <= through);
        let mut next = from.max(through.min(self.version) + 1);
        let mut last_seen = None;
        for (number, change) in changes {
            if last_seen.replace(change.version) != Some(change.version) && size > bytes {
                next = change.version;
                break;
            }
            if !range.contains(&change.key) {
                size += SKIPPED_BYTES;
                continue;
            }
            let update = self.update(number, change);
            size += update.bytes();
            match revisions.last_mut() {
                Some(last) if last.number == change.version => last.updates.push(update),
                _ => revisions.push(Revision { number: change.version, updates: vec![update] }),
            }
        }
        revisions.iter_mut().for_each(Revision::merge_repeated_keys);
        Ok((revisions, next))
    }

    /// Where in the history the changes to a range since `from` begin. `named` is the revision that
    /// the caller asked for.
    fn resume_at(&self, range: &KeyRange, from: u64, named: u64) -> Result<u64, RevisionError> {
        let (floor, oldest) = (self.tracking.map_or(0, |it| it.floor), self.oldest);
        let compacted = Err(RevisionError::Compacted(floor.max(oldest)));
        if let Some(after) = self.timeline.after_gap(from) {
            return Err(RevisionError::Compacted(after.max(floor)));
        }
        if named < floor {
            return compacted;
        }
        if self.reaches(from) {
            return Ok(from);
        }
        // A recovery lies between. It starts a new history, which has no record of the gap, and the
        // caller may have seen changes that are lost. The threshold is half the gap, since `from`
        // may lie within the gap.
        if oldest - from >= DISTANT / 2 {
            return compacted;
        }
        if self.is_untouched(range, from) { Ok(oldest) } else { compacted }
    }

    /// Whether it is certain that a range did not change in `from..oldest`, which the history lacks.
    fn is_untouched(&self, range: &KeyRange, from: u64) -> bool {
        let Some(tracking) = self.tracking else { return false };
        // When the keys that existed before `oldest` were last set.
        let modified = || {
            let replaced = self.replaced(range, self.oldest).filter_map(|(_, record)| record);
            let records = self.view.records(range).map(|(_, record)| record).chain(replaced);
            records.map(|it| it.version.max(self.view.origin)).filter(|it| *it < self.oldest)
        };
        if range.is_one_key()
            && let Some(modified) = modified().next()
        {
            // A key that is older than `from` cannot have been removed since.
            return modified < from;
        }
        let has_all_keys =
            tracking.last_removal < from || self.removals.spare(range, from..self.oldest);
        has_all_keys && modified().all(|modified| modified < from)
    }

    /// The keys of a range that changed from a version on, oldest first, with the records that were
    /// replaced. Of a key that comes again, the first record is the one from before that version.
    fn replaced(
        &self,
        range: &KeyRange,
        from: u64,
    ) -> impl Iterator<Item = (&Bytes, Option<&Record>)> {
        let changes = self.timeline.firsts_since(from).filter(|(_, it)| range.contains(&it.key));
        changes.map(|(number, it)| (&it.key, self.timeline.replaced_by(number)))
    }

    fn update(&self, number: u64, Change { key, to, .. }: &Change) -> Update {
        let item = |record| Item::new(key, record, self.view.origin);
        let after = if let NewState::Set(record) = to { Some(item(record)) } else { None };
        Update { key: key.clone(), before: self.timeline.replaced_by(number).map(item), after }
    }
}

impl Past {
    /// Undoes the changes. Only the requested range is at the earlier revision.
    #[must_use]
    pub fn view(mut self) -> View {
        for (key, before) in self.changes.into_iter().rev() {
            match before {
                Some(before) => drop(self.view.map.insert(key, before)),
                None => drop(self.view.map.remove(&key)),
            }
        }
        self.view
    }
}

impl Revision {
    /// A key can expire and be set in one entry, or be set twice.
    fn merge_repeated_keys(&mut self) {
        if self.updates.len() < 2 {
            return;
        }
        let mut places = HashMap::<_, usize>::new();
        for update in std::mem::take(&mut self.updates) {
            match places.entry(update.key.clone()) {
                Entry::Occupied(place) => self.updates[*place.get()].after = update.after,
                Entry::Vacant(place) => {
                    place.insert(self.updates.len());
                    self.updates.push(update);
                }
            }
        }
    }
}

impl Update {
    /// Roughly the memory that it keeps in use.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let values = self.before.iter().chain(&self.after).map(|item| item.value.len());
        size_of::<Self>() + self.key.len() + values.sum::<usize>()
    }
}

/// A page of 1 MiB then passes over at most 65,536 changes.
const SKIPPED_BYTES: usize = 16;
/// Few enough that a thousand searches in a row take only milliseconds.
const RECENT_CHANGES: u64 = 1024;
