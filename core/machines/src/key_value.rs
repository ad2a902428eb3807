//! A key-value store of fixed capacity, in memory that the caller provides.

mod arena;
mod tree;

use core::cmp::Ordering;

use coracle::{BadSnapshot, Full, Sink, Source};

use arena::Extent;
use tree::{Branches, Link, Path, Side, Tree};

/// A key-value store: records in a byte arena, indexed by a balanced tree of slots.
///
/// The arena and the slots can be arrays, boxed slices or borrowed slices. Their lengths set the
/// capacity: one key per slot, and [`KeyValue::capacity_bytes`] of records. The capacity decides
/// which commands are refused, so it must be the same on all nodes.
///
/// Commands take logarithmic time in the number of keys. Replaced and deleted records are reclaimed
/// incrementally: in a full store, a `set` moves up to twenty times its own size.
#[derive(Clone)]
pub struct KeyValue<B, S> {
    bytes: B,
    /// Slots are used from the front; those of deleted keys are linked from `free`.
    slots: S,
    keys: usize,
    tree: Tree,
    /// The head of the list of freed slots, which is linked through `before`.
    free: Link,
    extent: Extent,
    /// The bytes of live records. Never above the capacity.
    live: usize,
}

/// A tree node: the position of a record in the arena, and its two subtrees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Slot {
    /// The offset of its key.
    start: u32,
    branches: Branches,
    /// The lengths of its value and its key.
    value: u16,
    key: u8,
    /// The height of its subtree.
    height: u8,
}

/// The lengths of a key and its value, checked against the limits.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Lengths {
    value: u16,
    key: u8,
}

/// Why a key was not set. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum SetError {
    /// The key is longer than [`MAX_KEY_BYTES`].
    KeyTooLong,
    /// The value is longer than [`MAX_VALUE_BYTES`].
    ValueTooLong,
    /// All slots are in use.
    TooManyKeys,
    /// The records would exceed the capacity in bytes.
    OutOfSpace,
}

/// The maximum length of a key at level 1, in bytes.
pub const MAX_KEY_BYTES: usize = 64;

/// The maximum length of a value at level 1, in bytes. With its key it fits a 1,200-byte datagram.
pub const MAX_VALUE_BYTES: usize = 960;

impl Slot {
    /// A slot that is not in use.
    pub const EMPTY: Self = Self {
        start: 0,
        branches: Branches { before: Link(0), behind: Link(0) },
        value: 0,
        key: 0,
        height: 0,
    };
}

impl<B, S> KeyValue<B, S> {
    /// Creates an empty store in this memory, which need not be initialised to zero.
    #[must_use]
    pub const fn new(bytes: B, slots: S) -> Self {
        Self {
            bytes,
            slots,
            keys: 0,
            tree: Tree::EMPTY,
            free: Link::NONE,
            extent: Extent::EMPTY,
            live: 0,
        }
    }

    /// The number of keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys
    }

    /// Whether the store is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys == 0
    }

    /// The bytes in use: keys and values, plus four per record.
    #[must_use]
    pub const fn used_bytes(&self) -> usize {
        self.live
    }

    /// Deletes every key.
    pub const fn clear(&mut self) {
        self.keys = 0;
        self.tree = Tree::EMPTY;
        self.free = Link::NONE;
        self.extent = Extent::EMPTY;
        self.live = 0;
    }
}

impl<B, S> KeyValue<B, S>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    S: AsRef<[Slot]> + AsMut<[Slot]>,
{
    /// The maximum number of keys.
    #[must_use]
    pub fn capacity_keys(&self) -> usize {
        self.slots.as_ref().len()
    }

    /// The maximum of [`used_bytes`](Self::used_bytes): seven eighths of the arena. The rest keeps
    /// compaction cheap.
    #[must_use]
    pub fn capacity_bytes(&self) -> usize {
        let room = self.room();
        room.saturating_sub(room.div_ceil(8))
    }

    /// Looks up a key's value.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let link = self.search(key, &mut Path::new()).ok()?;
        self.slots.as_ref().get(link.index()).map(|slot| slot.record(self.bytes.as_ref()).1)
    }

    /// Iterates over keys and values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let arena = self.bytes.as_ref();
        self.tree.iter(self.slots.as_ref()).map(|slot| slot.record(arena))
    }

    /// Sets a key, replacing any previous value.
    ///
    /// # Errors
    /// [`SetError`]; nothing has changed.
    pub fn set(&mut self, key: &[u8], value: &[u8]) -> Result<(), SetError> {
        let lengths = Lengths::checked(key.len(), value.len())?;
        let mut path = Path::new();
        let (link, has_key) = match self.search(key, &mut path) {
            Ok(link) => (link, self.renew(link, lengths)?),
            Err(side) => {
                let link = self.add(lengths)?;
                self.tree.insert(self.slots.as_mut(), link, path, side);
                (link, false)
            }
        };
        let Some(slot) = self.slots.as_ref().get(link.index()) else { return Ok(()) };
        // Two block copies; a chained iterator would copy byte by byte.
        let body = slot.body_mut(self.bytes.as_mut());
        let (key_room, value_room) = body.split_at_mut_checked(key.len()).unwrap_or_default();
        if !has_key {
            copy(key_room, key);
        }
        copy(value_room, value);
        Ok(())
    }

    /// Deletes a key, and returns whether it existed.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        let mut path = Path::new();
        let Ok(link) = self.search(key, &mut path) else { return false };
        self.retire(link);
        let slots = self.slots.as_mut();
        self.tree.remove(slots, link, path);
        if let Some(slot) = slots.get_mut(link.index()) {
            slot.branches.before = self.free;
        }
        self.free = link;
        self.keys = self.keys.saturating_sub(1);
        true
    }

    /// Writes the keys and values, sorted by key. Equal contents give equal bytes.
    ///
    /// # Errors
    /// `Full` if the sink runs out of space.
    pub fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&u32::try_from(self.keys).map_err(|_| Full)?.to_le_bytes())?;
        for (key, value) in self.iter() {
            let key_bytes = u8::try_from(key.len()).map_err(|_| Full)?;
            let value_bytes = u16::try_from(value.len()).map_err(|_| Full)?;
            sink.write(&[key_bytes])?;
            sink.write(&value_bytes.to_le_bytes())?;
            sink.write(key)?;
            sink.write(value)?;
        }
        Ok(())
    }

    /// Replaces the contents with a snapshot's.
    ///
    /// # Errors
    /// `BadSnapshot` if the bytes are not a snapshot that fits this capacity. The store is then
    /// empty.
    pub fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.clear();
        let restored = self.restore_records(source);
        if restored.is_err() {
            self.clear();
        }
        restored
    }

    fn restore_records<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut count = [0; 4];
        source.read(&mut count)?;
        let count = usize::try_from(u32::from_le_bytes(count)).map_err(|_| BadSnapshot)?;
        if count > self.capacity_keys() {
            return Err(BadSnapshot);
        }
        (0..count).try_for_each(|_| self.restore_record(source))
    }

    /// Reads one record straight into the arena. Its key must sort after all earlier ones.
    fn restore_record<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut head = [0; 3];
        source.read(&mut head)?;
        let [key, low, high] = head;
        let value = u16::from_le_bytes([low, high]);
        let lengths = Lengths::checked(key.into(), value.into()).map_err(|_| BadSnapshot)?;
        let link = self.add(lengths).map_err(|_| BadSnapshot)?;
        let slots = self.slots.as_ref();
        let slot = slots.get(link.index()).ok_or(BadSnapshot)?;
        source.read(slot.body_mut(self.bytes.as_mut()))?;
        let arena = self.bytes.as_ref();
        let last = link.index().checked_sub(1).and_then(|last| slots.get(last));
        if last.is_some_and(|last| last.key(arena) >= slot.key(arena)) {
            return Err(BadSnapshot);
        }
        self.tree.push(self.slots.as_mut(), link);
        Ok(())
    }

    /// Allocates space for a new value of an existing key. Returns whether the old record, which
    /// already holds the key, is reused because the length is unchanged.
    fn renew(&mut self, link: Link, lengths: Lengths) -> Result<bool, SetError> {
        let old = self.slots.as_ref().get(link.index()).map(Slot::lengths);
        if old == Some(lengths) {
            return Ok(true);
        }
        let others = self.live.saturating_sub(old.map_or(0, Lengths::record_bytes));
        if others.saturating_add(lengths.record_bytes()) > self.capacity_bytes() {
            return Err(SetError::OutOfSpace);
        }
        self.retire(link);
        self.reserve(link, lengths).map(|()| false)
    }

    /// Allocates a slot and a record for a new key.
    fn add(&mut self, lengths: Lengths) -> Result<Link, SetError> {
        if self.keys >= self.capacity_keys() {
            return Err(SetError::TooManyKeys);
        }
        // With an empty free list, exactly the first `keys` slots are in use.
        let (link, next) = match self.slots.as_ref().get(self.free.index()) {
            Some(slot) => (self.free, slot.branches.before),
            None => {
                (Link(u32::try_from(self.keys).map_err(|_| SetError::TooManyKeys)?), Link::NONE)
            }
        };
        self.reserve(link, lengths)?;
        self.free = next;
        self.keys = self.keys.saturating_add(1);
        Ok(link)
    }

    /// Marks a record's bytes for the next sweep.
    fn retire(&mut self, link: Link) {
        let Some(slot) = self.slots.as_ref().get(link.index()) else { return };
        slot.retire(self.bytes.as_mut());
        self.live = self.live.saturating_sub(slot.lengths().record_bytes());
    }

    /// Allocates arena bytes for a slot's record. Changes nothing if that would exceed the
    /// capacity.
    fn reserve(&mut self, link: Link, lengths: Lengths) -> Result<(), SetError> {
        let live = self.live.saturating_add(lengths.record_bytes());
        if live > self.capacity_bytes() {
            return Err(SetError::OutOfSpace);
        }
        let room = self.room();
        let arena = self.bytes.as_mut().get_mut(..room).unwrap_or_default();
        let reserved = self.extent.reserve(arena, self.slots.as_mut(), link, lengths);
        reserved.ok_or(SetError::OutOfSpace)?;
        self.live = live;
        Ok(())
    }

    /// Finds a key's slot, or else the side of the last slot on the path where it belongs.
    fn search(&self, key: &[u8], path: &mut Path) -> Result<Link, Side> {
        let arena = self.bytes.as_ref();
        let order = |slot: &Slot| compare(slot.key(arena), key);
        self.tree.search(self.slots.as_ref(), path, order)
    }

    /// The usable length of the arena, capped so that the top bit of a record's header stays free.
    fn room(&self) -> usize {
        self.bytes.as_ref().len().min(MAX_ARENA_BYTES)
    }
}

impl Slot {
    const fn lengths(&self) -> Lengths {
        Lengths { value: self.value, key: self.key }
    }
}

impl Lengths {
    fn checked(key: usize, value: usize) -> Result<Self, SetError> {
        let within = |length: usize, limit| (length <= limit).then_some(length);
        let key = within(key, MAX_KEY_BYTES).and_then(|key| key.try_into().ok());
        let value = within(value, MAX_VALUE_BYTES).and_then(|value| value.try_into().ok());
        let key = key.ok_or(SetError::KeyTooLong)?;
        Ok(Self { key, value: value.ok_or(SetError::ValueTooLong)? })
    }
}

/// Compares like slices, but usually without calling `memcmp`, since keys tend to differ early.
#[inline]
fn compare(mut one: &[u8], mut other: &[u8]) -> Ordering {
    while let Some(((first, one_rest), (second, other_rest))) =
        one.split_first_chunk().zip(other.split_first_chunk())
    {
        if first != second {
            return u64::from_be_bytes(*first).cmp(&u64::from_be_bytes(*second));
        }
        (one, other) = (one_rest, other_rest);
    }
    one.iter().cmp(other)
}

/// Unlike `copy_from_slice`, this cannot panic, even unoptimised.
#[cfg_attr(target_pointer_width = "64", inline)]
fn copy(into: &mut [u8], from: &[u8]) {
    into.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

const MAX_ARENA_BYTES: usize = 0x7FFF_FFFF;

#[cfg(test)]
mod tests;
