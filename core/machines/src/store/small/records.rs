//! A table of keys and values in one array, with their metadata in another.

use core::{cell::Cell, ops::Range};

use coracle::{BadSnapshot, Source};
use heapless::Vec;

use super::{keys::Header, wide};
use crate::store::{Capacity, KEY_OVERHEAD, is_listed};

/// Keys with their values, sorted by key.
pub(super) struct Records<const BYTES: usize, const KEYS: usize> {
    /// Each key followed by its value, in key order and without gaps.
    arena: [u8; BYTES],
    records: Vec<Record, KEYS>,
    /// A lower bound on all deadlines, which spares most entries a search.
    quiet_until: u64,
}

/// The metadata of a key.
#[derive(Clone, Copy)]
pub(super) struct Record {
    /// Zero if it was set before level 2.
    pub(super) version: u64,
    pub(super) life: Life,
    place: Place,
}

/// The lifetime of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Forever,
    /// Until this time, in milliseconds.
    Until(u64),
    /// Until the lease with this id ends.
    Lease(u64),
}

/// The position of a key and its value in the arena.
#[derive(Clone, Copy)]
struct Place {
    start: usize,
    key: usize,
    value: usize,
}

/// A number of keys and their bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) keys: usize,
    /// Including the overhead that a capacity counts.
    pub(super) bytes: usize,
}

impl<const BYTES: usize, const KEYS: usize> Records<BYTES, KEYS> {
    pub(super) const fn new() -> Self {
        Self { arena: [0; BYTES], records: Vec::new(), quiet_until: u64::MAX }
    }

    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.quiet_until = u64::MAX;
    }

    pub(super) fn size(&self) -> Size {
        let keys = self.records.len();
        Size { keys, bytes: self.end().saturating_add(keys.saturating_mul(KEY_OVERHEAD)) }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<(&Record, &[u8])> {
        let record = self.records.get(self.find(key).ok()?)?;
        Some((record, self.parts(record).1))
    }

    /// The keys after `from` in order, starting with `from` itself if `is_included`.
    pub(super) fn range<'a>(
        &'a self,
        from: &[u8],
        is_included: bool,
    ) -> impl Iterator<Item = (&'a [u8], &'a Record, &'a [u8])> {
        let position = match self.find(from) {
            Ok(position) if !is_included => position.saturating_add(1),
            Ok(position) | Err(position) => position,
        };
        self.records.iter().skip(position).map(|record| {
            let (key, value) = self.parts(record);
            (key, record, value)
        })
    }

    /// The earliest deadline, if it has passed.
    pub(super) fn first_ended(&mut self, now: u64) -> Option<u64> {
        if self.quiet_until > now {
            return None;
        }
        let first = self.first_deadline();
        self.quiet_until = first.unwrap_or(u64::MAX);
        first.filter(|first| *first <= now)
    }

    /// The earliest deadline.
    pub(super) fn first_deadline(&self) -> Option<u64> {
        self.records.iter().filter_map(|record| record.life.deadline()).min()
    }

    /// Sets a key. The caller has checked that it fits.
    pub(super) fn set(&mut self, key: &[u8], value: &[u8], version: u64, life: Life) {
        self.expect(life);
        let found = self.find(key).ok().and_then(|position| self.records.get_mut(position));
        if let Some(record) = found.filter(|record| record.place.value == value.len()) {
            // Nothing else has to move.
            (record.version, record.life) = (version, life);
            let behind = self.arena.get_mut(record.place.start..record.place.end());
            copy(behind.and_then(|body| body.get_mut(key.len()..)).unwrap_or_default(), value);
            return;
        }
        self.delete(key);
        let (Ok(position) | Err(position)) = self.find(key);
        let end = self.end();
        let start = self.records.get(position).map_or(end, |next| next.place.start);
        let place = Place { start, key: key.len(), value: value.len() };
        let mut moved = Record { version, life, place };
        if self.records.push(moved).is_err() {
            return;
        }
        shift(&mut self.arena, start..end, place.end());
        let from_here = self.records.iter_mut().skip(position);
        from_here.for_each(|record| core::mem::swap(record, &mut moved));
        for record in self.records.iter_mut().skip(position).skip(1) {
            record.place.start = record.place.start.saturating_add(place.bytes());
        }
        let body = self.arena.get_mut(start..place.end()).unwrap_or_default();
        let (key_room, value_room) = body.split_at_mut_checked(key.len()).unwrap_or_default();
        copy(key_room, key);
        copy(value_room, value);
    }

    /// Deletes a key, and returns whether it existed.
    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        self.find(key).is_ok_and(|position| self.delete_at(position))
    }

    /// Deletes the first key with this lifetime, and returns whether there was one.
    pub(super) fn delete_first(&mut self, life: Life) -> bool {
        let position = self.records.iter().position(|record| record.life == life);
        position.is_some_and(|position| self.delete_at(position))
    }

    /// Deletes the visible keys with a prefix, last first, and returns their number.
    pub(super) fn delete_prefix(&mut self, prefix: &[u8]) -> usize {
        let before = self.records.len();
        for position in (0..before).rev() {
            if self.records.get(position).is_some_and(|it| is_listed(self.parts(it).0, prefix)) {
                self.delete_at(position);
            }
        }
        before.saturating_sub(self.records.len())
    }

    /// Appends a key and its value from a snapshot. The key's `start` has already been read.
    pub(super) fn read<S: Source>(
        &mut self,
        start: &[u8],
        source: &mut S,
        header: Header,
    ) -> Result<(), BadSnapshot> {
        let Header { key_bytes: key, value_bytes: value, version, life } = header;
        let place = Place { start: self.end(), key, value };
        let end = place.start.checked_add(place.bytes()).ok_or(BadSnapshot)?;
        let body = self.arena.get_mut(place.start..end).ok_or(BadSnapshot)?;
        copy(body, start);
        source.read(body.get_mut(start.len()..).ok_or(BadSnapshot)?)?;
        let record = Record { version, life, place };
        if self.last_key().is_some_and(|last| last >= self.parts(&record).0) {
            return Err(BadSnapshot);
        }
        self.expect(life);
        self.records.push(record).map_err(|_| BadSnapshot)
    }

    pub(super) fn last_key(&self) -> Option<&[u8]> {
        self.records.last().map(|last| self.parts(last).0)
    }

    /// Lowers `quiet_until` to a new key's deadline.
    fn expect(&mut self, life: Life) {
        self.quiet_until =
            life.deadline().map_or(self.quiet_until, |end| end.min(self.quiet_until));
    }

    fn delete_at(&mut self, position: usize) -> bool {
        let Some(mut moved) = self.records.get(position).copied() else { return false };
        let place = moved.place;
        let behind = place.end()..self.end();
        shift(&mut self.arena, behind, place.start);
        for record in self.records.iter_mut().skip(position).rev() {
            core::mem::swap(record, &mut moved);
        }
        self.records.pop();
        for record in self.records.iter_mut().skip(position) {
            record.place.start = record.place.start.saturating_sub(place.bytes());
        }
        true
    }

    /// The position of a key, or else where it would be inserted.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.records.binary_search_by(|record| self.parts(record).0.cmp(key))
    }

    /// The key and the value of a record.
    fn parts(&self, record: &Record) -> (&[u8], &[u8]) {
        let body = self.arena.get(record.place.start..record.place.end()).unwrap_or_default();
        body.split_at_checked(record.place.key).unwrap_or_default()
    }

    /// The start of the arena's unused part.
    fn end(&self) -> usize {
        self.records.last().map_or(0, |last| last.place.end())
    }
}

impl Size {
    pub(super) const fn plus(self, other: Self) -> Self {
        Self {
            keys: self.keys.saturating_add(other.keys),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(super) const fn minus(self, other: Self) -> Self {
        Self {
            keys: self.keys.saturating_sub(other.keys),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }

    pub(super) const fn is_within(self, other: Self) -> bool {
        self.keys <= other.keys && self.bytes <= other.bytes
    }

    pub(super) fn to_capacity(self) -> Capacity {
        Capacity { keys: wide(self.keys), bytes: wide(self.bytes) }
    }
}

impl Life {
    const fn deadline(self) -> Option<u64> {
        match self {
            Self::Until(deadline) => Some(deadline),
            Self::Forever | Self::Lease(_) => None,
        }
    }
}

impl Place {
    const fn bytes(self) -> usize {
        self.key.saturating_add(self.value)
    }

    const fn end(self) -> usize {
        self.start.saturating_add(self.bytes())
    }
}

/// Moves a range of the arena; source and destination may overlap.
fn shift(arena: &mut [u8], part: Range<usize>, to: usize) {
    let behind = to.saturating_add(part.len());
    let is_up = to > part.start;
    let cells = Cell::from_mut(arena).as_slice_of_cells();
    let (Some(source), Some(target)) = (cells.get(part), cells.get(to..behind)) else { return };
    let moves = target.iter().zip(source);
    if is_up {
        moves.rev().for_each(|(to, from)| to.set(from.get()));
    } else {
        moves.for_each(|(to, from)| to.set(from.get()));
    }
}

/// Unlike `copy_from_slice`, this cannot panic, even unoptimised.
fn copy(into: &mut [u8], from: &[u8]) {
    into.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}
