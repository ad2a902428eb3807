//! The hard state, stored in several slots of one file.
//!
//! A change is written to the first slot and synced, then written to the others and synced again,
//! and only then acknowledged. So every acknowledged change is in all slots, and survives if some
//! of them are torn or damaged.
//!
//! Two slots are adjacent, and one bad block may destroy both. New directories therefore have a
//! third, 64 KiB away. Earlier versions write only the first two, and would leave a stale state in
//! the third. But they delete `state.new` when they open a directory, so the third slot is trusted
//! only while that file exists.

use std::io;

use coracle::HardState;

use crate::error::{Damage, DiskError};
use crate::files::{File, Files};
use crate::format::{SLOT_BYTES, Slot, WITNESS_VERSION};
use crate::names::{STATE, STATE_NEW};

/// The state file, and the last value written to it.
pub(crate) struct Slots<F: Files> {
    files: F,
    file: F::File,
    /// The offsets of the slots in use.
    places: &'static [u64],
    pub(crate) slot: Slot,
}

impl<F: Files> Slots<F> {
    /// Allocates the file, before the log can take all free space.
    pub(crate) fn preallocate(files: &F) -> Result<(), DiskError> {
        let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
        let file = files.create(STATE_NEW).map_err(fail("made"))?;
        let place = padded(&[]);
        NEAR.into_iter().try_for_each(|at| file.write_at(at, &place)).map_err(fail("written"))
    }

    /// Allocates the third slot, if the log has left enough space.
    pub(crate) fn preallocate_far(files: &F) -> Result<(), DiskError> {
        let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
        let file = files.open(STATE_NEW).map_err(fail("made"))?;
        let near = NEAR.len() as u64 * PLACE_BYTES;
        // Fill the gap too, so that the slots are as far apart on the device.
        let zeros = vec![0; usize::try_from(FAR + PLACE_BYTES - near).unwrap_or_default()];
        match file.write_at(near, &zeros).map_err(fail("written")) {
            Err(error) if error.is_full() => file.set_length(near).map_err(fail("shortened")),
            written => written,
        }
    }

    /// Atomically creates the state file from its preallocation.
    pub(crate) fn create(files: &F, slot: Slot) -> Result<Self, DiskError> {
        let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
        let file = files.open(STATE_NEW).map_err(fail("made"))?;
        let places = places_of(&file).map_err(fail("read"))?;
        let slots = Self { files: files.clone(), file, places, slot };
        slots.write_places(places, &slot)?;
        files.rename(STATE_NEW, STATE).map_err(fail("renamed"))?;
        slots.trust_far()?;
        Ok(slots)
    }

    /// Resumes with a recovered file, and durably makes all slots equal.
    pub(crate) fn reopen(files: &F, slot: Slot, is_far_trusted: bool) -> Result<Self, DiskError> {
        let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
        let file = files.open(STATE).map_err(fail("opened"))?;
        let places = places_of(&file).map_err(fail("read"))?;
        let mut slots = Self { files: files.clone(), file, places, slot };
        let whole = |place: &u64| read_place(&slots.file, *place).ok().and_then(Result::ok);
        let counted = if is_far_trusted { places } else { &NEAR };
        let (first, others) = counted.split_at(1);
        // The slots written last may be torn, or intact only in the page cache. If those are the
        // later slots, make them durable before touching the first.
        if let Some(first) = first.iter().find_map(whole)
            && others.iter().filter_map(whole).all(|other| other == first)
        {
            slots.write_places(others, &first)?;
        }
        slots.write()?;
        if !is_far_trusted {
            slots.trust_far()?;
        }
        Ok(slots)
    }

    /// Marks the third slot as trusted, if there is one. It must be durable and equal to the
    /// others.
    fn trust_far(&self) -> Result<(), DiskError> {
        let fail = |doing| move |error| DiskError::io(self.files.path(STATE_NEW), doing, error);
        if self.places.contains(&FAR) {
            self.files.create(STATE_NEW).map_err(fail("made"))?;
        }
        self.files.sync_names().map_err(fail("synced"))
    }

    pub(crate) fn set_hard(&mut self, hard: HardState) -> Result<(), DiskError> {
        self.slot.hard = hard;
        self.write()
    }

    pub(crate) fn set_segment(&mut self, segment: u64) -> Result<(), DiskError> {
        self.slot.segment = segment;
        self.write()
    }

    fn write(&mut self) -> Result<(), DiskError> {
        self.slot.sequence += 1;
        let (first, others) = self.places.split_at(1);
        self.write_places(first, &self.slot)?;
        self.write_places(others, &self.slot)
    }

    fn write_places(&self, places: &[u64], slot: &Slot) -> Result<(), DiskError> {
        let fail = |doing| move |error| DiskError::io(self.files.path(STATE), doing, error);
        let bytes = padded(&slot.encode());
        let written = places.iter().try_for_each(|place| self.file.write_at(*place, &bytes));
        written.map_err(fail("written"))?;
        self.file.sync().map_err(fail("synced"))
    }
}

/// Returns the newest state, and whether all slots are intact and equal.
pub(crate) fn read<F: Files>(files: &F, is_far_trusted: bool) -> Result<(Slot, bool), DiskError> {
    let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
    let file = files.open(STATE).map_err(fail("opened"))?;
    let places = if is_far_trusted { places_of(&file).map_err(fail("read"))? } else { &NEAR };
    let mut newest: Option<Slot> = None;
    let mut is_whole = true;
    let mut other_version = None;
    let mut read_error = None;
    for place in places {
        let slot = read_place(&file, *place).unwrap_or_else(|error| {
            read_error = Some(error);
            Err(None)
        });
        match slot {
            Ok(slot) => {
                is_whole &= newest.is_none_or(|newest| newest == slot);
                if newest.is_none_or(|newest| newest.sequence < slot.sequence) {
                    newest = Some(slot);
                }
            }
            Err(version) => {
                other_version = other_version.or(version);
                is_whole = false;
            }
        }
    }
    let file = files.path(STATE);
    match (newest, other_version, read_error) {
        (Some(slot), None, _) => Ok((slot, is_whole)),
        (_, Some(WITNESS_VERSION), _) => {
            let what =
                "it belongs to a witness, and holds no data: a server needs another directory"
                    .to_owned();
            Err(DiskError::Foreign { file, what })
        }
        (_, Some(version), _) => Err(unknown_format(file, version)),
        (None, None, Some(error)) => Err(DiskError::io(file, "read", error)),
        (None, None, None) => {
            let what = "none of the copies of term and vote can be read".to_owned();
            Err(DiskError::Damaged(Damage { file, offset: 0, what }))
        }
    }
}

pub(crate) fn unknown_format(file: String, version: u64) -> DiskError {
    let what = format!("it has the format {version}, which this program does not know");
    DiskError::Foreign { file, what }
}

/// Reads a slot. The inner error is as for [`Slot::decode`].
fn read_place(file: &impl File, place: u64) -> io::Result<Result<Slot, Option<u64>>> {
    Ok(read_bytes(file, place)?.map_or(Err(None), |bytes| Slot::decode(&bytes)))
}

/// Reads a slot's bytes, or returns `None` if the file is too short.
pub(crate) fn read_bytes(file: &impl File, place: u64) -> io::Result<Option<[u8; SLOT_BYTES]>> {
    let mut bytes = [0; SLOT_BYTES];
    match file.read_at(place, &mut bytes) {
        Ok(()) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// The offsets of this file's slots.
fn places_of(file: &impl File) -> io::Result<&'static [u64]> {
    Ok(if file.length()? < FAR + PLACE_BYTES { &NEAR } else { &ALL })
}

pub(crate) fn padded(slot: &[u8]) -> Vec<u8> {
    let mut bytes = slot.to_vec();
    bytes.resize(usize::try_from(PLACE_BYTES).unwrap_or(SLOT_BYTES), 0);
    bytes
}

/// Far enough apart that no device writes two slots as one unit.
pub(crate) const PLACE_BYTES: u64 = 4096;
/// Far enough from the others that one bad block cannot destroy all slots.
pub(crate) const FAR: u64 = 65_536;
const NEAR: [u64; 2] = [0, PLACE_BYTES];
const ALL: [u64; 3] = [0, PLACE_BYTES, FAR];
