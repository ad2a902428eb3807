//! A node's storage: a directory, or memory.

mod area;
mod clock;
mod memory;
mod metered;
mod notes;
mod overflow;
pub(crate) mod peers;
mod stored;
mod unsaved;
mod unwritten;
mod witness;

use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle::internal::Restorer;
use coracle::{
    Contents, EntryId, HardState, Index, Persisted, Place, Receipt, SaveOutcome, Saving, Sink,
    Snapshot, SnapshotName, Source, Staging, Storage, StoredEntries, Ticks, VolatileSnapshots,
    Write,
};
use coracle_disk::internal::{Ballot, DiskInternals, Stepper, WitnessDisk};
use coracle_disk::{Directory, Disk, DiskError, Files, Identity, Kept, News, Options, Recovered};
use log::{info, warn};
use rand_core::Rng;

use crate::datagram::traffic::Traffic;
use crate::guards::verifier::{self, Verifier};
use crate::limits::DATAGRAM_BYTES;

use clock::{Clock, elapsed};
use memory::Snapshots;
use metered::Metered;
pub use notes::{Note, Notes, first_line, read_note, write_note};
use overflow::Overflow;
pub use peers::Peers;
pub(crate) use stored::Purpose;
pub use stored::{log_needed, members, stated_log};
use unsaved::Unsaved;
use unwritten::Unwritten;
use witness::Ballots;

/// Where a member keeps its state.
#[non_exhaustive]
pub enum HostStorage {
    /// No persistence. Snapshots are kept in memory, and writing one blocks the node.
    Memory(VolatileSnapshots<Box<[u8]>>),
    /// Like `Memory`, but another thread writes the snapshots.
    Background(Box<Background>),
    /// In a directory.
    Disk(Box<Timed>),
    /// A witness's vote, with or without a directory.
    Witness(Box<Ballots>),
}

/// Snapshots in memory, and when the current one started.
pub struct Background {
    snapshots: Snapshots,
    verifier: Option<Verifier>,
    clock: Clock,
    saving: Stopwatch,
    /// The entry up to which the last snapshot was to replace the log.
    submitted_base: Index,
}

/// Times a snapshot of the node's own state, for the log.
struct Stopwatch {
    /// Whether it measures real time. In a simulation, work takes no time.
    is_real: bool,
    /// When the snapshot started, and how long it blocked the node.
    started: Option<(Ticks, Ticks)>,
}

/// A disk, and when its current snapshot started.
pub struct Timed {
    disk: Disk<Metered>,
    notes: Notes,
    verifier: Option<Verifier>,
    clock: Clock,
    saving: Stopwatch,
    /// When the install of a leader's snapshot started.
    installing: Option<Ticks>,
    unwritten: Unwritten,
    /// Whether the node has read snapshot bytes that the disk has not delivered yet.
    is_missing: bool,
    /// Since when it lacks space for commands, or for a snapshot.
    full_since: Option<Ticks>,
    /// When a leader's snapshot last found no space.
    refused_at: Option<Ticks>,
    unsaved: Unsaved,
    /// The size of the last snapshot that the node has saved since its start.
    saved_bytes: u64,
    overflow: Overflow,
}

impl HostStorage {
    /// Creates a storage without persistence. Each of its two snapshots may have this many bytes,
    /// which are allocated on demand.
    pub fn memory(bytes: usize) -> Self {
        let area = || vec![0; bytes].into_boxed_slice();
        Self::Memory(VolatileSnapshots::new(area(), area()))
    }

    /// Like [`memory`](Self::memory), but another thread writes the snapshots, and calls `wake`
    /// when one is complete.
    pub fn background(bytes: usize, wake: impl Fn() + Send + Sync + 'static) -> Self {
        let snapshots = Snapshots::new(bytes, wake);
        let saving = Stopwatch { is_real: true, started: None };
        Self::Background(Box::new(Background {
            snapshots,
            verifier: None,
            clock: Clock::default(),
            saving,
            submitted_base: Index::ZERO,
        }))
    }

    /// Like [`background`](Self::background), but starts no thread: `spawn` receives each task that
    /// writes a snapshot, and the caller decides when to run it.
    pub fn background_with(
        bytes: usize,
        spawn: impl Fn(Box<dyn FnOnce() + Send>) + Send + Sync + 'static,
    ) -> Self {
        let snapshots = Snapshots::with_spawner(bytes, move |task| {
            spawn(task);
            Ok(())
        });
        let saving = Stopwatch { is_real: false, started: None };
        Self::Background(Box::new(Background {
            snapshots,
            verifier: None,
            clock: Clock::Member(Ticks(0)),
            saving,
            submitted_base: Index::ZERO,
        }))
    }

    /// Opens a directory, and returns its contents. Another thread calls `wake` whenever a write
    /// completes. Syncs are counted.
    ///
    /// # Errors
    /// If the directory is unusable. Its data is intact.
    pub fn open(
        path: &Path,
        identity: Identity,
        random: &mut impl Rng,
        wake: impl Fn() + Send + 'static,
        traffic: Traffic,
    ) -> Result<(Self, Recovered), DiskError> {
        Self::open_for(Purpose::Reading, path, identity, random, wake, traffic)
    }

    pub(crate) fn open_for(
        purpose: Purpose,
        path: &Path,
        identity: Identity,
        random: &mut impl Rng,
        wake: impl Fn() + Send + 'static,
        traffic: Traffic,
    ) -> Result<(Self, Recovered), DiskError> {
        let options = Options::new(DATAGRAM_BYTES, random.next_u64());
        let files = Metered::new(take(path)?, traffic.clone());
        let needed = Overflow::load(&files);
        let (disk, recovered) =
            Disk::open_loading(purpose.load(needed), files.clone(), identity, options, wake)?;
        let overflow = Overflow::open(needed, recovered.base.index);
        Ok((Self::on_disk((disk, overflow), files, traffic, &recovered, path, true), recovered))
    }

    /// Like [`open`](Self::open), but on any files and without threads: the [`Stepper`] writes.
    ///
    /// # Errors
    /// If the files are unusable. Their data is intact.
    pub fn stepped(
        files: impl Files + Sync,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Stepper, Recovered), DiskError> {
        Self::stepped_for(Purpose::Reading, files, identity, options)
    }

    /// Like [`stepped`](Self::stepped), but loads only the entries that a member's start does.
    pub fn stepped_to_start(
        files: impl Files + Sync,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Stepper, Recovered), DiskError> {
        Self::stepped_for(Purpose::Starting, files, identity, options)
    }

    fn stepped_for(
        purpose: Purpose,
        files: impl Files + Sync,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Stepper, Recovered), DiskError> {
        let path = files.path("");
        let traffic = Traffic::default();
        let files = Metered::new(files, traffic.clone());
        let needed = Overflow::load(&files);
        let (disk, stepper, recovered) =
            Disk::open_stepped_loading(purpose.load(needed), files.clone(), identity, options)?;
        let overflow = Overflow::open(needed, recovered.base.index);
        let mut storage =
            Self::on_disk((disk, overflow), files, traffic, &recovered, Path::new(&path), false);
        storage.tell_time(Ticks(0));
        Ok((storage, stepper, recovered))
    }

    fn on_disk(
        (disk, overflow): (Disk<Metered>, Overflow),
        files: Metered,
        traffic: Traffic,
        recovered: &Recovered,
        path: &Path,
        is_real: bool,
    ) -> Self {
        if recovered.summary.is_state_repaired {
            warn_of_repair(path);
        }
        if recovered.summary.torn > 0 {
            warn!(
                "{}: cut {} bytes off the log after index {}: an incomplete record, with no sign that \
                 it was confirmed. That is normal after a crash; otherwise check the disk",
                path.display(),
                recovered.summary.torn,
                recovered.last.index
            );
        }
        let notes = Notes::new(files, is_real);
        let timed = Timed {
            disk,
            overflow,
            notes,
            verifier: None,
            clock: Clock::default(),
            saving: Stopwatch { is_real, started: None },
            installing: None,
            unwritten: Unwritten::default(),
            is_missing: false,
            full_since: None,
            refused_at: None,
            unsaved: Unsaved::new(traffic),
            saved_bytes: 0,
        };
        Self::Disk(Box::new(timed))
    }

    /// Like [`open`](Self::open), for a witness. Without a directory it stores nothing.
    ///
    /// # Errors
    /// If the directory is unusable. Its data is intact.
    pub fn witness(
        path: Option<&Path>,
        identity: Identity,
        wake: impl Fn() + Send + 'static,
        traffic: Traffic,
    ) -> Result<(Self, Option<Ballot>), DiskError> {
        let Some(path) = path else { return Ok((Self::Witness(Box::default()), None)) };
        let files = Metered::new(take(path)?, traffic);
        let (disk, ballot) = WitnessDisk::open(files.clone(), identity, wake)?;
        Ok((Self::on_witness_disk(disk, Notes::new(files, true), ballot, path), ballot))
    }

    /// Like [`witness`](Self::witness), but on any files and without a thread: the [`Stepper`] writes.
    ///
    /// # Errors
    /// If the files are unusable. Their data is intact.
    pub fn stepped_witness(
        files: impl Files + Sync,
        identity: Identity,
    ) -> Result<(Self, Stepper, Option<Ballot>), DiskError> {
        let path = files.path("");
        let notes = Notes::new(Metered::new(files.clone(), Traffic::default()), false);
        let (disk, stepper, ballot) = WitnessDisk::open_stepped(files, identity)?;
        let mut storage = Self::on_witness_disk(disk, notes, ballot, Path::new(&path));
        storage.tell_time(Ticks(0));
        Ok((storage, stepper, ballot))
    }

    fn on_witness_disk(
        disk: WitnessDisk,
        notes: Notes,
        ballot: Option<Ballot>,
        path: &Path,
    ) -> Self {
        if ballot.is_some_and(|ballot| ballot.is_repaired) {
            warn_of_repair(path);
        }
        Self::Witness(Box::new(Ballots::on(disk, notes)))
    }

    /// Sets the member's time in microseconds, by which slow and full disks are measured. Until the
    /// first call the storage reads the system's clock.
    #[inline]
    pub fn tell_time(&mut self, now: Ticks) {
        match self {
            Self::Memory(_) => {}
            Self::Background(background) => background.clock = Clock::Member(now),
            Self::Disk(timed) => {
                timed.clock = Clock::Member(now);
                timed.unsaved.check_progress(timed.clock);
            }
            Self::Witness(ballots) => ballots.clock = Clock::Member(now),
        }
    }

    /// Returns the writes completed since the last call.
    ///
    /// # Errors
    /// If a write has failed. The node must stop.
    pub fn take_news(&mut self) -> io::Result<News> {
        match self {
            Self::Memory(_) => Ok(News::default()),
            Self::Background(background) => background.take_news(),
            Self::Disk(timed) => timed.take_news().map_err(io::Error::other),
            Self::Witness(ballots) => ballots.take_news().map_err(io::Error::other),
        }
    }
}

impl HostStorage {
    /// Whether a datagram written since the last call lacks snapshot bytes that the disk has not
    /// delivered yet. It must not be sent. The node treats it as lost, and retransmits.
    pub(crate) const fn take_missing(&mut self) -> bool {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => false,
            Self::Disk(timed) => std::mem::replace(&mut timed.is_missing, false),
        }
    }

    /// Whether the disk has no space for a command, as opposed to being slow to allocate it.
    pub(crate) fn is_log_full(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.is_log_full())
    }

    /// See [`Disk::allow_long_log`].
    pub(crate) fn allow_long_log(&mut self, log_bytes: usize) {
        if let Self::Disk(timed) = self {
            timed.disk.allow_long_log(log_bytes as u64);
        }
    }

    /// See [`Disk::expect_checkpoints`].
    pub(crate) fn expect_checkpoints(&mut self, kept_bytes: u64) {
        if let Self::Disk(timed) = self {
            timed.disk.expect_checkpoints(kept_bytes);
        }
    }

    /// Returns a function that tells the directory's free space, if that is known.
    pub(crate) fn free_space(&self) -> impl Fn() -> Option<u64> + Send + Sync + use<> {
        let files =
            if let Self::Disk(timed) = self { Some(timed.notes.files().clone()) } else { None };
        move || files.as_ref()?.free()
    }

    /// Returns a function for a snapshot's thread to call before it fails with `Full`, if the
    /// cause is not a lack of space.
    pub(crate) fn snapshot_abandoner(&self) -> impl Fn() + Send + Sync + use<> {
        let abandon =
            if let Self::Disk(timed) = self { Some(timed.unsaved.abandoner()) } else { None };
        move || abandon.iter().for_each(|abandon| abandon())
    }

    /// Whether that was called for the latest snapshot.
    pub(crate) fn is_snapshot_abandoned(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.unsaved.is_abandoned())
    }

    /// The size of the last snapshot that the node has saved to its directory since its start.
    pub(crate) const fn saved_bytes(&self) -> u64 {
        if let Self::Disk(timed) = self { timed.saved_bytes } else { 0 }
    }

    /// Opens the last `bytes` of the directory's snapshot.
    pub(crate) fn end_of_snapshot(&self, bytes: u64) -> io::Result<impl Source + Send + use<>> {
        let Self::Disk(timed) = self else { return Err(io::ErrorKind::NotFound.into()) };
        timed.disk.reader_of_last(bytes).map_err(io::Error::other)
    }

    /// Whether the log may have been longer than the memory when the directory was opened.
    #[must_use]
    pub const fn needs_replay(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.disk.needs_replay()) || self.had_overflow()
    }

    /// Whether it is the directory of a server.
    pub(crate) const fn has_directory(&self) -> bool {
        matches!(self, Self::Disk(_))
    }

    /// Whether the snapshot of a long log is being written, and is not overdue.
    #[inline]
    pub(crate) fn is_saving_large_snapshot(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.unsaved.is_advancing(timed.clock) && timed.disk.keeps_long_log())
    }

    /// The small files of a member with a directory.
    pub(crate) fn notes(&mut self) -> Option<&mut Notes> {
        match self {
            Self::Memory(_) | Self::Background(_) => None,
            Self::Disk(timed) => Some(&mut timed.notes),
            Self::Witness(ballots) => ballots.notes.as_mut(),
        }
    }

    /// Frees a leader's snapshot that will not be completed.
    pub(crate) fn discard_staged(&mut self) {
        match self {
            Self::Memory(_) | Self::Witness(_) => {}
            Self::Background(background) => background.snapshots.discard_staged(),
            Self::Disk(timed) => timed.disk.discard_staged(),
        }
    }
}

impl HostStorage {
    /// Has each of the node's own snapshots restored before it is kept.
    pub(crate) fn verify_with(&mut self, verifier: Option<Verifier>) {
        match self {
            Self::Memory(_) | Self::Witness(_) => {}
            Self::Background(background) => background.verifier = verifier,
            Self::Disk(timed) => timed.verifier = verifier,
        }
    }
}

impl Background {
    fn take_news(&mut self) -> io::Result<News> {
        let saved = self.snapshots.take_saved()?;
        if let Some(saved) = saved {
            self.saving.stop(saved, self.clock, "in memory");
        }
        Ok(News { saved, ..News::default() })
    }

    fn save(&mut self, contents: Contents<'_>) -> Saving {
        let contents =
            &|sink: &mut dyn Sink| verifier::write(self.verifier.as_ref(), contents, sink);
        self.saving.start(self.clock, || self.snapshots.save(contents))
    }
}

impl Stopwatch {
    /// Times the part of a snapshot that blocks the node.
    fn start<T>(&mut self, clock: Clock, save: impl FnOnce() -> T) -> T {
        let (began, real) = (clock.now(), self.is_real.then(Instant::now));
        let saving = save();
        self.started = Some((began, real.map_or(Ticks(0), elapsed)));
        saving
    }

    /// Logs how long the node was blocked, and therefore silent.
    fn stop(&mut self, saved: SaveOutcome, clock: Clock, place: &str) {
        if let (Some((began, held)), SaveOutcome::Kept(summary)) = (self.started.take(), saved) {
            info!(
                "a snapshot of {} bytes is {place} after {}; the node was held for {}",
                summary.length,
                milliseconds(clock.now().since(began)),
                milliseconds(held)
            );
        }
    }
}

impl Timed {
    fn is_log_full(&self) -> bool {
        self.disk.room() < usize::from(DATAGRAM_BYTES) && self.disk.is_out_of_space()
    }

    /// Only the leader's next attempt shows whether there is space again, and there may be none.
    fn refuses_snapshot(&self) -> bool {
        self.refused_at.is_some() && self.clock.since(self.refused_at) < REFUSAL_DURATION
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        let staging = self.disk.gather(name, offset, bytes)?;
        // The first pieces are taken before a slow disk has said whether the file fits.
        if staging == Staging::NoRoom || offset >= 1 << 20 {
            self.refused_at = (staging == Staging::NoRoom).then(|| self.clock.now());
        }
        Ok(staging)
    }

    /// Reads from the current snapshot, waiting only briefly for the disk.
    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        match place {
            Place::Staged => self.disk.read_snapshot(place, offset, into),
            Place::Kept => {
                let read = self.disk.read_soon(offset, into);
                if let Err(DiskError::Io { file, error, .. }) = &read {
                    warn_of_damage(file, error);
                }
                self.is_missing |= !read?;
                Ok(())
            }
        }
    }

    /// See [`Disk::contents`].
    ///
    /// # Errors
    /// The snapshot cannot be opened.
    pub fn contents(&self, kept: &Kept) -> Result<impl Source + use<>, DiskError> {
        self.disk.contents(kept)
    }

    fn take_news(&mut self) -> Result<News, DiskError> {
        let news = self.disk.take_news()?;
        if let Some(saved) = news.saved {
            self.unsaved.on_outcome(saved == SaveOutcome::NoRoom, self.clock);
            self.saving.stop(saved, self.clock, "on the disk");
            if let SaveOutcome::Kept(summary) = saved {
                self.saved_bytes = summary.length;
                self.overflow.on_saved();
            }
        }
        if news.is_installed {
            self.unsaved.on_outcome(false, self.clock);
        }
        let is_full = self.unsaved.is_refused() || self.is_log_full() || self.refuses_snapshot();
        self.full_since = is_full.then(|| self.full_since.unwrap_or_else(|| self.clock.now()));
        if let Some(durable) = news.durable {
            self.unwritten.on_durable(durable, self.clock);
        }
        if self.disk.take_restore_progress() {
            self.unwritten.on_progress(self.clock);
        }
        self.unsaved.check_progress(self.clock);
        if news.is_installed
            && let Some(began) = self.installing.take()
        {
            let span = milliseconds(self.clock.now().since(began));
            info!("a snapshot of the leader is on the disk after {span}");
        }
        Ok(news)
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        let contents =
            &|sink: &mut dyn Sink| verifier::write(self.verifier.as_ref(), contents, sink);
        self.unsaved.on_begun();
        let saving =
            self.saving.start(self.clock, || self.disk.save_snapshot(snapshot, contents))?;
        self.overflow.on_submitted(snapshot.base.index);
        if matches!(saving, Saving::Submitted) {
            self.unsaved.on_submitted(self.clock);
        }
        Ok(saving)
    }
}

impl Storage for HostStorage {
    type Error = DiskError;

    fn is_durable(&self) -> bool {
        match self {
            Self::Memory(memory) => memory.is_durable(),
            Self::Background(_) => false,
            Self::Disk(timed) => timed.disk.is_durable(),
            Self::Witness(ballots) => ballots.is_durable(),
        }
    }

    fn room(&self) -> usize {
        match self {
            Self::Memory(memory) => memory.room(),
            Self::Background(_) | Self::Witness(_) => usize::MAX,
            Self::Disk(timed) => timed.disk.room(),
        }
    }

    fn is_out_of_space(&self) -> bool {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => true,
            Self::Disk(timed) => timed.disk.is_out_of_space(),
        }
    }

    #[inline]
    fn keeps_long_log(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.disk.keeps_long_log() || timed.overflow.is_allowed)
    }

    fn wants_snapshot(&self) -> bool {
        // During an overflow, its task decides when to try again.
        matches!(self, Self::Disk(timed) if timed.disk.wants_snapshot() && !timed.overflow.is_allowed)
    }

    fn floor(&self) -> Option<EntryId> {
        let Self::Disk(timed) = self else { return None };
        timed.disk.floor()
    }

    fn read_entries(&mut self, at: EntryId, upto: Index, limit: usize) -> StoredEntries<'_> {
        let Self::Disk(timed) = self else { return StoredEntries::Gone };
        timed.disk.read_entries(at, upto, limit)
    }

    fn report_followers(&mut self, held: Index, is_busy: bool) {
        let Self::Disk(timed) = self else { return };
        timed.disk.report_followers(held, is_busy);
        if let Some(DiskError::Io { file, error, .. }) = timed.disk.take_damage() {
            warn_of_damage(&file, &error);
        }
    }

    fn unwritten_for(&self) -> Ticks {
        match self {
            Self::Memory(_) | Self::Background(_) => Ticks(0),
            Self::Disk(timed) => {
                timed.unwritten.span(timed.clock).max(timed.unsaved.overdue_for(timed.clock))
            }
            Self::Witness(ballots) => ballots.unwritten_for(),
        }
    }

    fn full_for(&self) -> Ticks {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => Ticks(0),
            Self::Disk(timed) => timed.clock.since(timed.full_since),
        }
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, DiskError> {
        match self {
            Self::Memory(memory) => memory.persist(write, receipt).map_err(|never| match never {}),
            Self::Background(_) => Ok(Persisted::Done),
            Self::Disk(timed) => {
                timed.unwritten.hand_over(receipt, timed.clock);
                timed.disk.persist(write, receipt)
            }
            Self::Witness(ballots) => ballots.persist(write, receipt),
        }
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.save_snapshot(snapshot, contents).map_err(|never| match never {})
            }
            Self::Background(background) => {
                background.submitted_base = snapshot.base.index;
                Ok(background.save(contents))
            }
            Self::Disk(timed) => timed.save_snapshot(snapshot, contents),
            Self::Witness(_) => Ok(Saving::Done(SaveOutcome::NoRoom)),
        }
    }

    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.read_snapshot(place, offset, into).map_err(|never| match never {})
            }
            Self::Background(background) => {
                background.snapshots.read(place, offset, into);
                Ok(())
            }
            Self::Disk(timed) => timed.read_snapshot(place, offset, into),
            Self::Witness(_) => Ok(()),
        }
    }

    fn can_replace_snapshot(&self) -> bool {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => false,
            Self::Disk(timed) => timed.disk.can_replace_snapshot(),
        }
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.stage(name, offset, bytes).map_err(|never| match never {})
            }
            Self::Background(background) => Ok(background.snapshots.stage(name, offset, bytes)),
            Self::Disk(timed) => timed.stage(name, offset, bytes),
            Self::Witness(_) => Ok(Staging::NoRoom),
        }
    }

    fn refuses_snapshot(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.refuses_snapshot())
    }

    fn can_stage(&self) -> bool {
        !matches!(self, Self::Disk(timed) if !timed.disk.can_stage())
    }

    fn staged_checksum(&self) -> Option<u32> {
        let Self::Disk(timed) = self else { return None };
        timed.disk.staged_checksum()
    }

    fn defer_restore(&mut self, offset: u64, begin: &mut dyn FnMut() -> Option<Restorer>) -> bool {
        let Self::Disk(timed) = self else { return false };
        timed.disk.defer_restore(offset, begin)
    }

    fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<SaveOutcome, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.found(hard, snapshot, contents).map_err(|never| match never {})
            }
            Self::Background(_) | Self::Witness(_) => Ok(SaveOutcome::NoRoom),
            Self::Disk(timed) => {
                // This discards the outcome of a pending snapshot.
                timed.unsaved.on_outcome(false, timed.clock);
                timed.disk.found(hard, snapshot, contents)
            }
        }
    }

    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.install(snapshot, receipt).map_err(|never| match never {})
            }
            Self::Background(background) => {
                background.snapshots.install();
                Ok(Persisted::Done)
            }
            Self::Disk(timed) => {
                (timed.installing, timed.refused_at) = (Some(timed.clock.now()), None);
                timed.unwritten.hand_over(receipt, timed.clock);
                timed.disk.install(snapshot, receipt)
            }
            Self::Witness(_) => Ok(Persisted::Done),
        }
    }
}

fn warn_of_damage(file: &str, error: &dyn std::fmt::Display) {
    warn!(
        "{file} is damaged ({error}): this node writes a new snapshot from its memory. Check the disk"
    );
}

fn warn_of_repair(path: &Path) {
    warn!(
        "{}: rewrote a redundant record that was damaged or unfinished; nothing is lost. That is \
         normal after a crash; otherwise check the disk",
        path.display()
    );
}

fn milliseconds(span: Ticks) -> String {
    format!("{:.1} ms", Duration::from_micros(span.0).as_secs_f64() * 1000.0)
}

/// Locks a directory. Retries for a while if it is in use, since a node that was just stopped may
/// be about to release it.
pub(crate) fn take(path: &Path) -> Result<Directory, DiskError> {
    let deadline = Instant::now() + LOCK_LIMIT;
    loop {
        match Directory::take(path) {
            Err(DiskError::InUse(_)) if Instant::now() < deadline => thread::sleep(PAUSE),
            taken => return taken,
        }
    }
}

/// The folder in a directory in which a restore writes its files first.
pub const STAGING: &str = ".restore";
const REFUSAL_DURATION: Ticks = Ticks(15_000_000);
const LOCK_LIMIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(20);
