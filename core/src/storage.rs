//! The interface to a node's storage, and two storages in memory.

use core::convert::Infallible;

use crate::bytes::copy;
use crate::machine::{Full, Sink};
use crate::snapshot::{Contents, Snapshot, SnapshotName, Summary};
use crate::types::{EntryId, HardState, Index, Ticks};

/// The storage of a [`Node`](crate::Node). Writes, and snapshots that are installed, must become
/// durable in the order of the calls.
///
/// It replaces one snapshot at a time. While a snapshot is being saved or installed the node saves
/// and installs no other, and while one is being installed it stages no pieces.
///
/// A failed write or sync is final: the node stops, and can be started again from what is stored.
pub trait Storage {
    /// Why the medium failed.
    type Error;

    /// Whether a node that is started again finds what was stored. If not, entries that every
    /// member holds are dropped without a snapshot.
    fn is_durable(&self) -> bool;

    /// How many more bytes of commands, in one write, certainly fit beside everything that was
    /// handed over already. The node refuses commands beyond that, as when its log is full. It
    /// still writes entries that the cluster needs without any command, so a storage keeps some
    /// room for them.
    fn room(&self) -> usize {
        usize::MAX
    }

    /// For how long the oldest write has been on its way, in the node's ticks. Only shown in the status;
    /// zero for a storage without a clock.
    fn unwritten_for(&self) -> Ticks {
        Ticks(0)
    }

    /// For how long there has been no [room](Self::room) for every command, in the node's ticks. Only
    /// shown in the status; zero for a storage without a clock.
    fn full_for(&self) -> Ticks {
        Ticks(0)
    }

    /// Makes a write durable, or begins to.
    ///
    /// # Errors
    /// The storage failed; the node stops for good.
    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, Self::Error>;

    /// Replaces the snapshot by one of this node's own state, or begins to. When the new one is
    /// durable, entries up to `snapshot.base` may be deleted; later ones must be kept. A crash
    /// before that must leave the old one and its entries.
    ///
    /// `contents` writes the snapshot's bytes into a sink, the same ones each time it is called. It
    /// borrows the node's state, so a storage that writes later must copy them now. The storage
    /// also computes their length and checksum; [`Summary::of`] does both.
    ///
    /// Until the node is told that the new snapshot is kept, [`Place::Kept`] is the old one.
    ///
    /// # Errors
    /// The storage failed, and the old snapshot is intact; the node stops for good.
    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, Self::Error>;

    /// Reads bytes of a snapshot. It has as many.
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

    /// Whether the storage still works after the kept snapshot has turned out unreadable or damaged.
    /// A leader then saves a new one from its memory, and sends that.
    fn can_replace_snapshot(&self) -> bool {
        false
    }

    /// Keeps a piece of a leader's snapshot beside the kept one. Pieces come in any order. A piece
    /// of another snapshot than the piece before replaces all that was staged. Nothing need be
    /// durable.
    ///
    /// # Errors
    /// The storage failed; the node stops for good.
    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, Self::Error>;

    /// Replaces the kept snapshot and **all** entries, also those that are still being written, by
    /// the staged snapshot, or begins to; the hard state stays. It takes its turn among the writes,
    /// and its receipt, or a later one, tells the node that it is durable. A crash before that must
    /// leave the old snapshot and the entries. As soon as this has returned, [`Place::Kept`] is the
    /// new one.
    ///
    /// # Errors
    /// The storage failed, and the old snapshot and the entries are intact; the node stops for
    /// good.
    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, Self::Error>;

    /// Replaces everything that is stored by this hard state and a snapshot, and deletes all
    /// entries: this node starts a new cluster alone. It must be durable when this returns, and a
    /// crash before that must leave either all of the old state or all of the new one. Earlier
    /// writes are over then, and no receipt is expected for them. `contents` is as in
    /// [`save_snapshot`](Self::save_snapshot).
    ///
    /// The default answers that there is no room, and so should a storage that cannot do this.
    ///
    /// # Errors
    /// The storage failed; the node stops for good, and can be started again from the state that is
    /// stored.
    fn found(
        &mut self,
        _hard: &HardState,
        _snapshot: &Snapshot<'_>,
        _contents: Contents<'_>,
    ) -> Result<SaveOutcome, Self::Error> {
        Ok(SaveOutcome::NoRoom)
    }
}

/// The receipt for a write, to be handed back when that is durable.
///
/// It stands for everything submitted up to it, so a storage must write in the order of submission.
/// A receipt for entries that have been overwritten since has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "what is not confirmed with `durable` is never acknowledged"]
pub struct Receipt {
    pub(crate) hard: u32,
    pub(crate) last: EntryId,
    pub(crate) truncations: u32,
}

/// What must be made durable: first the hard state, then the entries, or both in one step. In the
/// other order a crash may leave entries of a term above the one in the stored hard state. They
/// were never acknowledged, and must be deleted before recovery.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// The hard state, if it has changed.
    pub hard: Option<HardState>,
    /// The index of the first entry in `runs`. If there are entries, they replace all that are
    /// stored from this index on.
    pub first: Index,
    /// Consecutive entries in their one encoding; two pieces where the log's ring wraps.
    pub runs: [&'a [u8]; 2],
    /// The last of the entries, or of those written before if there are none.
    pub last: EntryId,
}

impl Write<'_> {
    /// Whether there are entries to write.
    #[must_use]
    pub fn has_entries(&self) -> bool {
        self.first <= self.last.index
    }
}

/// Whether a write is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Persisted {
    /// It is.
    Done,
    /// It will be: [`Node::durable`](crate::Node::durable) gets the receipt when it is.
    Submitted,
}

/// Whether saving a snapshot has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Saving {
    /// It is.
    Done(SaveOutcome),
    /// It will be: [`Node::saved`](crate::Node::saved) is told then.
    Submitted,
}

/// The result of saving a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum SaveOutcome {
    /// The snapshot is kept, and is durable if the storage is.
    Kept(Summary),
    /// There is no room for it. Everything that a restart needs is still stored, but there is no
    /// snapshot that could be sent.
    NoRoom,
}

/// The result of staging a piece of a leader's snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Staging {
    /// It is kept.
    Kept,
    /// There is no room for that snapshot, and nothing of it is kept.
    NoRoom,
}

/// One of the two snapshots that a storage has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Place {
    /// The one that was saved or installed last.
    Kept,
    /// The one whose pieces are being staged.
    Staged,
}

/// Stores nothing. A node that is started again is a new incarnation.
///
/// It has no room for snapshots either. So entries are dropped from the log only once every member
/// has them, and a member that lacks dropped entries cannot catch up from this node.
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

/// Stores nothing that outlives the node, but has room for snapshots, from which members can catch
/// up that lack dropped entries.
///
/// Each of the two areas must hold a whole snapshot: state, sessions and members. An area is an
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
    /// Snapshots in these areas.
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

/// Takes bytes at the front of a slice.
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
