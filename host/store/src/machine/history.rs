//! This node's history of recent changes.

mod index;
mod timeline;

use std::num::NonZeroU32;

use coracle_machines::internal::is_listed;
use coracle_machines::store::{Capacity, Cursor};

use super::{map::Bytes, records::Record, steps::step};
use crate::numbers::DISTANT;
use index::KeyIndex;
pub(crate) use timeline::Timeline;

/// Up to 65,536 changes and 16 MiB of keys and values, outside the replicated state.
///
/// One entry counts for at most a quarter of that, so that watchers can follow a change to any
/// number of keys. That takes at most as much memory again as those keys did in the store.
///
/// A store that tracks revisions [extends](Self::extend) it.
///
/// Each change has a unique sequence number on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    timeline: Timeline,
    by_key: KeyIndex,
    size: Size,
    /// The part of `size` that belongs to the newest version, plus the values that it has removed
    /// and earlier changes still own.
    newest_size: Size,
    /// An upper estimate of the memory that all changes take, without the values that uncounted
    /// ones have replaced.
    memory: usize,
    /// The history is complete from this version on; zero while that is unknown.
    from: u64,
    /// Changes from this version on have the records that they replaced.
    undoable_from: u64,
    /// The first change of the newer half of the capacity.
    recent: u64,
    recent_size: Size,
    /// The last applied entry; zero while that is unknown.
    last: u64,
    /// Changes from this version on stay beyond the usual capacity, up to `extended` and
    /// `most_memory`.
    floor: u64,
    extended: Size,
    most_memory: usize,
    /// Whether a client has compacted the store. It stays set, so that no limit drops at once.
    was_compacted: bool,
}

/// A change to a key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) version: u64,
    pub(crate) key: Bytes,
    pub(crate) to: NewState,
    /// The record that it replaced, if the store tracks revisions and the key is visible, and unless
    /// `distance` leads to it.
    before: Option<Box<Record>>,
    /// How many changes earlier the replaced record was set.
    distance: Option<NonZeroU32>,
    /// Whether `before` counts too, because no earlier change in the history had that value.
    owns_before: bool,
    /// Whether it counts against the capacity.
    is_counted: bool,
}

/// A number of changes, and the bytes of their keys and values.
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    changes: usize,
    bytes: usize,
}

/// The state of a key after a change.
#[derive(Clone, Debug)]
pub(crate) enum NewState {
    Set(Record),
    Deleted,
    Ended,
}

/// How far one search goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// Until its page is full, or the history ends.
    Full,
    /// It stops early in a long history, so a page that has more may be short or empty.
    Bounded,
}

impl History {
    /// The version from which the history is complete; zero while that is unknown.
    pub(crate) const fn from(&self) -> u64 {
        self.from
    }

    pub(crate) const fn undoable_from(&self) -> u64 {
        self.undoable_from
    }

    /// Notes that a change of this version lacks the record that it replaced.
    pub(crate) const fn cannot_undo(&mut self, version: u64) {
        self.undoable_from = version + 1;
    }

    /// Notes that an entry is applied. The first one starts the history.
    pub(crate) fn begin(&mut self, version: u64) {
        let is_distant = version.saturating_sub(self.last) >= DISTANT;
        if self.from == 0 {
            // The entries between a snapshot's last version and this one have changed nothing.
            self.from = if self.last == 0 || is_distant { version } else { self.last + 1 };
        } else if is_distant {
            self.timeline.gaps.push(self.last + 2..version);
        }
        self.last = version;
    }

    /// Keeps the changes from `floor` on, in as much memory as is `configured`.
    ///
    /// Without that, it keeps up to a store's bytes and one change for each KiB of those. Many
    /// clients never compact and never look far back, so a lower limit applies until one does.
    pub(crate) fn extend(&mut self, floor: u64, capacity: Capacity, configured: Option<u64>) {
        let fitting = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        // An import sets a floor too, which lies before the restore.
        self.was_compacted |= floor > 0 && self.last.saturating_sub(floor) < DISTANT;
        let (bytes, memory) = match configured {
            Some(memory) => (usize::MAX, fitting(memory)),
            None if self.was_compacted => (fitting(capacity.bytes), usize::MAX),
            None => (fitting(capacity.bytes), UNCOMPACTED_MEMORY),
        };
        self.floor = floor;
        self.extended = Size { changes: bytes >> 10, bytes };
        self.most_memory = memory;
    }

    /// The history that follows this one after a snapshot, whose version is `last`; zero if it has none.
    pub(crate) fn interrupted(&self, last: u64) -> Self {
        // Skipping a number makes the gap visible.
        let first = self.end() + 1;
        let timeline = Timeline { first, ..Timeline::default() };
        Self { timeline, recent: first, last, ..Self::default() }
    }

    pub(crate) fn push(&mut self, version: u64, key: Bytes, to: NewState, before: Option<Record>) {
        if version < self.from {
            // One entry alone has exceeded the capacity.
            self.timeline.first += 1;
            self.recent = self.first();
            return;
        }
        if self.timeline.changes.back().is_none_or(|newest| newest.version != version) {
            self.newest_size = Size::default();
        }
        // Uploads let one entry set far more bytes than it has, so values count regardless.
        let is_counted = self.newest_size.changes < MAX_CHANGES / 4
            && (self.newest_size.bytes < MAX_BYTES / 4 || matches!(to, NewState::Set(_)));
        let owns_before = before.as_ref().is_some_and(|before| before.version < self.from);
        if !owns_before && !matches!(to, NewState::Set(_)) {
            // It inherits the value when the change that set it leaves, which then frees nothing.
            self.newest_size.bytes += before.as_ref().map_or(0, |before| before.value.len());
        }
        let (key, previous) = self.by_key.push(key, self.end());
        let distance = previous
            .filter(|it| {
                !owns_before && before.is_some() && self.timeline.set_by(*it) == before.as_ref()
            })
            .and_then(|it| NonZeroU32::new(u32::try_from(self.end() - it).ok()?));
        let before = before.filter(|_| distance.is_none()).map(Box::new);
        let change = Change { version, key, to, before, distance, owns_before, is_counted };
        for size in [&mut self.size, &mut self.recent_size, &mut self.newest_size] {
            size.add(change.size());
        }
        self.memory += change.memory();
        self.timeline.changes.push_back(change);
        while self.recent_size.exceeds(MAX_CHANGES / 2, MAX_BYTES / 2) {
            let Some(size) = self.get(self.recent).map(Change::size) else { break };
            self.recent_size.remove(size);
            self.recent += 1;
        }
        while self.is_overfull() {
            self.forget_first();
        }
        // Dropping all of a compaction at once would stall the member.
        for _ in 0..COMPACTED_PER_CHANGE {
            let is_compacted = self.get(self.first()).is_some_and(|it| it.version < self.floor);
            if !is_compacted || !self.size.exceeds(MAX_CHANGES, MAX_BYTES) {
                break;
            }
            self.forget_first();
        }
    }

    fn is_overfull(&self) -> bool {
        let Size { changes, bytes } = self.extended;
        let (changes, bytes) = (changes.max(MAX_CHANGES), bytes.max(MAX_BYTES));
        self.size.exceeds(changes, bytes)
            || self.memory > self.most_memory && self.size.exceeds(MAX_CHANGES, MAX_BYTES)
    }

    /// Drops all changes of the oldest version.
    fn forget_first(&mut self) {
        let Some(version) = self.get(self.first()).map(|change| change.version) else { return };
        while let Some(change) = self.timeline.pop(version) {
            self.size.remove(change.size());
            self.memory -= change.memory();
            let next = self.by_key.pop(&change.key).and_then(|next| self.timeline.get_mut(next));
            if let (Some(next), NewState::Set(record)) = (next, change.to)
                && next.distance.take().is_some()
            {
                self.memory -= next.memory();
                next.before = Some(Box::new(record));
                self.memory += next.memory();
            }
        }
        self.from = version + 1;
        if self.recent < self.first() {
            (self.recent, self.recent_size) = (self.first(), self.size);
        }
    }

    pub(crate) const fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// The number of the oldest change.
    pub(crate) const fn first(&self) -> u64 {
        self.timeline.first
    }

    /// Changes from this one on stay until another half of the capacity has been written.
    pub(crate) const fn recent(&self) -> u64 {
        self.recent
    }

    /// The number that the next change will get.
    pub(crate) const fn end(&self) -> u64 {
        self.timeline.end()
    }

    pub(crate) fn get(&self, number: u64) -> Option<&Change> {
        self.timeline.get(number)
    }

    /// The number of the first change at or after a cursor.
    pub(crate) fn number_at(&self, cursor: Cursor) -> u64 {
        self.timeline.number_at(cursor)
    }

    /// The cursor of a change in the history.
    pub(crate) fn cursor_of(&self, number: u64) -> Option<Cursor> {
        self.timeline.cursor_of(number)
    }

    /// The changes to a key or prefix, from a number on, in order.
    ///
    /// It scans the later changes and the index by key in lockstep, so the cost is that of the
    /// shorter search. If both are long and `effort` is bounded, it also returns the number at
    /// which it has stopped.
    pub(crate) fn matching<'a>(
        &'a self,
        key: &'a [u8],
        is_prefix: bool,
        from: u64,
        most: usize,
        effort: Effort,
    ) -> (Vec<u64>, Option<u64>) {
        let is_match = |other: &[u8]| if is_prefix { is_listed(other, key) } else { other == key };
        let keys = self.by_key.keys_from(key).take_while(|(other, _)| {
            if is_prefix { other.starts_with(key) } else { *other == key }
        });
        // A key without later changes takes a step too.
        let mut known = keys.flat_map(|(key, numbers)| {
            let mut later = numbers.since(if is_match(key) { from } else { u64::MAX });
            [later.next()].into_iter().chain(later.map(Some))
        });
        let (mut passed, mut indexed) = (Vec::new(), Vec::new());
        for number in from..self.end() {
            if effort == Effort::Bounded && number - from == most.max(MAX_SCANNED) as u64 {
                return (passed, Some(number));
            }
            step();
            if self.get(number).is_some_and(|change| is_match(&change.key)) {
                passed.push(number);
            }
            if passed.len() == most {
                break;
            }
            match known.next() {
                Some(number) => indexed.extend(number),
                None => {
                    indexed.sort_unstable();
                    indexed.truncate(most);
                    return (indexed, None);
                }
            }
            if !is_prefix && indexed.len() == most {
                return (indexed, None);
            }
        }
        (passed, None)
    }

    /// The value of a key's change in the cursor's version, after `passed` others from the cursor on.
    pub(crate) fn value_of(&self, key: &[u8], from: Cursor, passed: u32) -> Option<&Record> {
        let number = self.by_key.get(key)?.since(self.number_at(from)).nth(passed as usize)?;
        self.timeline.set_by(number).filter(|record| record.version == from.version)
    }

    /// The value that a key was given at a version, if that is in the history.
    pub(crate) fn value_at(&self, key: &[u8], version: u64) -> Option<&Record> {
        let behind = self.number_at(Cursor { version, skip: u32::MAX });
        self.timeline.set_by(self.by_key.get(key)?.last_before(behind)?)
    }
}

impl Change {
    /// What it counts against the capacity.
    fn size(&self) -> Size {
        if !self.is_counted {
            return Size::default();
        }
        let value = match &self.to {
            NewState::Set(record) => record.value.len(),
            NewState::Deleted | NewState::Ended => 0,
        };
        let before = self.before.as_ref().filter(|_| self.owns_before);
        Size { changes: 1, bytes: self.key.len() + value + before.map_or(0, |it| it.value.len()) }
    }

    /// What it counts against the limit of memory. Dropping older changes could not make up for the
    /// values of a large deletion, so those come on top.
    fn memory(&self) -> usize {
        let after = if let NewState::Set(record) = &self.to { record.value.len() } else { 0 };
        let before =
            self.before.as_ref().filter(|_| self.is_counted).map_or(0, |it| it.value.len());
        CHANGE_OVERHEAD_BYTES + self.key.len() + after + before
    }
}

impl Size {
    const fn add(&mut self, other: Self) {
        self.changes += other.changes;
        self.bytes += other.bytes;
    }

    const fn remove(&mut self, other: Self) {
        self.changes -= other.changes;
        self.bytes -= other.bytes;
    }

    const fn exceeds(self, changes: usize, bytes: usize) -> bool {
        self.changes > changes || self.bytes > bytes
    }
}

const MAX_CHANGES: usize = 65_536;
const MAX_BYTES: usize = 16 << 20;
/// The changes that a bounded search scans, unless it asks for more.
const MAX_SCANNED: usize = 16_384;
/// The limit of memory until the first compaction.
const UNCOMPACTED_MEMORY: usize = 128 << 20;
/// A change itself, the record that it replaced, its place in the index, and the allocator's headers.
const CHANGE_OVERHEAD_BYTES: usize = 384;
/// The compacted versions that leave with each new change.
const COMPACTED_PER_CHANGE: usize = 32;

#[cfg(test)]
mod tests;
