//! A machine's disk: files in memory, and the storage's threads as steps in virtual time.

use std::sync::{Arc, Mutex};

use coracle_disk::Recovered;
use coracle_disk::internal::{Ballot, Stepper};
use coracle_server::internal::HostStorage;
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

use coracle_devices::files::Fake;

/// Writes a snapshot into memory.
pub type MemoryTask = Box<dyn FnOnce() + Send>;

/// What a disk has done.
#[derive(Clone, Copy, Default)]
pub struct Work {
    pub syncs: u64,
    pub bytes: u64,
}

impl Work {
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self { syncs: self.syncs - earlier.syncs, bytes: self.bytes - earlier.bytes }
    }

    pub const fn add(&mut self, more: Self) {
        self.syncs += more.syncs;
        self.bytes += more.bytes;
    }
}

#[derive(Default)]
pub struct Disk {
    pub files: Fake,
    /// Present while a member has the directory open.
    pub stepper: Option<Stepper>,
    /// The work of opening the directory, until the machine has charged its time.
    pub opening: Work,
    memory_tasks: Arc<Mutex<Vec<MemoryTask>>>,
    /// The capacity in bytes, if it is limited.
    limit: Option<usize>,
}

impl Disk {
    /// Limits the free space to `free` bytes, or removes the limit.
    pub fn limit(&mut self, free: Option<usize>) {
        self.limit = free.map(|free| self.files.used() + free);
        self.files.limit(self.limit);
    }

    /// Creates a storage without files, whose snapshots wait for [`Self::write_snapshot`].
    pub fn open_memory(&self, snapshot_bytes: usize) -> HostStorage {
        let tasks = Arc::clone(&self.memory_tasks);
        HostStorage::background_with(snapshot_bytes, move |task| {
            tasks.lock().expect("no panic").push(task);
        })
    }

    /// Replaces all files.
    pub fn replace(&mut self, files: Fake) {
        self.files = files;
        self.stepper = None;
        self.files.limit(self.limit.map(|limit| limit.max(self.files.used())));
    }

    /// The files as a power cut would leave them now.
    pub fn after_crash(&self, seed: u64) -> Fake {
        self.files.after_crash(&mut Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// Runs a step, and returns its work.
    pub fn step(&self, step: impl FnOnce(&Stepper)) -> Work {
        let before = self.work();
        self.stepper.as_ref().map(step);
        self.work().since(before)
    }

    /// All that it has done.
    pub fn work(&self) -> Work {
        Work { syncs: self.files.syncs(), bytes: self.files.moved() }
    }

    /// Whether a member that starts from these files knows of a log entry.
    pub fn has_entries(&self) -> bool {
        let last = match Ballot::read(&self.files).expect("a readable ballot") {
            Some(ballot) => ballot.seen,
            None => Recovered::read(&self.files).expect("a readable directory").last,
        };
        last.index.0 > 0
    }

    pub fn has_snapshot(&self) -> bool {
        self.stepper.as_ref().is_some_and(Stepper::has_snapshot)
            || !self.memory_tasks.lock().expect("no panic").is_empty()
    }

    pub fn write_snapshot(&self) {
        self.step(Stepper::write_snapshot);
        self.memory_tasks.lock().expect("no panic").drain(..).for_each(|task| task());
    }

    /// Ends the process. Data that it has not written is lost.
    pub fn close(&mut self) {
        (self.stepper, self.opening) = (None, Work::default());
        self.memory_tasks = Arc::default();
    }
}
