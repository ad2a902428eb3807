//! What a witness keeps: its hard state, and the last entry that a leader has shown it.
//!
//! Both are in the file `state`, in two pairs of places. A change is written to the pair that was written longer
//! ago, and is durable with one sync. A crash leaves the other pair, which has the change before. The places of a
//! pair are 64 KiB apart, so that one bad block takes nothing that was acknowledged.
//!
//! A pair without an intact copy may be torn by a crash, or damaged after its change was acknowledged. So each
//! pair has a third place, its confirmation, which is written after the sync and becomes durable with the next
//! one. After a crash it still holds the pair's earlier change. If all three are gone, the file is refused.

use coracle::{EntryId, HardState};

use crate::error::{Damage, DiskError};
use crate::files::{File, Files};
use crate::format::{Identity, VERSION, WitnessSlot};
use crate::medium::clear;
use crate::names::{STATE, STATE_NEW};
use crate::recovered::find;
use crate::slots::{FAR, PLACE_BYTES, padded, read_bytes, unknown_format};

/// What a witness has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ballot {
    /// The node that it belongs to.
    pub identity: Identity,
    /// Its hard state.
    pub hard: HardState,
    /// The last entry that a leader has shown it.
    pub seen: EntryId,
    /// Whether a copy of it is damaged, or was never finished.
    pub is_repaired: bool,
}

/// A witness's directory that is written to.
pub struct Ballots<F: Files> {
    files: F,
    identity: Identity,
    /// None until the first hard state.
    written: Option<(F::File, WitnessSlot)>,
    /// Whether the last confirmation is durable.
    is_settled: bool,
}

impl Ballot {
    /// Reads a directory, and changes nothing. `None` if it is not a witness's, or was never written to.
    ///
    /// # Errors
    /// [`DiskError`]: no copy can be read, or the newest one may be lost.
    pub fn read<F: Files>(files: &F) -> Result<Option<Self>, DiskError> {
        match read(files) {
            Ok(found) => Ok(found.map(|(_, copies)| copies.ballot())),
            // Whatever is wrong with a server's directory, others say it better.
            Err(DiskError::Foreign { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl<F: Files> Ballots<F> {
    /// Continues with what a directory holds, or begins in an empty one.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless the system refused a write.
    pub fn open(files: F, identity: Identity) -> Result<(Self, Option<Ballot>), DiskError> {
        let Some((file, copies)) = read(&files)? else {
            // A server that has acknowledged nothing may have left files behind.
            clear(&files, &find(&files)?.void)?;
            return Ok((Self { files, identity, written: None, is_settled: true }, None));
        };
        let slot = copies.newest;
        if slot.identity != identity {
            let what = format!("it belongs to {}", slot.identity.contrast(identity));
            return Err(DiskError::Foreign { file: files.path(""), what });
        }
        let named = &files;
        let fail = |doing| move |error| DiskError::io(named.path(STATE), doing, error);
        // The process before may have been killed before the file's name was durable.
        files.sync_names().map_err(fail("synced"))?;
        for place in copies.rewritten() {
            file.write_at(place, &padded(&slot.encode())).map_err(fail("written"))?;
            file.sync().map_err(fail("synced"))?;
        }
        let written = Some((file, slot));
        Ok((Self { files, identity, written, is_settled: true }, Some(copies.ballot())))
    }

    /// Makes another hard state, another entry or both durable. Entries are not stored before the first hard
    /// state.
    ///
    /// # Errors
    /// [`DiskError`]: nothing of it must be acknowledged, and the directory must not be used any more.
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

/// Makes the file, which is not there before it is whole. Later changes need no more room.
fn create<F: Files>(files: &F, slot: &WitnessSlot) -> Result<F::File, DiskError> {
    let fail = |doing| move |error| DiskError::io(files.path(STATE), doing, error);
    let file = files.create(STATE_NEW).map_err(fail("made"))?;
    // Each block for itself: what is written at once the system may write as one later, too.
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

/// The copies that a file holds.
struct Copies {
    newest: WitnessSlot,
    /// The intact ones, each with its place.
    intact: Vec<(u64, WitnessSlot)>,
}

impl Copies {
    /// Whether the place holds the change with this number, or a later one.
    fn holds(&self, place: u64, sequence: u64) -> bool {
        self.intact.iter().any(|(at, slot)| *at == place && slot.sequence >= sequence)
    }

    /// Whether no later change was acknowledged. That one would have overwritten all of its three places.
    fn is_proven(&self) -> bool {
        let (previous, next) = self.neighbours();
        let mut overwritten = pair(next).into_iter().chain([confirmation(next)]);
        // Earlier versions leave the confirmations as they are, so those alone prove nothing.
        pair(0).into_iter().chain(pair(1)).any(|place| self.holds(place, 0))
            && overwritten.any(|place| self.holds(place, previous))
    }

    /// The places of both pairs that are damaged or unfinished.
    fn broken(&self) -> impl Iterator<Item = u64> {
        let ((previous, next), newest) = (self.neighbours(), self.newest.sequence);
        let own = pair(newest).into_iter().filter(move |place| !self.holds(*place, newest));
        own.chain(pair(next).into_iter().filter(move |place| !self.holds(*place, previous)))
    }

    /// The places that a start rewrites, in an order that overwrites no copy before another one is durable.
    /// Intact copies are among them: after a failed sync they may be in the page cache alone.
    fn rewritten(&self) -> impl Iterator<Item = u64> {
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

/// The file and its copies, of which the newest is proven to be the last one. None without a file.
fn read<F: Files>(files: &F) -> Result<Option<(F::File, Copies)>, DiskError> {
    let names = files.list();
    let names = names.map_err(|error| DiskError::io(files.path(""), "listed", error))?;
    if !names.iter().any(|name| name == STATE) {
        return Ok(None);
    }
    let path = files.path(STATE);
    let file = files.open(STATE).map_err(|error| DiskError::io(path.clone(), "opened", error))?;
    let (mut intact, mut refused) = (Vec::new(), None);
    for place in places() {
        match read_bytes(&file, place).map(|bytes| bytes.map(|bytes| WitnessSlot::decode(&bytes))) {
            Ok(Some(Ok(slot))) => intact.push((place, slot)),
            Ok(Some(Err(Some(version)))) if version == u64::from(VERSION) => {
                let what =
                    "it is that of a server, with its data: a witness needs another directory";
                return Err(DiskError::Foreign { file: path, what: what.to_owned() });
            }
            Ok(Some(Err(Some(version)))) => return Err(unknown_format(path, version)),
            Ok(Some(Err(None)) | None) => {}
            Err(error) => refused = Some(error),
        }
    }
    let newest = intact.iter().map(|(_, slot)| *slot).max_by_key(|slot| slot.sequence);
    let (offset, what) = match (newest.map(|newest| Copies { newest, intact }), refused) {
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

/// The places of the change with this number.
const fn pair(sequence: u64) -> [u64; 2] {
    let near = sequence % 2 * PLACE_BYTES;
    [near, FAR + near]
}

/// Where the change with this number is written once more when it is durable.
const fn confirmation(sequence: u64) -> u64 {
    FAR / 2 + sequence % 2 * PLACE_BYTES
}

const UNPROVEN: &str = "the witness cannot prove that it has its newest vote and entry, so its \
directory counts as lost";
