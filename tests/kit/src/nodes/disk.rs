//! Storage in memory that survives a node's restart.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use coracle::{
    Contents, HardState, Index, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot,
    SnapshotName, Staging, Storage, Write,
};

/// The state that survives a restart.
#[derive(Clone, Default)]
pub struct Disk(pub(super) Arc<Mutex<Stored>>);

#[derive(Default)]
pub(super) struct Stored {
    pub hard: Option<HardState>,
    /// Runs of entries, each with its first index.
    pub runs: Vec<(Index, Vec<u8>)>,
}

/// An optional disk.
pub struct Medium(pub(super) Option<Disk>);

impl Storage for Medium {
    type Error = Infallible;

    fn is_durable(&self) -> bool {
        self.0.is_some()
    }

    fn persist(&mut self, write: &Write<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        let Some(disk) = &self.0 else { return Ok(Persisted::Done) };
        let mut stored = disk.0.lock().unwrap();
        stored.hard = write.hard.or(stored.hard);
        if write.has_entries() {
            stored.runs.retain(|(first, _)| *first < write.first);
            stored.runs.push((write.first, write.runs.concat()));
        }
        Ok(Persisted::Done)
    }

    fn save_snapshot(&mut self, _: &Snapshot<'_>, _: Contents<'_>) -> Result<Saving, Infallible> {
        Ok(Saving::Done(SaveOutcome::NoRoom))
    }

    fn read_snapshot(&mut self, _: Place, _: u64, _: &mut [u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn stage(&mut self, _: SnapshotName, _: u64, _: &[u8]) -> Result<Staging, Infallible> {
        Ok(Staging::NoRoom)
    }

    fn install(&mut self, _: &Snapshot<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        Ok(Persisted::Done)
    }
}
