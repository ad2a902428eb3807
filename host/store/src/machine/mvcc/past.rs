//! Earlier revisions, reconstructed from this node's history.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use coracle_machines::store::Cursor;

use super::command::KeyRange;
use super::view::{Item, View};
use crate::Store;
use crate::machine::history::{Change, Fate};
use crate::machine::map::Bytes;
use crate::machine::records::Record;
use crate::numbers::DISTANT;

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
    /// Whether the store tracks revisions, and a watch could start at the present one. If not, commit
    /// any [`Command`](super::Command) first.
    #[must_use]
    pub fn has_revisions(&self) -> bool {
        self.tracking.is_some() && self.oldest_change() <= self.version()
    }

    /// A range as it was at a revision.
    ///
    /// # Errors
    /// If that revision is not available.
    pub fn past(&self, range: &KeyRange, revision: u64) -> Result<Past, RevisionError> {
        if revision > self.version() {
            return Err(RevisionError::Future);
        }
        let from = self.resume_at(range, revision + 1, revision)?;
        Ok(self.undoing(range, from))
    }

    /// The changes to a range in the revisions `from..=through`, until they exceed `bytes`. Also
    /// returns the revision to continue from.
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
        let changes = self.changes_from(from).take_while(|(_, it)| it.version <= through);
        let mut next = from.max(through.min(self.version()) + 1);
        for (number, change) in changes.filter(|(_, it)| range.contains(&it.key)) {
            let update = self.update(number, change);
            let weight = update.bytes();
            match revisions.last_mut() {
                Some(last) if last.number == change.version => last.updates.push(update),
                _ if size > bytes => {
                    next = change.version;
                    break;
                }
                _ => revisions.push(Revision { number: change.version, updates: vec![update] }),
            }
            size += weight;
        }
        revisions.iter_mut().for_each(Revision::merge_repeated_keys);
        Ok((revisions, next))
    }

    /// Where in the history the changes to a range since `from` begin. `named` is the revision that
    /// the caller asked for.
    fn resume_at(&self, range: &KeyRange, from: u64, named: u64) -> Result<u64, RevisionError> {
        let (floor, oldest) = (self.tracking.map_or(0, |it| it.floor), self.oldest_change());
        let compacted = Err(RevisionError::Compacted(floor.max(oldest)));
        if let Some(after) = self.history.after_gap(from) {
            return Err(RevisionError::Compacted(after.max(floor)));
        }
        if named < floor {
            return compacted;
        }
        if from >= oldest {
            return Ok(from);
        }
        // A recovery lies between. It starts a new history, which has no record of the gap, and the
        // caller may have seen changes that are lost. Half, since `from` may lie within the gap.
        if oldest - from >= DISTANT / 2 {
            return compacted;
        }
        // The history is short, and begins again with each restart. Nothing is missing if the range
        // did not change in the forgotten part.
        let is_unchanged = self.tracking.is_some_and(|it| it.last_removal < from)
            && self.undoing(range, oldest).view().items(range).all(|item| item.modified < from);
        if is_unchanged { Ok(oldest) } else { compacted }
    }

    /// The revision from which the history has all changes, with what they replaced.
    fn oldest_change(&self) -> u64 {
        let complete = match self.history.from() {
            0 => self.version() + 1,
            from if from <= self.origin => 0,
            from => from,
        };
        complete.max(self.history.undoable_from())
    }

    fn undoing(&self, range: &KeyRange, from: u64) -> Past {
        let changes = self.changes_from(from).filter(|(_, it)| range.contains(&it.key));
        let changes =
            changes.map(|(number, it)| (it.key.clone(), self.history.replaced_by(number).cloned()));
        Past { view: self.view(), changes: changes.collect() }
    }

    /// The changes from a version on, with their numbers.
    fn changes_from(&self, version: u64) -> impl Iterator<Item = (u64, &Change)> {
        let first = self.history.number_at(Cursor { version, skip: 0 });
        (first..self.history.end()).filter_map(|number| Some((number, self.history.get(number)?)))
    }

    fn update(&self, number: u64, Change { key, to, .. }: &Change) -> Update {
        let item = |record| Item::new(key, record, self.origin);
        let after = if let Fate::Set(record) = to { Some(item(record)) } else { None };
        Update { key: key.clone(), before: self.history.replaced_by(number).map(item), after }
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
