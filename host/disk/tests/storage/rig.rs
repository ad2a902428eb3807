//! A disk on watched files, driven as a node would drive it.

use coracle::{
    Array, Checksum, EntryId, HardState, Incarnation, Index, Output, Raft, Receipt, SaveOutcome,
    Staging, Storage, Term, Ticks, Timing, Write,
};
use coracle_disk::internal::{DiskInternals, Stepper};
use coracle_disk::{Disk, DiskError, News, Options};
use rand_core::SeedableRng;

use crate::script::{Chance, IDENTITY, SnapshotState, with_snapshot};
use crate::slow::{is_soon, name_of};
use crate::watched::Watched;

/// A disk that starts with a hard state and one durable entry.
pub struct Rig {
    pub files: Watched,
    pub disk: Disk<Watched>,
    stepper: Option<Stepper>,
    receipt: Receipt,
    last: EntryId,
}

impl Rig {
    pub fn stepped(options: Options) -> (Self, Stepper) {
        let files = Watched::default();
        let (disk, stepper, _) = Disk::open_stepped(files.clone(), IDENTITY, options).unwrap();
        (Self::new(files, disk, Some(stepper.clone())), stepper)
    }

    pub fn threaded(options: Options) -> Self {
        let files = Watched::default();
        let (disk, _) = Disk::open(files.clone(), IDENTITY, options, || ()).unwrap();
        Self::new(files, disk, None)
    }

    fn new(files: Watched, disk: Disk<Watched>, stepper: Option<Stepper>) -> Self {
        let last = EntryId { term: Term(1), index: Index(1) };
        let mut rig = Self { files, disk, stepper, receipt: receipt(), last };
        let runs: [&[u8]; 2] = [&[2, 0, 1, 0], &[]];
        let write = Write { hard: Some(hard(1)), first: last.index, runs, last };
        rig.disk.persist(&write, rig.receipt).unwrap();
        rig.finish(|news| news.durable.is_some()).unwrap();
        rig
    }

    pub fn stepper(&self) -> Stepper {
        self.stepper.clone().unwrap()
    }

    /// Lets the disk work until it reports this, or fails.
    pub fn finish(&mut self, is_it: impl Fn(&News) -> bool) -> Result<(), DiskError> {
        if let Some(stepper) = &self.stepper {
            stepper.flush();
            return self.disk.take_news().map(|news| assert!(is_it(&news), "{news:?}"));
        }
        let mut news = Ok(News::default());
        assert!(is_soon(|| {
            news = self.disk.take_news();
            news.as_ref().map_or(true, &is_it)
        }));
        news.map(drop)
    }

    /// Submits one write of `count` entries, each of `bytes` bytes.
    pub fn submit(&mut self, count: u16, bytes: u16) {
        let data = vec![7; usize::from(bytes - 4)];
        let run = [&(bytes - 2).to_le_bytes()[..], &[1, 2], &data].concat().repeat(count.into());
        let first = self.last.index.next();
        self.last.index = self.last.index.plus(count.into());
        let write = Write { hard: None, first, runs: [&run, &[]], last: self.last };
        self.disk.persist(&write, self.receipt).unwrap();
    }

    /// Like `submit`, but waits until the entries are durable.
    pub fn append(&mut self, count: u16, bytes: u16) {
        self.submit(count, bytes);
        self.finish(|news| news.durable.is_some()).unwrap();
    }

    /// Submits a snapshot that covers the whole log.
    pub fn submit_save(&mut self, length: usize) {
        let snapshot_state = self.snapshot_state(length);
        with_snapshot(&snapshot_state, |snapshot| {
            self.disk
                .save_snapshot(snapshot, &|sink| sink.write(&snapshot_state.contents))
                .unwrap();
        });
    }

    /// Like `submit_save`, but waits until the snapshot is in place.
    pub fn save(&mut self, length: usize) {
        self.submit_save(length);
        self.finish(|news| matches!(news.saved, Some(SaveOutcome::Kept(_)))).unwrap();
    }

    /// Receives a leader's snapshot that is ahead of the log.
    pub fn stage(&mut self, length: usize) -> SnapshotState {
        self.last.index = self.last.index.next();
        let snapshot_state = self.snapshot_state(length);
        let staging = self.disk.stage(name_of(&snapshot_state), 0, &snapshot_state.contents);
        assert_eq!(staging.unwrap(), Staging::Kept);
        snapshot_state
    }

    pub fn submit_install(&mut self, staged: &SnapshotState) {
        with_snapshot(staged, |snapshot| self.disk.install(snapshot, self.receipt)).unwrap();
    }

    /// Receives a leader's snapshot, and waits until it is in place.
    pub fn install(&mut self, length: usize) {
        let staged = self.stage(length);
        self.submit_install(&staged);
        self.finish(|news| news.is_installed).unwrap();
    }

    /// Founds a cluster under a new incarnation.
    pub fn found(&mut self, length: usize) -> Result<SaveOutcome, DiskError> {
        let (snapshot_state, hard) =
            (self.snapshot_state(length), HardState { incarnation: Incarnation(8), ..hard(2) });
        with_snapshot(&snapshot_state, |it| {
            self.disk.found(&hard, it, &|sink| sink.write(&snapshot_state.contents))
        })
    }

    /// A snapshot up to the last entry.
    pub fn snapshot_state(&self, length: usize) -> SnapshotState {
        SnapshotState { applied: self.last, base: self.last, contents: contents(length) }
    }
}

/// Bytes whose period divides no block size, so that a read at a wrong offset shows.
pub fn contents(length: usize) -> Vec<u8> {
    let mut bytes = (1..=251).collect::<Vec<u8>>().repeat(length.div_ceil(251));
    bytes.truncate(length);
    bytes
}

pub fn hard(term: u64) -> HardState {
    HardState { incarnation: Incarnation(9), term: Term(term), ..HardState::default() }
}

/// Only a node can issue a receipt.
pub fn receipt() -> Receipt {
    let timing = Timing::from_heartbeat(Ticks(10));
    let options = coracle::Options::new(IDENTITY.cluster, IDENTITY.id, timing);
    let (memory, random) = (Array::<2048, 64>::zeroed(), Chance::seed_from_u64(1));
    let mut raft = Raft::<_, _, _, 1>::new(&options, &[], memory, random, Checksum).unwrap();
    let Some(Output::Persist(persist)) = raft.poll() else { panic!("a new node persists first") };
    persist.receipt()
}
