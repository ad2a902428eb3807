//! A witness's durable state: its hard state, and the last entry that a leader has shown it.
//!
//! Both are in the file `state`, which has two pairs of slots. A change overwrites the older pair
//! and needs one sync, so a crash leaves the previous change in the other pair. The slots of a pair
//! are 64 KiB apart, so that one bad block cannot destroy acknowledged data.
//!
//! A pair without an intact copy was either torn by a crash, or damaged after its change was
//! acknowledged. To tell these apart, each pair has a third slot, its confirmation, which is
//! written after the sync and becomes durable with the next one. After a crash it still holds the
//! pair's earlier change. If all three are gone, the file is refused.

use coracle::{EntryId, HardState};

use crate::error::{Damage, DiskError};
use crate::files::{File, Files};
use crate::format::{Identity, VERSION, WitnessSlot};
use crate::medium::clear;
use crate::names::{STATE, STATE_NEW};
use crate::recovered::{Load, find};
use crate::slots::{FAR, PLACE_BYTES, padded, read_bytes, unknown_format};

/// A witness's stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ballot {
    /// The node that owns it.
    pub identity: Identity,
    /// Its hard state.
    pub hard: HardState,
    /// The last entry that a leader has shown it.
    pub seen: EntryId,
    /// Whether a copy is damaged or incomplete.
    pub is_repaired: bool,
}

/// A witness's directory, open for writing.
pub struct Ballots<F: Files> {
    files: F,
    identity: Identity,
    /// None until the first hard state.
    written: Option<(F::File, WitnessSlot)>,
    /// Whether the last confirmation is durable.
    is_settled: bool,
}

impl Ballot {
    /// Reads a directory without changing it. Returns `None` if it is not a witness's, or was never
    /// written to.
    ///
    /// # Errors
    /// If no copy is readable, or the newest one may be lost.
    pub fn read<F: Files>(files: &F) -> Result<Option<Self>, DiskError> {
        match read(files) {
            Ok(found) => Ok(found.map(|(_, copies)| copies.ballot())),
            // Leave problems with a server's directory to the server's reader, which explains them
            // better.
            Err(DiskError::Foreign { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl<F: Files> Ballots<F> {
    /// Opens an existing or empty directory.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub fn open(files: F, identity: Identity) -> Result<(Self, Option<Ballot>), DiskError> {
        let Some((file, copies)) = read(&files)? else {
            // A server that never acknowledged anything may have left files behind.
            clear(&files, &find(&files, Load::Never)?.obsolete)?;
            return Ok((Self { files, identity, written: None, is_settled: true }, None));
        };
        let slot = copies.newest;
        if slot.identity != identity {
            let what = format!("it belongs to {}", slot.identity.contrast(identity));
            return Err(DiskError::Foreign { file: files.path(""), what });
        }
        let named = &files;
        let fail = |doing| move |error| DiskError::io(named.path(STATE), doing, error);
        // The previous process may have been killed before the file's name was durable.
        files.sync_names().map_err(fail("synced"))?;
        for place in copies.to_rewrite() {
            file.write_at(place, &padded(&slot.encode())).map_err(fail("written"))?;
            file.sync().map_err(fail("synced"))?;
        }
        let written = Some((file, slot));
        Ok((Self { files, identity, written, is_settled: true }, Some(copies.ballot())))
    }

    /// Durably stores a new hard state, a new last entry, or both. Nothing is stored before the
    /// first hard state.
    ///
    /// # Errors
    /// After any [`DiskError`], the write must not be acknowledged, and the directory must not be
    /// used again.
    pub fn write(&mut self, hard: Option<HardState>, seen: EntryId) -> Result<(), DiskError> {
        let Some((file, slot)) = &mut self.written else {
            let Some(hard) = hard else { return Ok(()) };
            let slot = WitnessSlot { sequence: 1, identity: self.identity, hard, seen };
            self.written = Some((create(&self.files, &slot)?, slot));
            return Ok(());
        };
        let next = WitnessSlot {
            sequence: slot.sequence + 1,
            hard: hard.unwrap_or(slot.hard),
            seen,
            ..*slot
        };
        let fail = |doing| {
            let files = &self.files;
            move |error| DiskError::io(files.path(STATE), doing, error)
        };
        let bytes = next.encode();
        let written = pair(next.sequence).into_iter().try_for_each(|at| file.write_at(at, &bytes));
        written.map_err(fail("written"))?;
        file.sync().map_err(fail("synced"))?;
        file.write_at(confirmation(next.sequence), &bytes).map_err(fail("written"))?;
        (*slot, self.is_settled) = (next, false);
        Ok(())
    }

    pub(crate) const fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Makes the last confirmation durable, as the next change would.
    pub(crate) fn settle(&mut self) -> Result<(), DiskError> {
        if let Some((file, _)) = self.written.as_ref().filter(|_| !self.is_settled) {
            file.sync().map_err(|error| DiskError::io(self.files.path(STATE), "synced", error))?;
            self.is_settled = true;
        }
        Ok(())
    }
}

/// Creates the file atomically, at its full size, so that later changes need no more space.
fn create<F: Files>(files: &F, slot: &WitnessSlot) -> Result<F::File, DiskError> {
    let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
    let file = files.create(STATE_NEW).map_err(fail("made"))?;
    // Write block by block: the kernel may later write back as one unit what was written as one.
    let (copy, zeros) = (padded(&slot.encode()), padded(&[]));
    for at in (0..FAR / PLACE_BYTES + 2).map(|block| block * PLACE_BYTES) {
        let bytes = if places().any(|place| place == at) { &copy } else { &zeros };
        file.write_at(at, bytes).map_err(fail("written"))?;
    }
    file.sync().map_err(fail("synced"))?;
    files.rename(STATE_NEW, STATE).map_err(fail("renamed"))?;
    files.sync_names().map_err(fail("synced"))?;
    Ok(file)
}

/// The copies found in a file.
struct Copies {
    newest: WitnessSlot,
    /// The intact ones, with their offsets.
    intact: Vec<(u64, WitnessSlot)>,
}

impl Copies {
    /// Whether the slot at `place` holds this change or a later one.
    fn holds(&self, place: u64, sequence: u64) -> bool {
        self.intact.iter().any(|(at, slot)| *at == place && slot.sequence >= sequence)
    }

    /// Whether it is certain that no later change was acknowledged. Such a change would have
    /// overwritten all three of its slots.
    fn is_proven(&self) -> bool {
        let (previous, next) = self.neighbours();
        let mut overwritten = pair(next).into_iter().chain([confirmation(next)]);
        // Earlier versions never update the confirmations, so those alone prove nothing.
        pair(0).into_iter().chain(pair(1)).any(|place| self.holds(place, 0))
            && overwritten.any(|place| self.holds(place, previous))
    }

    /// The damaged or incomplete slots of both pairs.
    fn broken(&self) -> impl Iterator<Item = u64> {
        let ((previous, next), newest) = (self.neighbours(), self.newest.sequence);
        let own = pair(newest).into_iter().filter(move |place| !self.holds(*place, newest));
        own.chain(pair(next).into_iter().filter(move |place| !self.holds(*place, previous)))
    }

    /// The slots to rewrite on startup, ordered so that no copy is overwritten before another is
    /// durable. They include intact copies, which after a failed sync may exist only in the page
    /// cache.
    fn to_rewrite(&self) -> impl Iterator<Item = u64> {
        let ((_, next), newest) = (self.neighbours(), self.newest.sequence);
        let intact = pair(newest).into_iter().filter(move |place| self.holds(*place, newest));
        self.broken().chain(intact).chain([confirmation(newest), confirmation(next)])
    }

    /// The numbers of the changes before and after the newest one.
    const fn neighbours(&self) -> (u64, u64) {
        (self.newest.sequence.saturating_sub(1), self.newest.sequence.wrapping_add(1))
    }

    fn ballot(&self) -> Ballot {
        let WitnessSlot { identity, hard, seen, .. } = self.newest;
        Ballot { identity, hard, seen, is_repaired: self.broken().next().is_some() }
    }
}

/// Opens the file, if there is one, and proves that its newest copy is the last change.
fn read<F: Files>(files: &F) -> Result<Option<(F::File, Copies)>, DiskError> {
    let names = files.list();
    let names = names.map_err(|error| DiskError::io(files.path(""), "listed", error))?;
    if !names.iter().any(|name| name == STATE) {
        return Ok(None);
    }
    let path = files.path(STATE);
    let file = files.open(STATE).map_err(|error| DiskError::io(path.clone(), "opened", error))?;
    let (mut intact, mut read_error) = (Vec::new(), None);
    for place in places() {
        match read_bytes(&file, place).map(|bytes| bytes.map(|bytes| WitnessSlot::decode(&bytes))) {
            Ok(Some(Ok(slot))) => intact.push((place, slot)),
            Ok(Some(Err(Some(version)))) if version == u64::from(VERSION) => {
                let what =
                    "it belongs to a server, and holds its data: a witness needs another directory";
                return Err(DiskError::Foreign { file: path, what: what.to_owned() });
            }
            Ok(Some(Err(Some(version)))) => return Err(unknown_format(path, version)),
            Ok(Some(Err(None)) | None) => {}
            Err(error) => read_error = Some(error),
        }
    }
    let newest = intact.iter().map(|(_, slot)| *slot).max_by_key(|slot| slot.sequence);
    let (offset, what) = match (newest.map(|newest| Copies { newest, intact }), read_error) {
        (Some(copies), _) if copies.is_proven() => return Ok(Some((file, copies))),
        (_, Some(error)) => return Err(DiskError::io(path, "read", error)),
        (Some(copies), None) => (pair(copies.neighbours().1)[0], UNPROVEN),
        (None, None) => (0, "none of the copies of term and vote can be read"),
    };
    Err(DiskError::Damaged(Damage { file: path, offset, what: what.to_owned() }))
}

fn places() -> impl Iterator<Item = u64> {
    pair(0).into_iter().chain(pair(1)).chain([confirmation(0), confirmation(1)])
}

/// The offsets of the slots for this change.
const fn pair(sequence: u64) -> [u64; 2] {
    let near = sequence % 2 * PLACE_BYTES;
    [near, FAR + near]
}

/// The offset at which this change is repeated once it is durable.
const fn confirmation(sequence: u64) -> u64 {
    FAR / 2 + sequence % 2 * PLACE_BYTES
}

const UNPROVEN: &str = "the witness cannot prove that it has its newest vote and entry, so its \
directory counts as lost";
