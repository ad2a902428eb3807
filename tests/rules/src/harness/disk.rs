//! A node's durable state.

use coracle::{EntryId, HardState, Index, Members, Saved, Write};

use super::run::entries;

/// How a node's writes complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persisting {
    /// At once: the guard ends in `done`.
    AtOnce,
    /// Later: the guard ends in `submit`, and the test completes the write.
    Submitted,
    /// Not at all: the guard is dropped.
    Never,
}

/// The metadata of the stored snapshot.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The last entry applied in it.
    pub last: EntryId,
    /// The entry that names the members.
    pub configuration: Index,
    /// The members, encoded.
    pub members: heapless::Vec<u8, 128>,
}

/// The storage: the hard state, and the encoded entries after the snapshot or from index 1.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The hard state as it was last written.
    pub hard: HardState,
    /// The entries.
    pub log: heapless::Vec<u8, 448>,
    /// The stored snapshot, if any.
    pub snapshot: Option<Stored>,
    /// The number of writes.
    pub writes: u32,
    /// Whether entries are discarded, for rules that write more than fit here.
    pub is_forgetful: bool,
}

impl Disk {
    /// Performs a write.
    pub fn write(&mut self, write: &Write<'_>) {
        let [one, two] = write.runs;
        self.put(write.hard, write.first, one, two);
    }

    /// Performs a write of these parts.
    pub fn put(&mut self, hard: Option<HardState>, first: Index, one: &[u8], two: &[u8]) {
        self.writes += 1;
        if let Some(hard) = hard {
            self.hard = hard;
        }
        if self.is_forgetful || one.is_empty() {
            return;
        }
        self.truncate(first);
        self.log.extend_from_slice(one).expect("the medium is large enough");
        self.log.extend_from_slice(two).expect("the medium is large enough");
    }

    /// Stores a snapshot, which replaces the previous one and either the entries that it covers or
    /// all.
    pub fn keep(&mut self, snapshot: Stored, replaces_all: bool) {
        if !self.is_forgetful {
            let covered = snapshot.last.index.since(self.base().index);
            let covered = usize::try_from(covered).expect("few entries");
            let bytes = entries(&self.log).take(covered).map(|(.., entry)| entry.len()).sum();
            let kept = heapless::Vec::from_slice(&self.log[bytes..]).expect("a part of it");
            self.log = if replaces_all { heapless::Vec::new() } else { kept };
        }
        self.snapshot = Some(snapshot);
    }

    /// The state to recover a node from.
    #[must_use]
    pub fn saved(&self) -> Saved<'_> {
        let base = self.base();
        let named = self.snapshot.as_ref();
        Saved {
            hard: self.hard,
            applied: base.index,
            base,
            configuration: named.map_or(Index::ZERO, |snapshot| snapshot.configuration),
            members: named.and_then(|snapshot| Members::parse(&snapshot.members)),
        }
    }

    fn base(&self) -> EntryId {
        self.snapshot.as_ref().map_or(EntryId::default(), |snapshot| snapshot.last)
    }

    /// The last index.
    #[must_use]
    pub fn last(&self) -> Index {
        let count = u64::try_from(entries(&self.log).count()).expect("few entries");
        self.base().index.plus(count)
    }

    fn truncate(&mut self, first: Index) {
        let base = self.base().index;
        assert!(first > base && first <= self.last().next(), "a write leaves no gap");
        let kept = first.previous().since(self.base().index);
        let kept = usize::try_from(kept).expect("few entries");
        let bytes = entries(&self.log).take(kept).map(|(.., entry)| entry.len()).sum();
        self.log.truncate(bytes);
    }
}
