//! The storage of a complete member in these tests.

use coracle::{
    Contents, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot, SnapshotName, Staging,
    Storage, VolatileSnapshots, Write,
};

/// A storage that keeps nothing, and can be slow or broken.
#[derive(Debug)]
pub struct Medium {
    /// How it writes.
    pub mode: Mode,
    /// Whether there is room for snapshots.
    pub has_room: bool,
    /// Whether it claims to be durable.
    pub is_durable: bool,
    receipt: Option<Receipt>,
    /// The outcome of the pending snapshot.
    outcome: Option<SaveOutcome>,
    snapshots: VolatileSnapshots<[u8; SNAPSHOT_BYTES]>,
}

impl Medium {
    /// A storage that writes at once.
    #[must_use]
    pub const fn new() -> Self {
        let snapshots = VolatileSnapshots::new([0; SNAPSHOT_BYTES], [0; SNAPSHOT_BYTES]);
        let (mode, receipt, outcome) = (Mode::AtOnce, None, None);
        Self { mode, receipt, outcome, snapshots, has_room: true, is_durable: false }
    }
}

impl Medium {
    /// Likewise, with the given claim of durability.
    #[must_use]
    pub const fn that_keeps(is_durable: bool) -> Self {
        let mut medium = Self::new();
        medium.is_durable = is_durable;
        medium
    }

    /// Completes the pending write.
    pub const fn take_receipt(&mut self) -> Option<Receipt> {
        self.receipt.take()
    }

    /// Whether it is saving a snapshot.
    #[must_use]
    pub const fn is_saving(&self) -> bool {
        self.outcome.is_some()
    }

    /// Takes the outcome of the pending snapshot.
    pub const fn take_outcome(&mut self) -> Option<SaveOutcome> {
        self.outcome.take()
    }
}

impl Default for Medium {
    fn default() -> Self {
        Self::new()
    }
}

/// Room for one snapshot.
const SNAPSHOT_BYTES: usize = 400;

/// How a storage writes.
#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// Before `persist` returns.
    AtOnce,
    /// When [`Cluster::finish`](super::cluster::Cluster::finish) says so.
    Later,
    /// Not at all: it is broken.
    Fails,
}

/// The storage is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken;

impl Storage for Medium {
    type Error = Broken;

    fn is_durable(&self) -> bool {
        self.is_durable
    }

    fn persist(&mut self, _: &Write<'_>, receipt: Receipt) -> Result<Persisted, Broken> {
        match self.mode {
            Mode::AtOnce => Ok(Persisted::Done),
            Mode::Later => {
                self.receipt = Some(receipt);
                Ok(Persisted::Submitted)
            }
            Mode::Fails => Err(Broken),
        }
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Broken> {
        let saving = if self.has_room {
            self.snapshots.save_snapshot(snapshot, contents).map_err(|_| Broken)?
        } else {
            Saving::Done(SaveOutcome::NoRoom)
        };
        match (self.mode, saving) {
            (Mode::Later, Saving::Done(outcome)) => {
                assert!(self.outcome.is_none(), "one snapshot is taken at a time");
                self.outcome = Some(outcome);
                Ok(Saving::Submitted)
            }
            (Mode::Later | Mode::AtOnce | Mode::Fails, saving) => Ok(saving),
        }
    }

    fn read_snapshot(&mut self, place: Place, offset: u64, into: &mut [u8]) -> Result<(), Broken> {
        self.snapshots.read_snapshot(place, offset, into).map_err(|_| Broken)
    }

    fn stage(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Result<Staging, Broken> {
        if self.has_room {
            self.snapshots.stage(name, offset, bytes).map_err(|_| Broken)
        } else {
            Ok(Staging::NoRoom)
        }
    }

    fn install(&mut self, snapshot: &Snapshot<'_>, receipt: Receipt) -> Result<Persisted, Broken> {
        self.snapshots.install(snapshot, receipt).map_err(|_| Broken)
    }
}
