//! The history's changes in order.

use std::ops::Range;

use coracle_machines::store::Cursor;

use super::{Change, NewState};
use crate::machine::{queue::Queue, records::Record};

/// The numbered changes. It is cheap to clone, so another thread can search them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline {
    pub(super) changes: Queue<Change>,
    /// The number of the oldest change.
    pub(super) first: u64,
    /// The versions that recoveries have skipped. A cursor in there has seen changes that are lost.
    pub(super) gaps: Vec<Range<u64>>,
}

impl Timeline {
    /// The first version after the recovery that skipped this one, if any did.
    pub(crate) fn after_gap(&self, version: u64) -> Option<u64> {
        self.gaps.iter().find(|gap| gap.contains(&version)).map(|gap| gap.end)
    }

    /// The changes from a version on, with their numbers.
    pub(crate) fn since(&self, version: u64) -> impl Iterator<Item = (u64, &Change)> {
        let begin = self.changes.partition_point(|change| change.version < version);
        (self.first + begin as u64..).zip(self.changes.iter_from(begin))
    }

    /// The record that a change replaced, if the store tracks revisions and the key is visible.
    pub(crate) fn replaced_by(&self, number: u64) -> Option<&Record> {
        let change = self.get(number)?;
        match change.distance {
            Some(distance) => self.set_by(number - u64::from(distance.get())),
            None => change.before.as_deref(),
        }
    }

    /// Like `since`, but leaves out changes that are known not to be the first to their key.
    pub(crate) fn firsts_since(&self, version: u64) -> impl Iterator<Item = (u64, &Change)> {
        let is_first =
            |passed, change: &Change| change.distance.is_none_or(|it| u64::from(it.get()) > passed);
        (0..)
            .zip(self.since(version))
            .filter(move |(passed, (_, change))| is_first(*passed, change))
            .map(|(_, it)| it)
    }

    pub(crate) const fn end(&self) -> u64 {
        self.first + self.changes.len() as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&Change> {
        self.changes.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    pub(super) fn get_mut(&mut self, number: u64) -> Option<&mut Change> {
        self.changes.get_mut(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    /// Removes the oldest change, if it has this version.
    pub(super) fn pop(&mut self, version: u64) -> Option<Change> {
        self.changes.get(0).filter(|change| change.version == version)?;
        self.first += 1;
        self.changes.pop_front()
    }

    /// The record that a change set.
    pub(super) fn set_by(&self, number: u64) -> Option<&Record> {
        match &self.get(number)?.to {
            NewState::Set(record) => Some(record),
            NewState::Deleted | NewState::Ended => None,
        }
    }

    pub(super) fn number_at(&self, cursor: Cursor) -> u64 {
        let begin = self.changes.partition_point(|change| change.version < cursor.version);
        let end = self.changes.partition_point(|change| change.version <= cursor.version);
        let skip = usize::try_from(cursor.skip).unwrap_or(usize::MAX);
        self.first + begin.saturating_add(skip).min(end) as u64
    }

    pub(super) fn cursor_of(&self, number: u64) -> Option<Cursor> {
        let version = self.get(number)?.version;
        let begin = self.changes.partition_point(|change| change.version < version) as u64;
        Some(Cursor { version, skip: u32::try_from(number - self.first - begin).ok()? })
    }
}
