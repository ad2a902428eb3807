//! The arena of records. Each is its slot number in four bytes, the key and the value.

use super::{
    Lengths, Slot, copy,
    tree::{Link, word},
};

/// The parts of an arena that are in use.
///
/// Records are appended. A sweep reclaims replaced and deleted ones by moving later records down.
/// It advances a little with each write, so that no command waits for a whole pass.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// The start of the unused part.
    tail: usize,
    /// The sweep's next record and its destination; zero if no sweep is running.
    from: usize,
    to: usize,
}

impl Extent {
    pub(super) const EMPTY: Self = Self { tail: 0, from: 0, to: 0 };

    /// Allocates a record for this slot, and advances the sweep. This cannot run out of space,
    /// since the capacity leaves an eighth of the arena free.
    pub(super) fn reserve(
        &mut self,
        arena: &mut [u8],
        slots: &mut [Slot],
        link: Link,
        lengths: Lengths,
    ) -> Option<()> {
        let bytes = lengths.record_bytes();
        if self.from > 0 || self.tail > arena.len().saturating_sub(arena.len() / BEGIN) {
            self.sweep(arena, slots, bytes.saturating_mul(PACE));
        }
        // A small arena may need the rest of this sweep and another whole one.
        for _ in 0..2 {
            if self.tail.saturating_add(bytes) > arena.len() {
                self.sweep(arena, slots, usize::MAX);
            }
        }
        let end = self.tail.checked_add(bytes).filter(|end| *end <= arena.len())?;
        let slot = slots.get_mut(link.index())?;
        slot.start = u32::try_from(self.tail.checked_add(WORD_BYTES)?).ok()?;
        (slot.value, slot.key) = (lengths.value, lengths.key);
        write_word(arena, self.tail, link.0);
        self.tail = end;
        Some(())
    }

    /// Sweeps about this many bytes, starting a sweep if none is running.
    fn sweep(&mut self, arena: &mut [u8], slots: &mut [Slot], bytes: usize) {
        let end = self.from.saturating_add(bytes).min(self.tail);
        // Adjacent records move together.
        let mut first = self.from;
        while self.from < end {
            let word = read_word(arena, self.from);
            let owner = usize::try_from(word).ok().and_then(|owner| slots.get_mut(owner));
            let Some(slot) = owner else {
                self.move_down(arena, first);
                let dead = usize::try_from(word & !DEAD).unwrap_or(usize::MAX);
                self.from = self.from.saturating_add(dead.max(WORD_BYTES));
                first = self.from;
                continue;
            };
            let start = self.to.saturating_add(self.from.saturating_sub(first));
            slot.start = start.saturating_add(WORD_BYTES).try_into().unwrap_or(u32::MAX);
            self.from = self.from.saturating_add(slot.lengths().record_bytes());
        }
        self.move_down(arena, first);
        if self.from >= self.tail {
            *self = Self { tail: self.to, ..Self::EMPTY };
        }
    }

    /// Moves the records between `first` and the sweep's position down.
    fn move_down(&mut self, arena: &mut [u8], mut first: usize) {
        let gap = first.saturating_sub(self.to);
        if gap == 0 {
            self.to = self.from;
            return;
        }
        while first < self.from {
            // Non-overlapping pieces allow block copies.
            let bytes = gap.min(self.from.saturating_sub(first));
            let (before, behind) = arena.split_at_mut_checked(first).unwrap_or_default();
            let place = before.get_mut(self.to..).unwrap_or_default();
            copy(place, behind.get(..bytes).unwrap_or_default());
            first = first.saturating_add(bytes);
            self.to = self.to.saturating_add(bytes);
        }
    }
}

impl Slot {
    #[inline]
    pub(super) fn key<'a>(&self, arena: &'a [u8]) -> &'a [u8] {
        self.part(arena, usize::from(self.key))
    }

    /// The key and the value.
    pub(super) fn record<'a>(&self, arena: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        let body = self.part(arena, self.lengths().body_bytes());
        body.split_at_checked(usize::from(self.key)).unwrap_or_default()
    }

    /// The key followed by the value.
    pub(super) fn body_mut<'a>(&self, arena: &'a mut [u8]) -> &'a mut [u8] {
        let body = arena.get_mut(word(self.start)..).unwrap_or_default();
        body.get_mut(..self.lengths().body_bytes()).unwrap_or_default()
    }

    /// Marks the record for the next sweep.
    pub(super) fn retire(&self, arena: &mut [u8]) {
        let bytes = u32::try_from(self.lengths().record_bytes()).unwrap_or(0);
        write_word(arena, word(self.start).saturating_sub(WORD_BYTES), DEAD | bytes);
    }

    #[inline]
    fn part<'a>(&self, arena: &'a [u8], bytes: usize) -> &'a [u8] {
        arena.get(word(self.start)..).and_then(|behind| behind.get(..bytes)).unwrap_or_default()
    }
}

impl Lengths {
    /// The size of a record, including its header.
    pub(super) fn record_bytes(self) -> usize {
        self.body_bytes().saturating_add(WORD_BYTES)
    }

    fn body_bytes(self) -> usize {
        usize::from(self.key).saturating_add(usize::from(self.value))
    }
}

fn read_word(arena: &[u8], at: usize) -> u32 {
    let word = arena.get(at..).and_then(<[u8]>::first_chunk);
    word.map_or(DEAD, |word| u32::from_le_bytes(*word))
}

fn write_word(arena: &mut [u8], at: usize, word: u32) {
    if let Some(place) = arena.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
        *place = word.to_le_bytes();
    }
}

/// Marks a dead record, whose length is in the lower bits. No slot number has this bit.
const DEAD: u32 = 1 << 31;

const WORD_BYTES: usize = 4;

/// A sweep starts when less than 1/16 of the arena is unused.
const BEGIN: usize = 16;

/// Bytes swept per byte written: enough to finish before the arena fills. A sweep leaves at most
/// the capacity (7/8) plus what was written meanwhile (1/19), which is below the 15/16 that starts
/// the next one.
const PACE: usize = 20;
