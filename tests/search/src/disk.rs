//! A member's durable state and pending writes.

use std::collections::VecDeque;

use coracle::{EntryId, HardState, Index, Receipt, Write};

use crate::hash::{mix_all, mix_bytes};

/// A disk that loses only unconfirmed writes.
#[derive(Clone, Default)]
pub struct Disk {
    /// The hard state written last.
    pub hard: HardState,
    /// The last entry that a witness has seen; `None` on a server.
    pub seen: Option<EntryId>,
    /// The entries from index 1 on, each encoded.
    entries: Vec<Vec<u8>>,
    /// Writes that a crash would lose, the oldest first.
    late: VecDeque<Late>,
}

#[derive(Clone)]
struct Late {
    receipt: Receipt,
    hard: Option<HardState>,
    first: Index,
    run: Vec<u8>,
    seen: Option<EntryId>,
}

impl Disk {
    /// Stores a write at once.
    pub fn store(&mut self, write: &Write<'_>) {
        self.seen = self.seen.map(|_| write.last);
        self.put(write.hard, write.first, &write.runs.concat());
    }

    /// Queues a write.
    pub fn take(&mut self, write: &Write<'_>, receipt: Receipt) {
        let (hard, first, run) = (write.hard, write.first, write.runs.concat());
        self.late.push_back(Late {
            receipt,
            hard,
            first,
            run,
            seen: self.seen.map(|_| write.last),
        });
    }

    /// Whether any write is pending.
    pub fn is_late(&self) -> bool {
        !self.late.is_empty()
    }

    /// Completes the oldest pending write.
    pub fn catch_up(&mut self) -> Option<Receipt> {
        let late = self.late.pop_front()?;
        self.seen = late.seen;
        self.put(late.hard, late.first, &late.run);
        Some(late.receipt)
    }

    /// Discards the pending writes.
    pub fn crash(&mut self) {
        self.late.clear();
    }

    /// All entries, to be read back.
    pub fn run(&self) -> Vec<u8> {
        self.entries.concat()
    }

    /// The encoded entries.
    pub fn entries(&self) -> &[Vec<u8>] {
        &self.entries
    }

    fn put(&mut self, hard: Option<HardState>, first: Index, mut run: &[u8]) {
        self.hard = hard.unwrap_or(self.hard);
        if run.is_empty() {
            return;
        }
        self.entries.truncate(first.0 as usize - 1);
        while let Some(length) = run.first_chunk::<2>() {
            let (entry, rest) = run.split_at(2 + usize::from(u16::from_le_bytes(*length)));
            self.entries.push(entry.to_vec());
            run = rest;
        }
    }

    /// A fingerprint of the whole disk.
    pub fn print(&self) -> u64 {
        let entries = self.entries.iter().map(|entry| mix_bytes(entry));
        let late = self.late.iter().flat_map(|late| {
            let hard = late.hard.map_or(0, print);
            [hard, late.first.0, mix_bytes(&late.run), print_seen(late.seen)]
        });
        let counts = [self.entries.len() as u64, print(self.hard), print_seen(self.seen)];
        mix_all(counts.into_iter().chain(entries).chain(late))
    }
}

fn print(hard: HardState) -> u64 {
    let HardState { incarnation, epoch, term, vote, commit } = hard;
    let vote = vote.map_or(0, |vote| u64::from(vote.id.0));
    mix_all([incarnation.0, epoch.0, term.0, vote, commit.0])
}

fn print_seen(seen: Option<EntryId>) -> u64 {
    seen.map_or(0, |seen| mix_all([seen.term.0, seen.index.0]))
}
