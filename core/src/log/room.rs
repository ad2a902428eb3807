//! How much room a log has for one more entry.
//!
//! The answer depends only on the entries, not on their places in the ring. So a log of the same
//! capacity with the same entries, or only the first or the last of them, has room for whatever
//! this one had room for. The bytes that may be wasted at the ring's end are therefore always
//! reserved.

use super::{ENTRY_BYTES_MAX, EntryKind, Log, Memory, low};
use crate::types::Index;

/// How much of a log's memory is used at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogCapacity {
    pub(crate) bytes: usize,
    pub(crate) slots: usize,
}

impl LogCapacity {
    pub(super) const NONE: Self = Self { bytes: 0, slots: 0 };

    /// How many encoded bytes one entry may take: as much as the largest one is held back for the
    /// ring's end, and the rest has room for two.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn largest_entry(self) -> usize {
        (self.bytes / 4).min(ENTRY_BYTES_MAX)
    }

    const fn half(self) -> Self {
        Self { bytes: self.bytes / 2, slots: self.slots / 2 }
    }

    /// The smaller of both, each for itself.
    pub(crate) fn min(self, other: Self) -> Self {
        Self { bytes: self.bytes.min(other.bytes), slots: self.slots.min(other.slots) }
    }
}

/// How large the largest entry is that is kept, and the last one that is as large.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Largest {
    length: usize,
    index: Index,
}

impl Largest {
    #[inline]
    fn add(&mut self, length: usize, index: Index) {
        if length >= self.length {
            *self = Self { length, index };
        }
    }
}

/// What is left for entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    bytes: usize,
    slots: usize,
    reserve: LogCapacity,
    /// How many more bytes of commands the medium has room for.
    headroom: usize,
    largest: Largest,
}

impl Room {
    /// How many bytes the next entry may have, if it is of this kind.
    #[inline]
    pub(super) fn of_next(&self, kind: EntryKind) -> usize {
        let (kept, most) = match kind {
            EntryKind::Command => (self.reserve, self.headroom),
            EntryKind::Configuration => (self.reserve.half(), usize::MAX),
            EntryKind::Noop => (LogCapacity::NONE, usize::MAX),
        };
        if self.slots <= kept.slots {
            return 0;
        }
        let free = self.bytes.saturating_sub(kept.bytes);
        // The ring's end wastes less than the largest entry, which may be this one.
        most.min(free / 2).min(free.saturating_sub(self.largest.length))
    }

    /// Whether a command would find a slot.
    #[inline]
    pub(super) const fn has_slot_for_command(&self) -> bool {
        self.slots > self.reserve.slots
    }

    /// An entry was appended.
    #[inline]
    pub(super) fn take(&mut self, length: usize, index: Index) {
        self.bytes = self.bytes.saturating_sub(length);
        self.slots = self.slots.saturating_sub(1);
        self.headroom = self.headroom.saturating_sub(length);
        self.largest.add(length, index);
    }
}

impl<M: Memory> Log<M> {
    /// All of the memory.
    pub(crate) fn memory_capacity(&self) -> LogCapacity {
        LogCapacity { bytes: self.memory.bytes().len(), slots: self.memory.slots().len() }
    }

    /// From now on no more than this is used, and of it commands leave a quarter of the slots and an
    /// eighth of the bytes to the entries with which new leaders begin: a log full of uncommitted
    /// commands could never be committed without one of those (section 5.4.2).
    pub(crate) fn limit(&mut self, capacity: LogCapacity) {
        self.capacity = capacity.min(self.memory_capacity());
        let LogCapacity { bytes, slots } = self.capacity;
        self.reserve = LogCapacity { bytes: bytes / 8, slots: slots / 4 };
    }

    /// How much is used at most.
    pub(crate) const fn capacity(&self) -> LogCapacity {
        self.capacity
    }

    /// How many bytes are used at most.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) const fn capacity_bytes(&self) -> usize {
        self.capacity.bytes
    }

    /// How many entries are kept at most.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) const fn slot_count(&self) -> usize {
        self.capacity.slots
    }

    /// How many bytes are left beside what the ring's end may waste.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn free_bytes(&self) -> usize {
        let taken = self.ring.used().saturating_add(self.largest.length);
        self.capacity.bytes.saturating_sub(taken)
    }

    #[cfg_attr(target_pointer_width = "64", inline)]
    fn free_slots(&self) -> usize {
        self.capacity.slots.saturating_sub(low(self.last.index.since(self.base.index)))
    }

    /// How many more entries there are slots and indices for.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn free_entries(&self) -> usize {
        self.free_slots().min(low(self.free_indices()))
    }

    /// Whether more than half of the reserve is left, so that a leader may begin its term though
    /// nobody has answered it yet. The rest is for leaders that a quorum follows, whose entry commits.
    pub(crate) fn has_room_for_terms(&self) -> bool {
        self.free_slots() > self.reserve.slots / 2 && self.free_bytes() > self.reserve.bytes / 2
    }

    /// Whether what is kept, if it were commands, would find room in an empty log of this capacity.
    pub(crate) fn leaves_reserve(&self) -> bool {
        self.free_slots() >= self.reserve.slots && self.free_bytes() >= self.reserve.bytes
    }

    /// What is left for entries.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn room(&self) -> Room {
        Room {
            bytes: self.capacity.bytes.saturating_sub(self.ring.used()),
            slots: self.free_entries(),
            reserve: self.reserve,
            headroom: self.headroom,
            largest: self.largest,
        }
    }

    /// Entries were appended until only this is left.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn take_room(&mut self, left: Room) {
        self.headroom = left.headroom;
        self.largest = left.largest;
    }

    /// Entries are gone. Only when the largest one was among them it looks at all that are left.
    pub(super) fn find_largest(&mut self) {
        if self.largest.index > self.base.index && self.largest.index <= self.last.index {
            return;
        }
        let mut largest = Largest::default();
        let mut index = self.base.index;
        while index < self.last.index {
            let before = index;
            index = index.next();
            largest.add(self.bytes_between(before, index), index);
        }
        self.largest = largest;
    }
}
