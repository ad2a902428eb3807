//! The storage interface, and two in-memory implementations.

use core::convert::Infallible;

use crate::bytes::copy;
use crate::log::{self, Entry};
use crate::machine::{Full, Sink};
use crate::snapshot::{Contents, Snapshot, SnapshotName, Summary};
use crate::types::{EntryId, HardState, Index, Ticks};

/// The storage of a [`Node`](crate::Node). Writes and snapshot installs must become durable in call
/// order.
///
/// The node saves or installs one snapshot at a time, and stages no pieces during an install.
///
/// A failed write or sync is fatal: the node stops, and can be restarted from what is stored.
pub trait Storage {
    /// The storage's error type.
    type Error;

    /// Whether stored data survives a restart. If not, entries that every member holds are dropped
    /// without a snapshot.
    fn is_durable(&self) -> bool;

    /// The bytes of commands that are sure to fit in one more write.
    ///
    /// The node refuses commands beyond this, as if its log were full. It still writes internal
    /// entries, so reserve some space for those.
    fn room(&self) -> usize {
        usize::MAX
    }

    /// Whether too little [`room`](Self::room) means that the storage is full. Return false if it
    /// only has to finish its queued writes. Used only for the status.
    fn is_out_of_space(&self) -> bool {
        true
    }

    /// The age of the oldest unfinished write, in ticks. Used only for the status; return zero
    /// without a clock.
    fn unwritten_for(&self) -> Ticks {
        Ticks(0)
    }

    /// How long [`room`](Self::room) has been too small for some commands, in ticks. Used only for
    /// the status; return zero without a clock.
    fn full_for(&self) -> Ticks {
        Ticks(0)
    }

    /// Whether the storage can keep more entries than the log holds.
    ///
    /// The node then drops applied entries from memory without a snapshot, and takes one only if
    /// the storage [wants it](Self::wants_snapshot) or a follower needs it. After a restart, pass
    /// the committed entries to [`Node::replay`](crate::Node::replay).
    fn keeps_long_log(&self) -> bool {
        false
    }

    /// Whether a [long log](Self::keeps_long_log) has grown enough to be worth a snapshot.
    fn wants_snapshot(&self) -> bool {
        false
    }

    /// The entry before the oldest one that [`read_entries`](Self::read_entries) can return, or
    /// `None` if the storage reads none.
    ///
    /// With the `alloc` feature, a leader then serves followers from its [long
    /// log](Self::keeps_long_log), and no command waits for them. It sends the stored snapshot,
    /// however old, to those below the floor.
    fn floor(&self) -> Option<EntryId> {
        None
    }

    /// Finds the last entry at or below `at.index` whose term is at most `at.term`, and reads the
    /// entries after it: at least one, and otherwise at most `limit` bytes, and none beyond `upto`.
    /// It must not block.
    ///
    /// Entries up to `upto` are committed and durable. Return the **last** version that was written
    /// of each, because a follower would commit an overwritten one.
    fn read_entries(&mut self, _at: EntryId, _upto: Index, _limit: usize) -> StoredEntries<'_> {
        StoredEntries::Gone
    }

    /// Tells a storage with a [floor](Self::floor) that every member has the entries up to `held`.
    /// It should keep the later ones while it has space, even if its snapshot covers them. While
    /// the node `is_busy` sending that snapshot or catching up, it should
    /// [want](Self::wants_snapshot) a new one as late as it can.
    fn report_followers(&mut self, _held: Index, _is_busy: bool) {}

    /// Whether this operation can run without slow work first, such as erasing flash. If not, the
    /// storage [prepares](Self::prepare) for it, and the node asks again later.
    ///
    /// The number of `turn` changes whenever the node can afford to block for one more step. A
    /// storage that is not ready for a write must not be ready to save or install a snapshot.
    fn is_ready_for(&mut self, _upcoming: Upcoming<'_>, _turn: u64) -> bool {
        true
    }

    /// Does one step of that work, unless this `turn` has had one. The node calls it when it has
    /// nothing left to send.
    ///
    /// # Errors
    /// If the storage failed, which stops the node.
    fn prepare(&mut self, _turn: u64) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Whether an operation waits for that work, or for the poll after its last step.
    fn is_preparing(&self) -> bool {
        false
    }

    /// Makes a write durable, or submits it.
    ///
    /// # Errors
    /// If the storage failed, which stops the node.
    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, Self::Error>;

    /// Saves a snapshot of the node's own state, or submits it.
    ///
    /// Once it is durable, entries up to `snapshot.base` may be deleted; later ones must be kept.
    /// An earlier crash must leave the old snapshot and its entries.
    ///
    /// `contents` writes the same bytes on every call. It borrows the node's state, so an
    /// asynchronous storage must copy them now. The storage also computes their length and
    /// checksum, for example with [`Summary::of`].
    ///
    /// [`Place::Kept`] refers to the old snapshot until the node is told that the new one is saved.
    ///
    /// # Errors
    /// If the storage failed, which stops the node. The old snapshot is intact.
    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Self::Error>;

    /// Reads part of a snapshot. The range is always within bounds.
    ///
    /// # Errors
    /// The storage failed; the node stops for good, unless the snapshot was read for a follower and
    /// [can be replaced](Self::can_replace_snapshot).
    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), Self::Error>;

    /// Whether the storage still works after the kept snapshot has turned out unreadable or
    /// damaged. A leader then saves a new one from its memory, and sends that.
    fn can_replace_snapshot(&self) -> bool {
        false
    }

    /// Stages a piece of a leader's snapshot, next to the current one.
    ///
    /// Pieces arrive in any order and need not be durable. A piece of a different snapshot discards
    /// everything staged so far.
    ///
    /// # Errors
    /// If the storage failed, which stops the node.
    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, Self::Error>;

    /// Whether a leader's snapshot has just found [no room](Staging::NoRoom). Used only for the
    /// status.
    fn refuses_snapshot(&self) -> bool {
        false
    }

    /// Whether [`stage`](Self::stage) can take a piece now. If not, the piece counts as lost, which
    /// slows the leader down to the speed of the storage.
    fn can_stage(&self) -> bool {
        true
    }

    /// The checksum of the whole staged snapshot, if the storage has computed it while the pieces
    /// arrived. Otherwise the node reads them back.
    fn staged_checksum(&self) -> Option<u32> {
        None
    }

    /// Offers to restore the state machine, whose data begins at `offset` of the staged snapshot,
    /// as the first step of the [`install`](Self::install) that follows. Returns whether the
    /// storage has called `begin`, and got a restorer.
    ///
    /// That install must fail if the restorer does. It and all writes behind it must be
    /// [submitted](Persisted::Submitted), since only a receipt ends the restore.
    #[cfg(feature = "alloc")]
    fn defer_restore(
        &mut self,
        _offset: u64,
        _begin: &mut dyn FnMut() -> Option<crate::machine::offload::Restorer>,
    ) -> bool {
        false
    }

    /// Replaces the current snapshot and **all** entries, including unfinished writes, with the
    /// staged snapshot. The hard state stays.
    ///
    /// The install is ordered among the writes, and its receipt or a later one confirms it. An
    /// earlier crash must leave the old snapshot and entries. [`Place::Kept`] refers to the new
    /// snapshot as soon as this returns.
    ///
    /// # Errors
    /// If the storage failed, which stops the node. The old snapshot and entries are intact.
    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, Self::Error>;

    /// Atomically replaces everything stored with this hard state and a snapshot, when the node
    /// starts a new cluster alone.
    ///
    /// It must be durable on return, and a crash must leave either the old state or the new one.
    /// Earlier writes are finished then, and need no receipts. `contents` is as for
    /// [`save_snapshot`](Self::save_snapshot).
    ///
    /// The default reports no space, which suits a storage that does not support recovery.
    ///
    /// # Errors
    /// If the storage failed. The node stops, and can be restarted from what is stored.
    fn found(
        &mut self,
        _hard: &HardState,
        _snapshot: &Snapshot<'_>,
        _contents: Contents<'_>,
    ) -> Result<SaveOutcome, Self::Error> {
        Ok(SaveOutcome::NoRoom)
    }

    /// Discards everything durably, so that the next start is that of a new incarnation. The node
    /// calls it before it reports [`RolledBack`](crate::Violation::RolledBack), and stops either
    /// way.
    ///
    /// The default does nothing. The program must then empty the storage before it starts the node
    /// again, or the node could vote with a log that lacks committed entries.
    ///
    /// # Errors
    /// If the data may still be there. The node then reports this error instead.
    fn abandon(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// An operation that a node is about to ask of its storage.
#[derive(Clone, Copy, Debug)]
pub enum Upcoming<'a> {
    /// [`Storage::persist`].
    Write(&'a Write<'a>),
    /// [`Storage::save_snapshot`].
    Save,
    /// [`Storage::stage`], with the snapshot's name, and the piece's offset and bytes.
    Stage(&'a SnapshotName, u64, &'a [u8]),
    /// [`Storage::install`].
    Install,
}

/// The result of [`Storage::read_entries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum StoredEntries<'a> {
    /// The entries.
    Found {
        /// The entry before them.
        prev: EntryId,
        /// Their encoding, as in [`Write::runs`].
        run: &'a [u8],
        /// The last of them.
        last: EntryId,
    },
    /// They are being read. The node asks again later.
    NotYet,
    /// They were deleted or are damaged, and the [floor](Storage::floor) is above them.
    Gone,
}

/// Identifies a write. Hand it back once the write is durable.
///
/// It also confirms all earlier writes, so a storage must write in order. A receipt for entries
/// that have since been overwritten has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "what is not confirmed with `durable` is never acknowledged"]
pub struct Receipt {
    pub(crate) hard: u32,
    pub(crate) last: EntryId,
    pub(crate) truncations: u32,
}

/// Data to make durable: the hard state first and then the entries, or both atomically.
///
/// In the opposite order, a crash can leave entries whose term exceeds the stored hard state's.
/// They were never acknowledged, and must be deleted before recovery.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// The hard state, if it has changed.
    pub hard: Option<HardState>,
    /// The index of the first entry in `runs`. Any entries replace all stored ones from this index
    /// on.
    pub first: Index,
    /// Consecutive encoded entries, in two slices where the log's ring wraps.
    pub runs: [&'a [u8]; 2],
    /// The last of these entries or, if there are none, the last one written before.
    pub last: EntryId,
}

impl Write<'_> {
    /// Whether there are entries to write.
    #[must_use]
    pub fn has_entries(&self) -> bool {
        self.first <= self.last.index
    }
}

impl<'a> Write<'a> {
    /// The entries in [`runs`](Self::runs), in order, each with its encoding.
    ///
    /// Store the encoding under the entry's index, which it does not contain. After a restart,
    /// [`Raft::recover_run`](crate::Raft::recover_run) takes back those after the stored base, one
    /// by one or joined.
    pub fn entries(&self) -> impl Iterator<Item = (Entry<'a>, &'a [u8])> + Clone + use<'a> {
        log::entries(self.first, self.runs)
    }
}

/// Whether a write is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Persisted {
    /// The write is durable.
    Done,
    /// The write is in progress. Pass its receipt to [`Node::durable`](crate::Node::durable) when
    /// it completes.
    Submitted,
}

/// Whether a snapshot save has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Saving {
    /// It finished with this outcome.
    Done(SaveOutcome),
    /// It is in progress. Call [`Node::saved`](crate::Node::saved) when it finishes.
    Submitted,
}

/// The result of saving a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum SaveOutcome {
    /// The snapshot is saved, and durable if the storage is.
    Kept(Summary),
    /// It does not fit. Everything needed for a restart is still stored, but no snapshot can be
    /// sent.
    NoRoom,
}

/// The result of staging a piece of a leader's snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Staging {
    /// The piece is staged.
    Kept,
    /// The snapshot does not fit, and nothing of it is kept.
    NoRoom,
}

/// Selects one of a storage's two snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Place {
    /// The snapshot last saved or installed.
    Kept,
    /// The snapshot being staged.
    Staged,
}

/// A storage that keeps nothing, so a restarted node is a new incarnation.
///
/// It holds no snapshots either. Entries are dropped only once every member has them, and a member
/// that lacks dropped entries cannot catch up from this node.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Volatile;

impl Storage for Volatile {
    type Error = Infallible;

    fn is_durable(&self) -> bool {
        false
    }

    fn persist(&mut self, _: &Write<'_>, _: Receipt) -> Result<Persisted, Infallible> {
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

/// A volatile storage with in-memory snapshots, so that lagging members can catch up.
///
/// Each of its two areas must hold a whole snapshot: state, sessions and members. An area is an
/// array, a boxed slice or a `&mut` slice.
///
/// ```
/// let storage = coracle::VolatileSnapshots::new([0; 2048], [0; 2048]);
/// ```
#[derive(Clone, Debug)]
pub struct VolatileSnapshots<B> {
    kept: B,
    staged: B,
}

impl<B> VolatileSnapshots<B> {
    /// Creates a storage from two memory areas.
    pub const fn new(kept: B, staged: B) -> Self {
        Self { kept, staged }
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>> Storage for VolatileSnapshots<B> {
    type Error = Infallible;

    fn is_durable(&self) -> bool {
        false
    }

    fn persist(&mut self, _: &Write<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        Ok(Persisted::Done)
    }

    fn save_snapshot(
        &mut self,
        _: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Infallible> {
        let mut area = Area(self.kept.as_mut());
        let written = Summary::of(contents, &mut area);
        Ok(Saving::Done(written.map_or(SaveOutcome::NoRoom, SaveOutcome::Kept)))
    }

    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), Infallible> {
        let area = match place {
            Place::Kept => self.kept.as_ref(),
            Place::Staged => self.staged.as_ref(),
        };
        let from = usize::try_from(offset).ok().and_then(|offset| area.get(offset..));
        copy(into, from.unwrap_or_default());
        Ok(())
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, Infallible> {
        let area = self.staged.as_mut();
        let has_room = usize::try_from(name.length).is_ok_and(|length| length <= area.len());
        let to = usize::try_from(offset).ok().and_then(|offset| area.get_mut(offset..));
        let to = to.and_then(|rest| rest.get_mut(..bytes.len()));
        match to {
            Some(to) if has_room => copy(to, bytes),
            Some(_) | None => return Ok(Staging::NoRoom),
        }
        Ok(Staging::Kept)
    }

    fn install(&mut self, _: &Snapshot<'_>, _: Receipt) -> Result<Persisted, Infallible> {
        core::mem::swap(&mut self.kept, &mut self.staged);
        Ok(Persisted::Done)
    }
}

/// A sink that fills a slice.
struct Area<'a>(&'a mut [u8]);

impl Sink for Area<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        let room = core::mem::take(&mut self.0);
        let (to, rest) = room.split_at_mut_checked(bytes.len()).ok_or(Full)?;
        copy(to, bytes);
        self.0 = rest;
        Ok(())
    }
}
