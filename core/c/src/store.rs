//! The storage of a node: nothing, memory for snapshots, or flash.

use coracle::{
    Contents, HardState, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot, SnapshotName,
    Staging, Storage, VolatileSnapshots, Write,
};
use coracle_flash::FlashError;

use crate::errors::DriverFailed;

/// A node's storage.
pub(crate) enum Store {
    /// Two snapshot areas, possibly empty. Nothing survives a restart.
    Memory(VolatileSnapshots<&'static mut [u8]>),
    /// A trait object, so that programs without flash do not link its code.
    Flash(&'static mut dyn Storage<Error = Failure>),
}

pub(crate) type Failure = FlashError<DriverFailed>;

/// Forwards a call to either storage. Memory never fails.
macro_rules! either {
    ($store:expr, $medium:ident => $call:expr) => {
        match $store {
            Store::Memory($medium) => $call.map_err(|never| match never {}),
            Store::Flash($medium) => $call,
        }
    };
}

impl Storage for Store {
    type Error = Failure;

    fn is_durable(&self) -> bool {
        matches!(self, Self::Flash(_))
    }

    fn room(&self) -> usize {
        match self {
            Self::Memory(_) => usize::MAX,
            Self::Flash(flash) => flash.room(),
        }
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, Failure> {
        either!(self, medium => medium.persist(write, receipt))
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Failure> {
        either!(self, medium => medium.save_snapshot(snapshot, contents))
    }

    fn read_snapshot(&mut self, place: Place, offset: u64, into: &mut [u8]) -> Result<(), Failure> {
        either!(self, medium => medium.read_snapshot(place, offset, into))
    }

    fn stage(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Result<Staging, Failure> {
        either!(self, medium => medium.stage(name, offset, bytes))
    }

    fn install(&mut self, snapshot: &Snapshot<'_>, receipt: Receipt) -> Result<Persisted, Failure> {
        either!(self, medium => medium.install(snapshot, receipt))
    }

    fn abandon(&mut self) -> Result<(), Failure> {
        either!(self, medium => medium.abandon())
    }

    fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<SaveOutcome, Failure> {
        either!(self, medium => medium.found(hard, snapshot, contents))
    }
}
