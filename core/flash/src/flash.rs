//! The [`Storage`] implementation.

mod prepare;

use coracle::{
    Contents, EntryId, Full, HardState, Index, Persisted, Place, Receipt, SaveOutcome, Saving,
    Sink, Snapshot, SnapshotName, Staging, Storage, Summary, Upcoming, Write,
};
use embedded_storage::nor_flash::NorFlash;

use crate::area;
use crate::error::{FlashError, LayoutError, StartError};
use crate::format::{Identity, Kept, encode_piece};
use crate::layout::Layout;
use crate::log::{Log, Plan, entry_bytes};
use crate::medium::{Result, Writer, bytes_of, confirm_damage, is_worn, read};
use crate::ring::Ring;
use crate::wear::Wear;
use prepare::Needs;

/// Durable storage in a range of NOR flash. Data is durable when the call that writes it returns.
///
/// A [`coracle::Node`] lets it erase [one page per turn](crate#erasing) before such a call. Without a
/// node, the call erases all that it needs.
#[derive(Debug)]
pub struct Flash<F: NorFlash> {
    flash: F,
    log: Log,
    /// The snapshot being received, and the end address of its pieces.
    staged: Option<(SnapshotName, u32)>,
    /// The free area, if the one after the stored snapshot's was skipped.
    other_area: Option<u32>,
    /// The bytes at the start of the free area that were erased since the flash was opened.
    erased: u32,
    /// What the node's waiting operations need.
    wanted: Needs,
    /// The last turn of the node that had an erase, or an operation that needed one.
    used_turn: u64,
    /// Whether the node's last snapshot did not fit.
    was_refused: bool,
    /// A write or erase failed, so words that seem blank may not be.
    is_dead: bool,
}

/// The stored state, apart from the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Recovered {
    /// The hard state: incarnation, epoch, term and vote.
    pub hard: HardState,
    /// The entry before the first stored one.
    pub base: EntryId,
    /// The last stored entry, or the base if there is none.
    pub last: Index,
    /// The snapshot, if there is one.
    pub snapshot: Option<RecoveredSnapshot>,
}

/// A stored snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct RecoveredSnapshot {
    /// The last entry that it includes.
    pub applied: EntryId,
    /// The index of its configuration entry.
    pub configuration: Index,
    /// Its length in bytes, for [`coracle::Node::restore_kept`].
    pub length: u64,
}

impl<F: NorFlash> Flash<F> {
    /// Opens the stored state, or an unused range. A write that a power loss interrupted is found
    /// either complete or not at all.
    ///
    /// # Errors
    /// Any [`FlashError`] leaves acknowledged data unchanged.
    pub fn open(flash: F, layout: Layout, identity: Identity) -> Result<Self, F> {
        Self::open_ring(flash, layout.into(), identity)
    }

    /// Like [`open`](Self::open), but spreads the wear over a ring.
    ///
    /// # Errors
    /// As for `open`.
    pub fn open_ring(flash: F, ring: Ring, identity: Identity) -> Result<Self, F> {
        let mut flash = flash;
        ring.check(&flash).map_err(FlashError::Layout)?;
        let opened = confirm_damage(|| {
            let log = Log::open(&mut flash, ring, identity)?;
            log.kept.map_or(Ok(()), |kept| area::check(&mut flash, &ring, &kept))?;
            Ok(log)
        });
        match opened {
            Err(FlashError::Damaged(_)) if Log::is_misplaced(&mut flash, &ring, identity) => {
                Err(FlashError::Layout(LayoutError::Changed))
            }
            opened => Ok(Self {
                log: opened?,
                flash,
                staged: None,
                other_area: None,
                erased: 0,
                wanted: Needs::NOTHING,
                used_turn: u64::MAX,
                was_refused: false,
                is_dead: false,
            }),
        }
    }

    /// The wear of the pages.
    #[must_use]
    pub const fn wear(&self) -> Wear {
        self.log.wear()
    }

    /// Returns the stored state, or `None` if nothing was ever written.
    #[must_use]
    pub fn recovered(&self) -> Option<Recovered> {
        let kept = self.log.kept;
        Some(Recovered {
            hard: self.log.hard?,
            base: kept.map_or_else(EntryId::default, |kept| kept.base),
            last: self.log.last,
            snapshot: kept.map(|Kept { applied, configuration, length, .. }| RecoveredSnapshot {
                applied,
                configuration,
                length,
            }),
        })
    }

    /// Calls `take` with each stored entry, encoded and in order. `buffer` must hold the longest
    /// entry, and the snapshot's members.
    ///
    /// # Errors
    /// If the flash cannot be read, the buffer is too small, or `take` fails.
    pub fn each_entry(
        &mut self,
        buffer: &mut [u8],
        mut take: impl FnMut(&[u8]) -> core::result::Result<(), StartError<F::Error>>,
    ) -> core::result::Result<(), StartError<F::Error>> {
        let base = self.log.kept.map_or(Index::ZERO, |kept| kept.base.index);
        let mut failure = None;
        let all = (base, Index(u64::MAX));
        let read_all = self.log.each_extent(&mut self.flash, all, |flash, extent| {
            let (mut at, end) = (extent.at, extent.at + extent.bytes);
            while at < end && failure.is_none() {
                let bytes = entry_bytes(flash, at)?;
                let length = usize::try_from(bytes).unwrap_or(usize::MAX);
                match buffer.get_mut(..length) {
                    None => failure = Some(StartError::BufferTooSmall(length)),
                    Some(entry) => {
                        read(flash, at, entry)?;
                        failure = take(entry).err();
                    }
                }
                at += bytes;
            }
            Ok(())
        });
        read_all.and_then(|()| self.log.verify(&mut self.flash)).map_err(StartError::Flash)?;
        failure.map_or(Ok(()), Err)
    }

    /// Reads the stored snapshot's encoded members into the buffer, if there is a snapshot.
    pub(crate) fn read_members<'b>(
        &mut self,
        buffer: &'b mut [u8],
    ) -> core::result::Result<Option<&'b [u8]>, StartError<F::Error>> {
        let needed = self.log.kept.map_or(0, |kept| kept.members_bytes);
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        if buffer.len() < needed {
            return Err(StartError::BufferTooSmall(needed));
        }
        self.log.read_members(&mut self.flash, buffer).map_err(StartError::Flash)
    }

    /// Makes a write durable. This is [`Storage::persist`] for code that drives a [`coracle::Raft`]
    /// without a node.
    ///
    /// # Errors
    /// Earlier acknowledged data is intact after any [`FlashError`], but this write must not be
    /// acknowledged.
    pub fn write(&mut self, write: &Write<'_>) -> Result<(), F> {
        self.unless_dead(|this| this.log.persist(&mut this.flash, write))
    }

    /// Replaces the stored snapshot and all entries with the staged snapshot, like
    /// [`Storage::install`].
    ///
    /// # Errors
    /// The old snapshot and the entries are intact after any [`FlashError`], but the node must
    /// stop.
    pub fn install_staged(&mut self, snapshot: &Snapshot<'_>) -> Result<(), F> {
        let Some((name, end)) = self.staged else { return Err(FlashError::NoSnapshot) };
        self.unless_dead(|this| this.keep(snapshot, (name.length, name.checksum, end), true))?;
        self.staged = None;
        Ok(())
    }

    /// Runs `act` unless the flash has failed before.
    fn unless_dead<T>(&mut self, act: impl FnOnce(&mut Self) -> Result<T, F>) -> Result<T, F> {
        if self.is_dead {
            return Err(FlashError::Dead);
        }
        let acted = act(self);
        self.is_dead = !matches!(acted, Ok(_) | Err(FlashError::Full));
        acted
    }

    /// The address of the stored snapshot.
    pub(crate) fn kept_at(&self) -> u32 {
        self.log.ring.area(self.log.kept.map_or(0, |kept| kept.area))
    }

    /// Closes the storage and returns its driver.
    pub fn into_driver(self) -> F {
        self.flash
    }

    fn save(&mut self, snapshot: &Snapshot<'_>, contents: Contents<'_>) -> Result<SaveOutcome, F> {
        self.was_refused = true;
        let Ok(summary) = Summary::of(contents, &mut Discard) else {
            return Ok(SaveOutcome::NoRoom);
        };
        let from = self.log.ring.area(self.free_area());
        let length = u32::try_from(summary.length).unwrap_or(u32::MAX);
        let end = area::piece_end::<F>(from, length);
        let extent = (summary.length, summary.checksum, end);
        let kept = self.kept_of(snapshot, extent);
        let members = Some(snapshot.members.bytes());
        let plan = Plan { kept: Some(kept), members, ..self.log.plan() };
        if end - from > self.log.ring.first.snapshot_bytes
            || self.log.draft(&mut self.flash, &plan)?.is_none()
        {
            return Ok(SaveOutcome::NoRoom);
        }
        self.was_refused = false;
        loop {
            let from = self.take_free_area()?;
            match self.write_area(from, length, contents) {
                Ok(written) if written == Some(summary) => {
                    let end = area::piece_end::<F>(from, length);
                    self.keep(snapshot, (summary.length, summary.checksum, end), false)?;
                    return Ok(SaveOutcome::Kept(summary));
                }
                Ok(_) => return Ok(SaveOutcome::NoRoom),
                Err(error) => self.skip_area(error)?,
            }
        }
    }

    /// Writes a snapshot as one piece. Returns `None` if the contents fail or exceed `length`.
    #[inline(never)]
    fn write_area(
        &mut self,
        from: u32,
        length: u32,
        contents: Contents<'_>,
    ) -> Result<Option<Summary>, F> {
        let mut writer = Writer::new(from);
        writer.put(&mut self.flash, &encode_piece(0, length))?;
        let mut writing = AreaSink { flash: &mut self.flash, writer, left: length, error: None };
        let written = Summary::of(contents, &mut writing);
        let AreaSink { writer, error, .. } = writing;
        if let Some(error) = error {
            return Err(error);
        }
        writer.finish(&mut self.flash)?;
        Ok(written.ok())
    }

    fn stage_piece(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Result<Staging, F> {
        let (Ok(place), length) = (u32::try_from(offset), bytes_of(bytes.len())) else {
            return Ok(Staging::NoRoom);
        };
        let from = self.log.ring.area(self.free_area());
        if let Some(end) = self.staged_end(&name)
            && area::has_piece(&mut self.flash, (from, end), (place, length))?
        {
            return Ok(Staging::Kept);
        }
        let Some(at) = self.stage_at(name, offset, length)? else {
            self.staged = None;
            return Ok(Staging::NoRoom);
        };
        match area::put_piece(&mut self.flash, at, place, bytes) {
            Ok(end) => {
                self.staged = Some((name, end));
                Ok(Staging::Kept)
            }
            // The earlier pieces are given up too, so the leader must start again.
            Err(error) => self.skip_area(error).map(|()| Staging::NoRoom),
        }
    }

    /// The end address of this snapshot's pieces, if it is the one being received.
    #[inline(never)]
    fn staged_end(&self, name: &SnapshotName) -> Option<u32> {
        self.staged.as_ref().filter(|(staged, _)| staged == name).map(|(_, end)| *end)
    }

    /// The area for the next snapshot. The first snapshot goes to area 1, because a first start
    /// leaves its notice in area 0.
    fn free_area(&self) -> u32 {
        if let Some(area) = self.other_area {
            return area;
        }
        self.log.kept.map_or(1, |kept| self.log.ring.after(kept.area))
    }

    /// Accepts the failure of the free area if it is worn and there is another. Only a log's record
    /// names an area, so a skipped one is never read.
    fn skip_area(&mut self, error: FlashError<F::Error>) -> Result<(), F> {
        let next = self.log.ring.after(self.free_area());
        if !is_worn(&error) || next == self.log.kept.map_or(0, |kept| kept.area) {
            return Err(error);
        }
        self.staged = None;
        self.other_area = Some(next);
        self.erased = 0;
        self.log.count_failure();
        Ok(())
    }

    /// Finishes erasing the first free area that works, and returns its address for writing.
    fn take_free_area(&mut self) -> Result<u32, F> {
        // Terminates: each round erases a page or skips an area.
        while !self.is_erased(Needs::AREA) {
            self.erase_page(Needs::AREA)?;
        }
        self.erased = 0;
        Ok(self.log.ring.area(self.free_area()))
    }

    /// Switches to a new log that starts with the snapshot in the free area.
    fn keep(
        &mut self,
        snapshot: &Snapshot<'_>,
        (length, checksum, end): (u64, u32, u32),
        is_empty: bool,
    ) -> Result<(), F> {
        let kept = self.kept_of(snapshot, (length, checksum, end));
        let members = Some(snapshot.members.bytes());
        let plan = Plan { kept: Some(kept), members, is_empty, ..self.log.plan() };
        self.log.begin(&mut self.flash, &plan)?;
        self.other_area = None;
        Ok(())
    }

    fn kept_of(&self, snapshot: &Snapshot<'_>, extent: (u64, u32, u32)) -> Kept {
        let Snapshot { applied, base, configuration, members } = *snapshot;
        let (length, checksum, end) = extent;
        let members_bytes = bytes_of(members.bytes().len());
        let area = self.free_area();
        Kept { applied, base, configuration, length, checksum, area, end, members_bytes }
    }

    /// The address for the next piece, or `None` if the snapshot does not fit. The first piece
    /// erases the area.
    fn stage_at(&mut self, name: SnapshotName, offset: u64, piece: u32) -> Result<Option<u32>, F> {
        let from = self.log.ring.area(self.free_area());
        let limit = from + self.log.ring.first.snapshot_bytes;
        if let Some(end) = self.staged_end(&name) {
            return Ok(Some(end).filter(|end| area::piece_end::<F>(*end, piece) <= limit));
        }
        self.staged = None;
        if !self.can_hold(&name, offset, piece) {
            return Ok(None);
        }
        let from = self.take_free_area()?;
        self.staged = Some((name, from));
        Ok(Some(from))
    }

    /// Whether an area has space for all pieces of a snapshot, judging by the length of one.
    #[inline(never)]
    fn can_hold(&self, name: &SnapshotName, offset: u64, piece: u32) -> bool {
        // All pieces but the last have the same length. Before the last, there may be only one.
        let length = u32::try_from(name.length).unwrap_or(u32::MAX);
        let is_last = offset.saturating_add(u64::from(piece)) >= name.length;
        let usual = if is_last { length.saturating_sub(piece).max(piece) } else { piece }.max(1);
        let whole =
            (length.saturating_sub(1) / usual).saturating_mul(area::piece_end::<F>(0, usual));
        let last = length.saturating_sub(1) % usual + 1;
        let needed = area::piece_end::<F>(whole, last).max(area::piece_end::<F>(0, piece));
        needed <= self.log.ring.first.snapshot_bytes
    }
}

impl<F: NorFlash> Storage for Flash<F> {
    type Error = FlashError<F::Error>;

    fn is_durable(&self) -> bool {
        true
    }

    fn room(&self) -> usize {
        usize::try_from(self.log.room::<F>()).unwrap_or(usize::MAX)
    }

    fn is_ready_for(&mut self, upcoming: Upcoming<'_>, turn: u64) -> bool {
        self.request(upcoming, turn)
    }

    fn prepare(&mut self, turn: u64) -> Result<(), F> {
        self.erase_for_turn(turn)
    }

    fn is_preparing(&self) -> bool {
        self.is_erasing()
    }

    fn persist(&mut self, write: &Write<'_>, _: Receipt) -> Result<Persisted, F> {
        self.write(write)?;
        Ok(Persisted::Done)
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, F> {
        self.unless_dead(|this| this.save(snapshot, contents)).map(Saving::Done)
    }

    fn read_snapshot(&mut self, place: Place, offset: u64, into: &mut [u8]) -> Result<(), F> {
        let ring = &self.log.ring;
        let extent = match place {
            Place::Kept => self.log.kept.map(|kept| (ring.area(kept.area), kept.end)),
            Place::Staged => self.staged.map(|(_, end)| (ring.area(self.free_area()), end)),
        };
        let offset = u32::try_from(offset).unwrap_or(u32::MAX);
        let (from, end) = extent.unwrap_or_default();
        if area::read_pieces(&mut self.flash, (from, end), offset, into)? {
            return Ok(());
        }
        match place {
            Place::Kept if extent.is_none() => Err(FlashError::NoSnapshot),
            Place::Kept => Err(FlashError::Damaged(from)),
            // The staged snapshot was evicted for another. The node detects that by its checksum.
            Place::Staged => {
                into.fill(0);
                Ok(())
            }
        }
    }

    fn stage(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Result<Staging, F> {
        self.unless_dead(|this| this.stage_piece(name, offset, bytes))
    }

    fn install(&mut self, snapshot: &Snapshot<'_>, _: Receipt) -> Result<Persisted, F> {
        self.install_staged(snapshot)?;
        Ok(Persisted::Done)
    }

    /// Switches to an empty log.
    fn abandon(&mut self) -> Result<(), F> {
        let plan = Plan { hard: None, kept: None, is_empty: true, ..self.log.plan() };
        self.staged = None;
        self.other_area = None;
        self.erased = 0;
        self.unless_dead(|this| this.log.begin(&mut this.flash, &plan))
            .or(Err(FlashError::RolledBack))
    }
}

/// A sink that discards everything.
struct Discard;

impl Sink for Discard {
    fn write(&mut self, _: &[u8]) -> core::result::Result<(), Full> {
        Ok(())
    }
}

/// A sink that writes to the free area.
struct AreaSink<'f, F: NorFlash> {
    flash: &'f mut F,
    writer: Writer,
    /// The number of bytes still allowed.
    left: u32,
    error: Option<FlashError<F::Error>>,
}

impl<F: NorFlash> Sink for AreaSink<'_, F> {
    fn write(&mut self, bytes: &[u8]) -> core::result::Result<(), Full> {
        self.left = self.left.checked_sub(bytes_of(bytes.len())).ok_or(Full)?;
        if let Err(error) = self.writer.put(self.flash, bytes) {
            self.error = Some(error);
            return Err(Full);
        }
        Ok(())
    }
}

/// Erases a range, so that its node starts blank. Call it again if power is lost meanwhile.
///
/// # Errors
/// If the layout is invalid, or the driver fails.
pub fn erase<F: NorFlash>(flash: &mut F, layout: &Layout) -> Result<(), F> {
    Ring::from(*layout).erase(flash)
}
