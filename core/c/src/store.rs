//! The storage of a node: nothing, memory for snapshots, or flash.

use coracle::{
    Contents, HardState, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot, SnapshotName,
    Staging, Storage, Upcoming, VolatileSnapshots, Write,
};
use coracle_flash::{Flash, FlashError, Wear};

use crate::errors::{DriverFailed, ExtendedError};
use crate::field::Field;
use crate::flash::Driver;

/// A node's storage.
pub(crate) struct Store {
    medium: Medium,
    fit: Fit,
    /// Whether it has space for snapshots at all. Without, a refused one is normal.
    has_areas: bool,
    has_reported_wear: bool,
}

enum Medium {
    /// Two snapshot areas, possibly empty. Nothing survives a restart.
    Memory(VolatileSnapshots<&'static mut [u8]>),
    /// A trait object, so that programs without flash do not link its code.
    Flash(Field<dyn Durable>),
}

/// Whether the last snapshot, this node's or the leader's, fitted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    Fits,
    Unreported,
    Reported,
}

trait Durable: Storage<Error = Failure> {
    fn wear(&self) -> Wear;
}

impl Durable for Flash<Driver> {
    fn wear(&self) -> Wear {
        self.wear()
    }
}

impl Store {
    /// Keeps two snapshots in this memory.
    pub(crate) fn in_memory(areas: &'static mut [u8]) -> Self {
        let half = areas.len() / 2;
        let (kept, staged) = areas.split_at_mut_checked(half).unwrap_or_default();
        let medium = Medium::Memory(VolatileSnapshots::new(kept, staged));
        Self { medium, fit: Fit::Fits, has_areas: half > 0, has_reported_wear: false }
    }

    pub(crate) fn in_flash(flash: Field<Flash<Driver>>) -> Self {
        // SAFETY: it is the same field.
        let flash = unsafe { Field::<dyn Durable>::new(flash.into_raw()) };
        Self {
            medium: Medium::Flash(flash),
            fit: Fit::Fits,
            has_areas: true,
            has_reported_wear: false,
        }
    }

    pub(crate) fn wear(&self) -> Option<Wear> {
        let Medium::Flash(flash) = &self.medium else { return None };
        Some(flash.wear())
    }

    /// Whether a full log stays full, because only a snapshot can make room and none fits.
    pub(crate) fn is_outgrown(&self) -> bool {
        self.fit != Fit::Fits && self.is_durable()
    }

    /// Warns once after snapshots have ceased to fit, and once after worn flash was skipped.
    pub(crate) fn take_warning(&mut self) -> Option<ExtendedError> {
        if self.fit == Fit::Unreported {
            self.fit = Fit::Reported;
            return Some(ExtendedError::SnapshotRoom);
        }
        let is_due = !self.has_reported_wear && self.failures() > 0;
        self.has_reported_wear |= is_due;
        is_due.then_some(ExtendedError::FlashWorn)
    }

    fn failures(&self) -> u32 {
        self.wear().map_or(0, |wear| wear.failures())
    }

    fn on_no_room(&mut self) {
        if self.fit == Fit::Fits {
            self.fit = Fit::Unreported;
        }
    }
}

pub(crate) type Failure = FlashError<DriverFailed>;

/// Forwards a call to either storage. Memory never fails.
macro_rules! either {
    ($store:expr, $medium:ident => $call:expr) => {
        match &mut $store.medium {
            Medium::Memory($medium) => $call.map_err(|never| match never {}),
            Medium::Flash($medium) => $call,
        }
    };
}

impl Storage for Store {
    type Error = Failure;

    fn is_durable(&self) -> bool {
        matches!(self.medium, Medium::Flash(_))
    }

    fn room(&self) -> usize {
        match &self.medium {
            Medium::Memory(_) => usize::MAX,
            Medium::Flash(flash) => flash.room(),
        }
    }

    #[inline(never)]
    fn is_ready_for(&mut self, upcoming: Upcoming<'_>, turn: u64) -> bool {
        let Medium::Flash(flash) = &mut self.medium else { return true };
        flash.is_ready_for(upcoming, turn)
    }

    fn prepare(&mut self, turn: u64) -> Result<(), Failure> {
        either!(self, medium => medium.prepare(turn))
    }

    #[inline(never)]
    fn is_preparing(&self) -> bool {
        matches!(&self.medium, Medium::Flash(flash) if flash.is_preparing())
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, Failure> {
        either!(self, medium => medium.persist(write, receipt))
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Failure> {
        let saving = either!(self, medium => medium.save_snapshot(snapshot, contents))?;
        match saving {
            Saving::Done(SaveOutcome::Kept(_)) => self.fit = Fit::Fits,
            Saving::Done(SaveOutcome::NoRoom) if self.has_areas => self.on_no_room(),
            Saving::Done(SaveOutcome::NoRoom) | Saving::Submitted => {}
        }
        Ok(saving)
    }

    fn read_snapshot(&mut self, place: Place, offset: u64, into: &mut [u8]) -> Result<(), Failure> {
        either!(self, medium => medium.read_snapshot(place, offset, into))
    }

    fn stage(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Result<Staging, Failure> {
        let failures = self.failures();
        let staging = either!(self, medium => medium.stage(name, offset, bytes))?;
        // A worn area refuses a snapshot too, but the next attempt goes to another.
        if staging == Staging::NoRoom && self.failures() == failures {
            self.on_no_room();
        }
        Ok(staging)
    }

    fn install(&mut self, snapshot: &Snapshot<'_>, receipt: Receipt) -> Result<Persisted, Failure> {
        self.fit = Fit::Fits;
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
