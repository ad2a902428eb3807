//! The [`Storage`] implementation, backed by a writer thread.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle::internal::Restorer;
use coracle::{
    Contents, EntryId, HardState, Index, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot,
    SnapshotName, Source, Staging, Storage, StoredEntries, Write,
};

use crate::ahead::ReadAhead;
use crate::entries::EntryReader;
use crate::error::DiskError;
use crate::files::Files;
use crate::format::Identity;
use crate::growth::Growth;
use crate::medium::{Batch, Medium};
use crate::names::{SNAPSHOT, STAGED};
use crate::options::Options;
use crate::recovered::{Kept, Load, Recovered};
use crate::retention::Retention;
use crate::snapshot::{self, Blocks, SnapshotMeta, SnapshotReader};
use crate::spool::{FOREVER, Removal, StagingFile};
use crate::staged::Staged;
use crate::stepper::{Mode, Stepper};
use crate::sums::Sums;
use crate::writer::{self, Complete, Shared, Stepped};

/// Durable storage in a directory.
///
/// A background thread does the writing; the node's thread only copies bytes, even for snapshots.
/// [`take_news`](Self::take_news) reports which writes are durable. Saving the node's own snapshot
/// does not delay other writes. Dropping a `Disk` waits until everything submitted is written,
/// unless a write has failed or the disk is full.
///
/// Two [`Storage`] methods may block on the disk: [`stage`](Storage::stage), for a snapshot's first
/// piece, and [`read_snapshot`](Storage::read_snapshot), except for the first 4 MiB of a staged one. If the node must not block, call
/// [`gather`](Self::gather) and, for the kept snapshot, [`read_soon`](Self::read_soon) instead.
/// [`found`](Storage::found) always blocks.
pub struct Disk<F: Files> {
    pub(crate) files: F,
    shared: Arc<Shared<F, Receipt>>,
    thread: Option<JoinHandle<()>>,
    /// Present instead of the thread.
    stepper: Option<Stepper>,
    /// The node's current snapshot.
    kept: Option<KeptSnapshot<F>>,
    /// A snapshot that is being received.
    incoming: Option<Incoming<F>>,
    /// An abandoned snapshot. Its file must be gone before the next one is created.
    removal: Option<Removal>,
    pub(crate) entries: EntryReader<F>,
    growth: Growth,
    was_long: bool,
}

/// A snapshot that the node may send.
enum KeptSnapshot<F: Files> {
    File(ReadAhead<F::File>),
    /// A leader's snapshot that is being installed.
    Staged(Staged<F::File>),
}

struct Incoming<F: Files> {
    staged: Staged<F::File>,
    file: StagingFile<F>,
    restorer: Option<(u64, Restorer)>,
}

/// The work completed since the last call to [`Disk::take_news`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct News {
    /// The receipt of the last durable write, for [`coracle::Node::durable`].
    pub durable: Option<Receipt>,
    /// The result of saving the node's own snapshot, for [`coracle::Node::saved`]. Pass it on
    /// before the node next reads the kept snapshot.
    pub saved: Option<SaveOutcome>,
    /// Whether a leader's snapshot has become durable. The node learns that from its receipt.
    pub is_installed: bool,
}

impl<F: Files> Disk<F> {
    /// Opens an existing or empty directory. `wake` is called from another thread whenever
    /// `take_news` has something to report.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub fn open(
        files: F,
        identity: Identity,
        options: Options,
        wake: impl Fn() + Send + 'static,
    ) -> Result<(Self, Recovered), DiskError> {
        Self::open_loading(Load::Always, files, identity, options, wake)
    }

    /// Like [`open`](Self::open), but may leave the entries on the disk.
    pub(crate) fn open_loading(
        load: Load,
        files: F,
        identity: Identity,
        options: Options,
        wake: impl Fn() + Send + 'static,
    ) -> Result<(Self, Recovered), DiskError> {
        let (mut disk, recovered) = Self::recover(load, files, identity, options, Mode::Threaded)?;
        let writer = Arc::clone(&disk.shared);
        let thread = thread::Builder::new().name("disk".to_owned());
        let path = disk.files.path("");
        let thread = thread.spawn(move || {
            if catch_unwind(AssertUnwindSafe(|| writer.run(&wake))).is_err() {
                let panicked = io::Error::other("the writer thread panicked");
                writer.fail(DiskError::io(path, "written", panicked));
                wake();
            }
        });
        let thread =
            thread.map_err(|error| DiskError::io(disk.files.path(""), "written", error))?;
        disk.thread = Some(thread);
        Ok((disk, recovered))
    }

    /// Like [`open`](Self::open), but starts no thread: the [`Stepper`] writes.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub(crate) fn open_stepped(
        files: F,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Stepper, Recovered), DiskError> {
        Self::open_stepped_loading(Load::Always, files, identity, options)
    }

    /// Like [`open_stepped`](Self::open_stepped), but may leave the entries on the disk.
    pub(crate) fn open_stepped_loading(
        load: Load,
        files: F,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Stepper, Recovered), DiskError> {
        let (mut disk, recovered) = Self::recover(load, files, identity, options, Mode::Stepped)?;
        let stepper = Stepper::new(Stepped::new(Arc::clone(&disk.shared)));
        disk.stepper = Some(stepper.clone());
        Ok((disk, stepper, recovered))
    }

    fn recover(
        load: Load,
        files: F,
        identity: Identity,
        options: Options,
        mode: Mode,
    ) -> Result<(Self, Recovered), DiskError> {
        let (medium, recovered, measured) =
            Medium::recover(files.clone(), identity, options, load)?;
        let kept = match measured.sums {
            None => None,
            Some(sums) => {
                let (_, file) = snapshot::read_head(&files)?;
                Some(KeptSnapshot::File(ReadAhead::new((file, sums), mode)))
            }
        };
        let snapshot = recovered.snapshot.as_ref().map_or(0, |kept| kept.length);
        let logged = (measured.logged, recovered.last.index.since(recovered.base.index));
        let growth = Growth::new(snapshot, logged, medium.is_long());
        let entries = EntryReader::new(files.clone(), medium.catalog(), mode);
        let was_long = medium.was_long();
        let shared = Shared::new(medium, mode);
        let disk = Self {
            files,
            shared,
            thread: None,
            stepper: None,
            kept,
            incoming: None,
            removal: None,
            entries,
            growth,
            was_long,
        };
        Ok((disk, recovered))
    }

    /// Returns the work completed since the last call.
    ///
    /// # Errors
    /// If a write has failed. The node must stop.
    pub fn take_news(&mut self) -> Result<News, DiskError> {
        let (writer::News { durable, saved, installed }, is_long) = self.shared.take_news()?;
        self.growth.is_marked = is_long;
        let saved = saved.map(|saved| self.on_saved(saved));
        let is_installed = installed.is_some();
        if let Some(installed) = installed {
            self.replace_kept(KeptSnapshot::File(ReadAhead::new(installed, self.shared.mode)));
        }
        Ok(News { durable, saved, is_installed })
    }

    /// Switches reads to the new snapshot, just as the node learns of it.
    fn on_saved(&mut self, saved: Option<(F::File, Sums)>) -> SaveOutcome {
        let Some((file, sums)) = saved else {
            self.growth.on_refused();
            return SaveOutcome::NoRoom;
        };
        let summary = sums.summary();
        self.growth.on_saved(summary.length);
        self.replace_kept(KeptSnapshot::File(ReadAhead::new((file, sums), self.shared.mode)));
        SaveOutcome::Kept(summary)
    }

    fn replace_kept(&mut self, new: KeptSnapshot<F>) {
        if let Some(KeptSnapshot::File(old)) = self.kept.replace(new) {
            self.shared.close_file(old.into_file());
        }
    }

    /// Opens the recovered snapshot's contents, for [`coracle::Node::restore`]. They stay readable
    /// even if another snapshot replaces it.
    ///
    /// # Errors
    /// If the snapshot cannot be opened.
    pub fn contents(&self, kept: &Kept) -> Result<impl Source + use<F>, DiskError> {
        self.reader(kept)
    }

    /// Like [`contents`](Self::contents), but the reader can tell an I/O error from contents that
    /// the state machine rejects.
    ///
    /// # Errors
    /// If the snapshot cannot be opened.
    pub fn reader(&self, kept: &Kept) -> Result<SnapshotReader<F>, DiskError> {
        self.open_snapshot(kept.length)
    }

    fn open_snapshot(&self, length: u64) -> Result<SnapshotReader<F>, DiskError> {
        snapshot::open_snapshot(&self.files, length)
    }

    /// Like [`stage`](Storage::stage), but blocks for at most a few milliseconds, and only on the
    /// first piece. Pieces wait in memory while the disk is busy, so call it only if the disk
    /// [can stage](Storage::can_stage) one. If the snapshot is complete before a full disk is
    /// noticed, it is written once there is space.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn gather(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        let timeout = if self.is_staging(name) { Duration::ZERO } else { MAX_WAIT };
        self.stage_within(timeout, name, offset, bytes)
    }

    /// Whether a piece of this snapshot continues the staged one.
    fn is_staging(&self, name: SnapshotName) -> bool {
        self.incoming.as_ref().is_some_and(|it| it.staged.name == name && !it.staged.is_damaged())
    }

    fn stage_within(
        &mut self,
        timeout: Duration,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        if !self.is_staging(name) {
            self.discard_staged();
        }
        let incoming = self.incoming.get_or_insert_with(|| {
            let (before, mode) = (self.removal.take(), self.shared.mode);
            let file = StagingFile::create(&self.files, name.length, before, mode);
            Incoming { staged: Staged::new(name, Arc::clone(&file.spool)), file, restorer: None }
        });
        match incoming.file.outcome(timeout) {
            Ok(()) => {
                incoming.staged.put(offset, bytes);
                Ok(Staging::Kept)
            }
            Err(error) if error.is_full() => {
                self.discard_staged();
                Ok(Staging::NoRoom)
            }
            Err(error) => Err(error),
        }
    }

    /// Lets the log on disk outgrow the one in memory, whose capacity is `log_bytes`, whenever the
    /// snapshot is larger than that. Snapshots then cost in proportion to the entries.
    ///
    /// Call it again after each start.
    pub(crate) const fn allow_long_log(&mut self, log_bytes: u64) {
        self.growth.memory = Some(log_bytes);
    }

    /// Keeps a long log of up to `bytes` however small the snapshot is, and asks for a snapshot only
    /// to replace a damaged segment. Call [`allow_long_log`](Self::allow_long_log) too.
    pub(crate) fn expect_checkpoints(&mut self, bytes: u64) {
        self.growth.fixed_budget = Some(bytes);
        // The first segment begins before any entry is written.
        self.shared.want_long_log(self.growth.space_wanted(), self.growth.budget());
    }

    /// Opens the last `bytes` of the current snapshot, which must not be in the middle of its install.
    ///
    /// # Errors
    /// If the snapshot cannot be opened.
    pub(crate) fn reader_of_last(&self, bytes: u64) -> Result<SnapshotReader<F>, DiskError> {
        let length = self.growth.snapshot_bytes();
        let mut reader = self.open_snapshot(length)?;
        reader.reading.skip(length.saturating_sub(bytes));
        Ok(reader)
    }

    /// Whether the directory had a long log when it was opened. Its node must then be started with
    /// [`raft`](Self::raft) and [`Recovered::replay`], as [`start_node`](Disk::start_node) does.
    #[must_use]
    pub const fn needs_replay(&self) -> bool {
        self.was_long
    }

    /// The length of the current snapshot in bytes; zero without one.
    #[must_use]
    pub const fn snapshot_bytes(&self) -> u64 {
        self.growth.snapshot_bytes()
    }

    /// Whether the file system has refused space for the log's next segment. A slow disk can lack
    /// [`room`](Storage::room) too, until its queued writes are done.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        self.shared.is_out_of_space()
    }

    /// Frees the file and the memory of an abandoned incoming snapshot, without blocking. Call it
    /// only while [`coracle::Raft::is_receiving_snapshot`] is false, as
    /// [`tell_node`](Self::tell_node) does.
    pub(crate) fn discard_staged(&mut self) {
        if let Some(Incoming { staged, file, .. }) = self.incoming.take() {
            // The other thread must be the last to hold the file, which may be slow to close.
            drop(staged);
            let shared = Arc::clone(&self.shared);
            self.removal = Some(Removal::begin(file, shared.mode, move |error| shared.fail(error)));
        }
    }

    /// Whether the restore of a leader's snapshot has read more of it since the last call. Writes wait
    /// for that restore, so this tells a busy disk from one that hangs.
    #[must_use]
    pub(crate) fn take_restore_progress(&self) -> bool {
        matches!(&self.kept, Some(KeptSnapshot::Staged(staged)) if staged.take_progress())
    }

    /// Returns the reason that entries could not be read for a follower, once. The node carries on: the
    /// follower gets a snapshot, and a new one replaces the damaged segment.
    pub(crate) fn take_damage(&mut self) -> Option<DiskError> {
        self.entries.damage.take()
    }

    /// Whether the segments still hold the log that a leader's snapshot replaces.
    const fn is_installing(&self) -> bool {
        matches!(self.kept, Some(KeptSnapshot::Staged(_)))
    }

    /// Reads from the kept snapshot, blocking for at most a few milliseconds. Returns false on a
    /// timeout: `into` is then invalid, and the read continues in the background for a later call.
    ///
    /// # Errors
    /// If the snapshot is unreadable or corrupt. A new one can still be saved.
    pub fn read_soon(&mut self, offset: u64, into: &mut [u8]) -> Result<bool, DiskError> {
        let read = match &mut self.kept {
            Some(KeptSnapshot::File(file)) => file.read_within(MAX_WAIT, offset, into),
            Some(KeptSnapshot::Staged(staged)) => staged.read(offset, into).map(|()| true),
            None => Err(io::ErrorKind::NotFound.into()),
        };
        read.map_err(|error| DiskError::io(self.files.path(SNAPSHOT), "read", error))
    }
}

impl<F: Files> Storage for Disk<F> {
    type Error = DiskError;

    fn is_durable(&self) -> bool {
        true
    }

    fn room(&self) -> usize {
        usize::try_from(self.shared.room()).unwrap_or(usize::MAX)
    }

    #[inline]
    fn keeps_long_log(&self) -> bool {
        self.growth.is_long()
    }

    fn wants_snapshot(&self) -> bool {
        self.growth.is_snapshot_due()
    }

    fn floor(&self) -> Option<EntryId> {
        let mut floor = self.entries.floor();
        // The first segment may outlast a checkpoint. A blank member must not replay it, since the
        // checkpoint may have been taken so that a command can leave the program.
        if self.growth.fixed_budget.is_some() && self.growth.snapshot_bytes() > 0 {
            floor.index = floor.index.max(Index(1));
        }
        (!self.is_installing()).then_some(floor)
    }

    fn read_entries(&mut self, at: EntryId, upto: Index, limit: usize) -> StoredEntries<'_> {
        if self.is_installing() {
            return StoredEntries::Gone;
        }
        self.entries.read(at, upto, limit, MAX_WAIT)
    }

    fn report_followers(&mut self, held: Index, is_busy: bool) {
        self.growth.is_busy = is_busy;
        self.growth.is_damaged |= std::mem::take(&mut self.entries.has_found_damage);
        self.entries.release(held);
        self.shared.release(held);
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, DiskError> {
        let [front, back] = write.runs;
        let mut runs = Vec::with_capacity(1);
        if write.has_entries() {
            let mut run = Vec::with_capacity(front.len() + back.len());
            run.extend(front);
            run.extend(back);
            self.growth.on_logged(run.len() as u64, write.last.index.next().since(write.first));
            self.shared.want_long_log(self.growth.space_wanted(), self.growth.budget());
            runs.push((write.first, run));
        }
        self.shared.submit(Batch { hard: write.hard, runs }, receipt)?;
        Ok(Persisted::Submitted)
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        let mut blocks = Blocks::new();
        if contents(&mut blocks).is_err() {
            return Ok(Saving::Done(SaveOutcome::NoRoom));
        }
        // A repair keeps no older entry, which might share its segment with the damage.
        let base = if self.growth.is_damaged { snapshot.applied } else { snapshot.base };
        self.shared.save(SnapshotMeta::of(&Snapshot { base, ..*snapshot }), blocks)?;
        self.growth.on_submitted();
        Ok(Saving::Submitted)
    }

    fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<SaveOutcome, DiskError> {
        // All other writes to the directory must finish first.
        self.discard_staged();
        self.removal = None;
        self.stepper.iter().for_each(Stepper::flush);
        let saved = self.shared.after_all(|medium| {
            medium.set_retention(Retention::default());
            medium.found_summed(hard, snapshot, contents)
        })?;
        if let Some((_, sums)) = &saved {
            self.growth = Growth::new(sums.length(), (0, 0), false);
        }
        Ok(self.on_saved(saved))
    }

    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        let missing = io::ErrorKind::NotFound;
        let (name, read) = match (place, &mut self.kept, &mut self.incoming) {
            (Place::Kept, Some(KeptSnapshot::File(file)), _) => (SNAPSHOT, file.read(offset, into)),
            (Place::Kept, Some(KeptSnapshot::Staged(staged)), _) => {
                (SNAPSHOT, staged.read(offset, into))
            }
            (Place::Staged, _, Some(incoming)) => (STAGED, incoming.staged.read(offset, into)),
            (Place::Kept, None, _) => (SNAPSHOT, Err(missing.into())),
            (Place::Staged, _, None) => (STAGED, Err(missing.into())),
        };
        read.map_err(|error| DiskError::io(self.files.path(name), "read", error))
    }

    fn can_replace_snapshot(&self) -> bool {
        true
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        self.stage_within(FOREVER, name, offset, bytes)
    }

    fn can_stage(&self) -> bool {
        self.incoming.as_ref().is_none_or(|incoming| incoming.file.has_room())
    }

    fn staged_checksum(&self) -> Option<u32> {
        self.incoming.as_ref()?.staged.checksum()
    }

    fn defer_restore(&mut self, offset: u64, begin: &mut dyn FnMut() -> Option<Restorer>) -> bool {
        let Some(incoming) = &mut self.incoming else { return false };
        incoming.restorer = begin().map(|restorer| (offset, restorer));
        incoming.restorer.is_some()
    }

    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, DiskError> {
        let complete = self.incoming.take_if(|incoming| incoming.staged.is_complete());
        let Some(Incoming { staged, file, restorer }) = complete else {
            let error = io::ErrorKind::NotFound.into();
            return Err(DiskError::io(self.files.path(STAGED), "renamed", error));
        };
        // Close the old file first, so that its space is free when the log restarts.
        self.replace_kept(KeptSnapshot::Staged(staged.share()));
        self.growth.on_replaced(staged.name.length);
        self.shared.want_long_log(self.growth.space_wanted(), self.growth.budget());
        let meta = SnapshotMeta::of(snapshot);
        self.shared.install(Complete { staged, file, meta, restorer }, receipt)?;
        Ok(Persisted::Submitted)
    }
}

impl<F: Files> Drop for Disk<F> {
    fn drop(&mut self) {
        self.shared.close();
        if let Some(thread) = self.thread.take() {
            // A panic was already reported as a failure.
            let _ended = thread.join();
        }
    }
}

/// How long the node's thread may block. A healthy disk is faster than this.
const MAX_WAIT: Duration = Duration::from_millis(5);
