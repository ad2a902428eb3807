//! Synchronous writes to a directory. Data is durable when the call that writes it returns.

use std::collections::VecDeque;

use coracle::{Contents, EntryId, HardState, Incarnation, Index, Snapshot, Summary};

use crate::catalog::SharedCatalog;
use crate::end::EndFile;
use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::format::{Founding, Identity, Origin, RECORD_OVERHEAD, Slot, SnapshotHead};
use crate::log::{Log, MAX_STEPS, Reserve, SegmentStart, Tail};
use crate::names::{SNAPSHOT, SNAPSHOT_NEW, SPARE, STAGED, STATE, STATE_NEW, segment_name};
use crate::options::Options;
use crate::plan::{Outcome, Plan};
use crate::recovered::{Found, Load, Measured, Recovered, find};
use crate::retention::{Covered, FullSegment, Retention};
use crate::slots::Slots;
use crate::snapshot::CONTENTS_AT;

/// Writes that become durable together: the latest hard state, then runs of entries in order. Each
/// run replaces all entries from its first index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The hard state, if it has changed.
    pub hard: Option<HardState>,
    /// Encoded runs of entries, each with its first index.
    pub runs: Vec<(Index, Vec<u8>)>,
}

/// A directory, open for synchronous writing.
pub struct Medium<F: Files> {
    files: F,
    identity: Identity,
    reserve: Reserve<F>,
    end: EndFile<F>,
    /// None until the first hard state.
    written: Option<Written<F>>,
    /// Whether the last attempt to allocate the next segment found too little space.
    allocation_fell_short: bool,
    /// Whether the log that was opened has a long segment.
    was_long: bool,
    /// Segments that are still to be deleted. It is harmless if a crash keeps them or brings them back.
    obsolete: VecDeque<FullSegment>,
    covered: Covered,
    catalog: SharedCatalog,
}

struct Written<F: Files> {
    slots: Slots<F>,
    log: Log<F>,
}

impl<F: Files> Medium<F> {
    /// Opens an existing or empty directory. A torn record, which was never acknowledged, is
    /// removed. Everything else is durable when this returns.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub fn open(
        files: F,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Recovered), DiskError> {
        let (medium, recovered, _) = Self::recover(files, identity, options, Load::Always)?;
        Ok((medium, recovered))
    }

    pub(crate) fn recover(
        files: F,
        identity: Identity,
        options: Options,
        load: Load,
    ) -> Result<(Self, Recovered, Measured), DiskError> {
        let found = find(&files, load)?;
        if let Some(other) = found.recovered.identity.filter(|other| *other != identity) {
            let what = format!("it belongs to {}", other.contrast(identity));
            return Err(DiskError::Foreign { file: files.path(""), what });
        }
        let reserve = Reserve::new(files.clone(), options);
        let end = EndFile::new(files.clone());
        let was_long = found.is_long;
        let mut medium = Self {
            files,
            identity,
            reserve,
            end,
            written: None,
            allocation_fell_short: false,
            was_long,
            obsolete: VecDeque::new(),
            covered: Covered::default(),
            catalog: SharedCatalog::default(),
        };
        clear(&medium.files, &found.obsolete)?;
        let Found { recovered, measured, slot, is_far_trusted, tail, next, catalog, .. } = found;
        *medium.catalog.lock() = catalog;
        match slot {
            Some(slot) => {
                let slots = Slots::reopen(&medium.files, slot, is_far_trusted)?;
                medium.resume(slots, tail, next, recovered.base)?;
            }
            None => Slots::preallocate(&medium.files)?,
        }
        medium.reserve.prepare()?;
        if medium.written.is_none() {
            Slots::preallocate_far(&medium.files)?;
        }
        medium.settle()?;
        Ok((medium, recovered, measured))
    }

    fn resume(
        &mut self,
        mut slots: Slots<F>,
        tail: Option<Tail>,
        next: SegmentStart,
        base: EntryId,
    ) -> Result<(), DiskError> {
        let slot = slots.slot;
        let log = match tail {
            Some(tail) => Log::reopen(&self.files, tail)?,
            None => Log::begin(&mut self.reserve, next, slot.hard.incarnation, base)?,
        };
        if log.number() != slot.segment {
            slots.set_segment(log.number())?;
        }
        self.written = Some(Written { slots, log });
        Ok(())
    }

    /// Durably writes a batch.
    ///
    /// # Errors
    /// After any [`DiskError`], the batch must not be acknowledged, and the medium must not be used
    /// again.
    pub fn write(&mut self, batch: &Batch) -> Result<(), DiskError> {
        if let (Some(written), Some(hard)) = (&self.written, batch.hard)
            && hard.incarnation != written.slots.slot.hard.incarnation
        {
            self.reset()?;
        }
        let runs = &batch.runs;
        match (&mut self.written, batch.hard) {
            (Some(written), hard) => {
                if let Some(hard) = hard.filter(|hard| *hard != written.slots.slot.hard) {
                    written.slots.set_hard(hard)?;
                }
                written.log.append(runs, &mut self.reserve, &mut written.slots, &self.catalog)
            }
            (None, Some(hard)) => {
                let mut written = self.begin(hard)?;
                let done =
                    written.log.append(runs, &mut self.reserve, &mut written.slots, &self.catalog);
                self.written = Some(written);
                done
            }
            (None, None) => Ok(()),
        }
    }

    /// Returns the directory to its state before the first hard state, for a new incarnation. Only
    /// a node without entries may change its incarnation.
    fn reset(&mut self) -> Result<(), DiskError> {
        if self.last() != EntryId::default() {
            let error = std::io::ErrorKind::InvalidInput.into();
            return Err(DiskError::io(self.files.path(STATE), "given a new incarnation", error));
        }
        self.written = None;
        let renamed = self.files.rename(STATE, STATE_NEW);
        renamed.map_err(|error| DiskError::io(self.files.path(STATE), "renamed", error))?;
        self.sync_names()
    }

    /// Creates the log before the state file that refers to it.
    fn begin(&mut self, hard: HardState) -> Result<Written<F>, DiskError> {
        let first = SegmentStart::fresh(1);
        let log = Log::begin(&mut self.reserve, first, hard.incarnation, EntryId::default())?;
        let slot = Slot { sequence: 1, identity: self.identity, hard, segment: 1 };
        Ok(Written { slots: Slots::create(&self.files, slot)?, log })
    }

    /// Replaces the snapshot with one that `contents` writes, and deletes the segments that it
    /// fully covers. Returns its file, and the length and checksum of its contents. Returns `None`,
    /// and changes nothing, if there is no space.
    ///
    /// # Errors
    /// The old snapshot is intact after any [`DiskError`], but the medium must not be used again.
    pub fn save(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Option<(F::File, Summary)>, DiskError> {
        let Some(plan) = self.begin_save(snapshot)? else { return Ok(None) };
        let saved = plan.write(contents)?;
        if saved.is_some() {
            self.finish_save(&plan)?;
        }
        Ok(saved)
    }

    /// Starts saving a snapshot. Write its file with the returned plan, then call
    /// [`finish_save`](Self::finish_save). Returns `None` before the first hard state.
    ///
    /// Batches may be written and segments allocated meanwhile. The plan stays valid, because
    /// segments before the one that it names are never written again, and hold no entries after the
    /// base. Later writes cannot replace entries up to the base either, since those are applied.
    /// The named segment and all later ones are kept until the next snapshot is in place.
    ///
    /// # Errors
    /// After any [`DiskError`], the medium must not be used again.
    pub fn begin_save(&mut self, snapshot: &Snapshot<'_>) -> Result<Option<Plan<F>>, DiskError> {
        let Some(written) = &mut self.written else { return Ok(None) };
        written.log.settle()?;
        let segment = written.log.first_after(snapshot.base.index);
        let incarnation = written.slots.slot.hard.incarnation;
        Ok(Some(self.plan(snapshot, segment, incarnation, Origin::Own)))
    }

    /// Makes a written snapshot current, and deletes the segments that it fully covers.
    ///
    /// # Errors
    /// After any [`DiskError`], either the old snapshot is intact or the new one is in place, and
    /// the medium must not be used again. This also fails, changing nothing, if the log was
    /// restarted since [`begin_save`](Self::begin_save).
    pub fn finish_save(&mut self, plan: &Plan<F>) -> Result<(), DiskError> {
        self.switch_snapshot(plan)?;
        self.sweep_all()
    }

    /// Like `finish_save`, but leaves the covered segments to [`sweep`](Self::sweep).
    pub(crate) fn switch_snapshot(&mut self, plan: &Plan<F>) -> Result<(), DiskError> {
        let has_segment = |written: &Written<F>| written.log.has(plan.segment());
        if !self.written.as_ref().is_some_and(has_segment) {
            return Err(plan.fail("renamed", std::io::ErrorKind::InvalidInput.into()));
        }
        self.replace(SNAPSHOT_NEW)?;
        if let Some(written) = &mut self.written {
            self.covered.extend(written.log.take_before(plan.segment()));
        }
        self.release_covered();
        Ok(())
    }

    /// Leaves the covered segments that must go to [`sweep`](Self::sweep), and returns whether there are any.
    pub(crate) fn release_covered(&mut self) -> bool {
        let Some(written) = self.written.as_ref().filter(|_| self.released_at().is_some()) else {
            return false;
        };
        let segment_bytes = self.reserve.options.segment_bytes;
        let spare = match (self.reserve.retention.space, self.files.free()) {
            (None, _) => i128::MIN,
            (Some(_), None) => 0,
            // One batch may begin two segments, and those must still be long.
            (Some(space), Some(free)) => {
                let freed: u64 = self.obsolete.iter().map(|segment| segment.bytes).sum();
                i128::from(free) + i128::from(freed) - i128::from(space + 6 * segment_bytes)
            }
        };
        let released = self.covered.release(self.reserve.retention, written.log.bytes(), spare);
        let Some(last) = released.last() else { return false };
        self.catalog.lock().forget_before(last.number + 1);
        self.obsolete.extend(released);
        true
    }

    /// See [`Covered::released_at`].
    pub(crate) fn released_at(&self) -> Option<Index> {
        self.covered.released_at()
    }

    pub(crate) fn catalog(&self) -> SharedCatalog {
        self.catalog.clone()
    }

    /// Deletes obsolete segments of about the largest one's size in all, and returns whether more are left.
    pub(crate) fn sweep(&mut self) -> Result<bool, DiskError> {
        let mut left = MAX_STEPS * self.reserve.options.segment_bytes;
        while let Some(segment) = self.obsolete.pop_front_if(|_| left > 0) {
            remove(&self.files, &segment_name(segment.number))?;
            left = left.saturating_sub(segment.bytes);
        }
        Ok(!self.obsolete.is_empty())
    }

    fn sweep_all(&mut self) -> Result<(), DiskError> {
        while self.sweep()? {}
        Ok(())
    }

    /// Replaces all stored data with a new incarnation's hard state and a snapshot that `contents`
    /// writes, and restarts the log after it. Returns the snapshot's file, and the length and
    /// checksum of its contents. Returns `None`, and changes nothing, if there is no space.
    ///
    /// # Errors
    /// After any [`DiskError`], either the old state is intact or the new one is in place, and the
    /// medium must not be used again.
    pub fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Option<(F::File, Summary)>, DiskError> {
        let saved = self.found_summed(hard, snapshot, contents)?;
        Ok(saved.map(|(file, sums)| (file, sums.summary())))
    }

    /// Like `found`, but returns the checksum of each block.
    pub(crate) fn found_summed(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Outcome<F> {
        let Some(written) = &mut self.written else { return Ok(None) };
        written.log.settle()?;
        let number = written.log.number() + 1;
        let HardState { incarnation, epoch, term, .. } = *hard;
        let former = written.slots.slot.hard.incarnation;
        let origin = Origin::Founding(Founding { former, epoch, term });
        let plan = self.plan(snapshot, number, incarnation, origin);
        let saved = plan.write_summed(contents)?;
        if saved.is_some() {
            self.reserve.prepare()?;
            if self.reserve.left() == 0 {
                remove(&self.files, SNAPSHOT_NEW)?;
                return Ok(None);
            }
            // This rename is the commit point: the next start can finish the rest.
            self.replace(SNAPSHOT_NEW)?;
            if let Some(written) = &mut self.written {
                written.slots.set_hard(*hard)?;
            }
            self.restart_log_after(snapshot.base)?;
        }
        Ok(saved)
    }

    /// Deletes the log that the current snapshot replaces, and starts a new one after `base`. The
    /// next start does the same if it finds no segments.
    fn restart_log_after(&mut self, base: EntryId) -> Result<(), DiskError> {
        let Some(Written { mut slots, mut log }) = self.written.take() else { return Ok(()) };
        let number = log.number() + 1;
        self.catalog.lock().reset(base);
        self.obsolete.extend(self.covered.take_all());
        self.obsolete.extend(log.take_before(number));
        self.sweep_all()?;
        // A deleted file's space is freed only once it is closed, and the next segment may need it.
        drop(log);
        remove(&self.files, &segment_name(number - 1))?;
        let (next, incarnation) = (SegmentStart::fresh(number), slots.slot.hard.incarnation);
        let log = Log::begin(&mut self.reserve, next, incarnation, base)?;
        slots.set_segment(number)?;
        self.written = Some(Written { slots, log });
        Ok(())
    }

    /// Makes the completed staged file the snapshot, and restarts the log after it.
    ///
    /// # Errors
    /// After any [`DiskError`], either the old snapshot and entries are intact or the new snapshot
    /// is in place, and the medium must not be used again.
    pub fn install(
        &mut self,
        file: &F::File,
        snapshot: &Snapshot<'_>,
        (length, checksum): (u64, u32),
    ) -> Result<(), DiskError> {
        let fail = |doing| {
            let files = self.files.clone();
            move |error| DiskError::io(files.path(STAGED), doing, error)
        };
        let Some(written) = &mut self.written else { return Ok(()) };
        written.log.settle()?;
        let number = written.log.number() + 1;
        let incarnation = written.slots.slot.hard.incarnation;
        let plan = self.plan(snapshot, number, incarnation, Origin::Leader);
        let head = plan.encode(Summary { length, checksum });
        let head = head.ok_or_else(|| fail("written")(std::io::ErrorKind::InvalidData.into()))?;
        file.write_at(0, &head).map_err(fail("written"))?;
        file.set_length(CONTENTS_AT + length).map_err(fail("written"))?;
        file.sync().map_err(fail("synced"))?;
        // Reserve the new log's space first, so that nothing else takes it meanwhile.
        self.reserve.prepare()?;
        self.replace(STAGED)?;
        self.restart_log_after(snapshot.base)
    }

    /// The path of a file, for messages.
    pub(crate) fn path(&self, name: &str) -> String {
        self.files.path(name)
    }

    fn plan(
        &self,
        snapshot: &Snapshot<'_>,
        segment: u64,
        incarnation: Incarnation,
        origin: Origin,
    ) -> Plan<F> {
        let head = SnapshotHead {
            identity: self.identity,
            incarnation,
            applied: snapshot.applied,
            base: snapshot.base,
            configuration: snapshot.configuration,
            length: 0,
            checksum: 0,
            segment,
            origin,
            members: snapshot.members.bytes().to_vec(),
        };
        Plan::new(self.files.clone(), head)
    }

    fn replace(&self, name: &str) -> Result<(), DiskError> {
        let renamed = self.files.rename(name, SNAPSHOT);
        renamed.map_err(|error| DiskError::io(self.files.path(name), "renamed", error))?;
        self.sync_names()
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        let synced = self.files.sync_names();
        synced.map_err(|error| DiskError::io(self.files.path(""), "synced", error))
    }

    /// Records the log's end in a separate file, so that damage to the last batches is never
    /// mistaken for a torn write. Call it when idle, and before stopping.
    ///
    /// # Errors
    /// After any [`DiskError`], the medium must not be used again.
    pub fn settle(&mut self) -> Result<(), DiskError> {
        let unsettled = self.written.as_mut().filter(|it| !self.end.has_seen(it.log.end()));
        let Some(Written { log, .. }) = unsettled else { return Ok(()) };
        // On a full disk, fall back to the last record's mark.
        if self.end.record(log.end())? { Ok(()) } else { log.settle() }
    }

    /// Whether [`settle`](Self::settle) has nothing to do.
    pub fn is_settled(&self) -> bool {
        self.written.as_ref().is_none_or(|written| self.end.has_seen(written.log.end()))
    }

    /// Allocates or grows the next segment, if there is space.
    ///
    /// # Errors
    /// After any [`DiskError`], the medium must not be used again.
    pub fn prepare(&mut self) -> Result<(), DiskError> {
        self.reserve.prepare()?;
        self.allocation_fell_short = !self.is_prepared();
        Ok(())
    }

    /// Whether [`allocate`](Self::allocate) has work to do.
    pub(crate) fn is_running_low(&self) -> bool {
        !self.is_prepared() || self.room() < self.reserve.low_room()
    }

    /// Allocates the next segment early if space is plentiful, and otherwise when it is needed.
    /// A burst of commands that outruns the allocation is refused, and forces a snapshot.
    pub(crate) fn allocate(&mut self) -> Result<(), DiskError> {
        if !self.is_prepared() && self.release_covered() {
            self.sweep_all()?;
        }
        let is_due =
            !self.is_prepared() || self.is_running_low() && self.reserve.has_ample_space()?;
        if is_due { self.prepare() } else { Ok(()) }
    }

    /// Whether the file system has refused the space that is needed now.
    pub(crate) fn is_out_of_space(&self) -> bool {
        self.allocation_fell_short && !self.is_prepared()
    }

    /// Whether enough of the next segment is allocated for now.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        let options = &self.reserve.options;
        self.room() >= options.margin().max(options.entry_bytes)
    }

    /// The bytes of commands that are guaranteed to fit in one batch. Some further space is
    /// reserved for the cluster's own entries.
    #[must_use]
    pub fn room(&self) -> u64 {
        let current = self.written.as_ref().map_or(0, |written| written.log.left());
        let overhead = RECORD_OVERHEAD + self.reserve.options.entry_bytes;
        let usable =
            current.saturating_sub(overhead) + self.reserve.left().saturating_sub(overhead);
        usable.saturating_sub(self.reserve.options.margin())
    }

    /// Like `room`, after a leader's snapshot has replaced the log.
    pub(crate) fn room_after_install(&self) -> u64 {
        let overhead = RECORD_OVERHEAD + self.reserve.options.entry_bytes;
        let usable = self.reserve.left().saturating_sub(overhead);
        usable.saturating_sub(self.reserve.options.margin())
    }

    /// Sets whether new segments are long, and which covered ones stay.
    pub(crate) const fn set_retention(&mut self, retention: Retention) {
        self.reserve.retention = retention;
    }

    /// Whether the current segment belongs to a long log.
    pub(crate) fn is_long(&self) -> bool {
        self.written.as_ref().is_some_and(|written| written.log.is_long())
    }

    pub(crate) const fn was_long(&self) -> bool {
        self.was_long
    }

    /// The last entry written.
    #[must_use]
    pub fn last(&self) -> EntryId {
        self.written.as_ref().map_or_else(EntryId::default, |written| written.log.last())
    }
}

/// Deletes obsolete files left by a crash.
pub(crate) fn clear<F: Files>(files: &F, obsolete: &[u64]) -> Result<(), DiskError> {
    let sync_names =
        || files.sync_names().map_err(|error| DiskError::io(files.path(""), "synced", error));
    for name in [SNAPSHOT_NEW, STAGED, SPARE] {
        remove(files, name)?;
    }
    if !obsolete.is_empty() {
        // If the previous process was killed, the rename that made them obsolete may not be durable
        // yet.
        sync_names()?;
    }
    obsolete.iter().try_for_each(|number| remove(files, &segment_name(*number)))?;
    sync_names()
}
