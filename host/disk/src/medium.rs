//! A directory that is written to, one thing at a time. When a call returns, its data is durable.

use coracle::{Contents, EntryId, HardState, Incarnation, Index, Snapshot, Summary};

use crate::end::EndFile;
use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::format::{
    Founding, Identity, Origin, RECORD_OVERHEAD, SEGMENT_HEAD_BYTES, Slot, SnapshotHead,
};
use crate::log::{Log, Reserve, SegmentStart, Tail};
use crate::names::{SNAPSHOT, SNAPSHOT_NEW, SPARE, STAGED, STATE, STATE_NEW, segment_name};
use crate::options::Options;
use crate::plan::{Outcome, Plan};
use crate::recovered::{Found, Recovered, find};
use crate::slots::Slots;
use crate::snapshot::CONTENTS_AT;

/// Writes that become durable together: the last hard state, then runs of entries in order. Each
/// run replaces all entries from its index on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The hard state, if it has changed.
    pub hard: Option<HardState>,
    /// Runs of entries, each with the index of its first one.
    pub runs: Vec<(Index, Vec<u8>)>,
}

/// A directory that is written to.
pub struct Medium<F: Files> {
    files: F,
    identity: Identity,
    reserve: Reserve<F>,
    end: EndFile<F>,
    /// None until the first hard state.
    written: Option<Written<F>>,
}

struct Written<F: Files> {
    slots: Slots<F>,
    log: Log<F>,
}

impl<F: Files> Medium<F> {
    /// Continues with what a directory holds, or begins in an empty one. A record that was never
    /// acknowledged is removed; everything else is durable when this returns.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless the system refused a write.
    pub fn open(
        files: F,
        identity: Identity,
        options: Options,
    ) -> Result<(Self, Recovered), DiskError> {
        let found = find(&files)?;
        if let Some(other) = found.recovered.identity.filter(|other| *other != identity) {
            let what = format!("it belongs to {}", other.contrast(identity));
            return Err(DiskError::Foreign { file: files.path(""), what });
        }
        let reserve = Reserve::new(files.clone(), options);
        let end = EndFile::new(files.clone());
        let mut medium = Self { files, identity, reserve, end, written: None };
        clear(&medium.files, &found.void)?;
        let Found { recovered, slot, is_far_trusted, tail, next, .. } = found;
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
        Ok((medium, recovered))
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

    /// Writes a batch.
    ///
    /// # Errors
    /// [`DiskError`]: nothing of it must be acknowledged, and the medium must not be used any more.
    pub fn write(&mut self, batch: &Batch) -> Result<(), DiskError> {
        if let (Some(written), Some(hard)) = (&self.written, batch.hard)
            && hard.incarnation != written.slots.slot.hard.incarnation
        {
            self.reset()?;
        }
        let runs = batch.runs.iter().map(|(first, run)| (*first, run.as_slice()));
        match (&mut self.written, batch.hard) {
            (Some(written), hard) => {
                if let Some(hard) = hard.filter(|hard| *hard != written.slots.slot.hard) {
                    written.slots.set_hard(hard)?;
                }
                written.log.append(runs, &mut self.reserve, &mut written.slots)
            }
            (None, Some(hard)) => {
                let mut written = self.begin(hard)?;
                let done = written.log.append(runs, &mut self.reserve, &mut written.slots);
                self.written = Some(written);
                done
            }
            (None, None) => Ok(()),
        }
    }

    /// The node goes on under another incarnation, which only one does that holds no entry: the
    /// directory is as it was before the first hard state.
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

    /// The log is there before the state that counts on it.
    fn begin(&mut self, hard: HardState) -> Result<Written<F>, DiskError> {
        let first = SegmentStart::fresh(1);
        let log = Log::begin(&mut self.reserve, first, hard.incarnation, EntryId::default())?;
        let slot = Slot { sequence: 1, identity: self.identity, hard, segment: 1 };
        Ok(Written { slots: Slots::create(&self.files, slot)?, log })
    }

    /// Replaces the snapshot by one that `contents` writes, and deletes segments that it covers
    /// completely. Returns its file, with the length and checksum of the contents; `None` if there
    /// is no room, and then nothing has changed.
    ///
    /// # Errors
    /// [`DiskError`]: the old snapshot is intact, and the medium must not be used any more.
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

    /// Begins to save a snapshot. Write its file with the plan that this returns, then call
    /// [`finish_save`](Self::finish_save). `None` before the first hard state.
    ///
    /// Batches may be written meanwhile, and segments be allocated. The plan stays valid: segments
    /// before the one that it names are never written to again, and have no entry behind the base.
    /// Later writes replace no entry up to the base either, since those are applied. All segments
    /// from the named one on are kept until the next snapshot is in place.
    ///
    /// # Errors
    /// [`DiskError`]: the medium must not be used any more.
    pub fn begin_save(&mut self, snapshot: &Snapshot<'_>) -> Result<Option<Plan<F>>, DiskError> {
        let Some(written) = &mut self.written else { return Ok(None) };
        written.log.settle()?;
        let segment = written.log.first_after(snapshot.base.index);
        let incarnation = written.slots.slot.hard.incarnation;
        Ok(Some(self.plan(snapshot, segment, incarnation, Origin::Own)))
    }

    /// Puts a snapshot in place whose file is written, and deletes segments that it covers
    /// completely.
    ///
    /// # Errors
    /// [`DiskError`]: the old snapshot is intact, or the new one is in place; the medium must not
    /// be used any more. It is also an error when the log was begun anew since
    /// [`begin_save`](Self::begin_save); then nothing has changed.
    pub fn finish_save(&mut self, plan: &Plan<F>) -> Result<(), DiskError> {
        let is_there = |written: &Written<F>| written.log.has(plan.segment());
        if !self.written.as_ref().is_some_and(is_there) {
            return Err(plan.fail("renamed", std::io::ErrorKind::InvalidInput.into()));
        }
        self.replace(SNAPSHOT_NEW)?;
        let written = self.written.as_mut();
        written.map_or(Ok(()), |written| written.log.drop_before(plan.segment()))
    }

    /// Replaces everything that is stored by a hard state of a new incarnation and a snapshot that
    /// `contents` writes, and begins the log anew behind it. Returns the snapshot's file, with the
    /// length and checksum of the contents; `None` if there is no room, and then nothing has
    /// changed.
    ///
    /// # Errors
    /// [`DiskError`]: the old state is intact, or the new one is in place; the medium must not be
    /// used any more.
    pub fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Option<(F::File, Summary)>, DiskError> {
        let saved = self.found_summed(hard, snapshot, contents)?;
        Ok(saved.map(|(file, sums)| (file, sums.summary())))
    }

    /// The same, with the checksum of each block.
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
            // With this name everything is done that the next start could not do.
            self.replace(SNAPSHOT_NEW)?;
            if let Some(written) = &mut self.written {
                written.slots.set_hard(*hard)?;
            }
            self.restart_log_after(snapshot.base)?;
        }
        Ok(saved)
    }

    /// Drops what a snapshot stands for that is there, and begins the log anew behind it: the next
    /// start does the same where there are no segments.
    fn restart_log_after(&mut self, base: EntryId) -> Result<(), DiskError> {
        let Some(Written { mut slots, mut log }) = self.written.take() else { return Ok(()) };
        let number = log.number() + 1;
        log.drop_before(number)?;
        // The system has the room of a file back when nobody has it open, and the next segment may
        // need it.
        drop(log);
        remove(&self.files, &segment_name(number - 1))?;
        let (next, incarnation) = (SegmentStart::fresh(number), slots.slot.hard.incarnation);
        let log = Log::begin(&mut self.reserve, next, incarnation, base)?;
        slots.set_segment(number)?;
        self.written = Some(Written { slots, log });
        Ok(())
    }

    /// Makes the staged file, whose contents are complete, the snapshot, and begins the log anew
    /// behind it.
    ///
    /// # Errors
    /// [`DiskError`]: the old snapshot and the entries are intact, or the new one is there; the
    /// medium must not be used any more.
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
        // If there is room for what the log needs, nobody else takes it before that is begun.
        self.reserve.prepare()?;
        self.replace(STAGED)?;
        self.restart_log_after(snapshot.base)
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

    /// Records where the log ends, in a file of its own. Then damage to the last batches is never
    /// mistaken for a write that a crash has interrupted. Call it when idle and before a stop.
    ///
    /// # Errors
    /// [`DiskError`]: the medium must not be used any more.
    pub fn settle(&mut self) -> Result<(), DiskError> {
        let unsettled = self.written.as_mut().filter(|it| !self.end.has_seen(it.log.end()));
        let Some(Written { log, .. }) = unsettled else { return Ok(()) };
        // On a full disk the mark behind the last record has to do.
        if self.end.record(log.end())? { Ok(()) } else { log.settle() }
    }

    /// Whether this is already done.
    pub fn is_settled(&self) -> bool {
        self.written.as_ref().is_none_or(|written| self.end.has_seen(written.log.end()))
    }

    /// Allocates the next segment, or more of it, if there is room.
    ///
    /// # Errors
    /// [`DiskError`]: the medium must not be used any more.
    pub fn prepare(&mut self) -> Result<(), DiskError> {
        self.reserve.prepare()
    }

    /// Whether enough of the next segment is allocated for now.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        self.room() >= self.reserve.options.margin()
    }

    /// How many more bytes of commands certainly fit, if they come in one batch. Some room beside
    /// that is reserved for entries that a cluster needs without any command.
    #[must_use]
    pub fn room(&self) -> u64 {
        let here = self.written.as_ref().map_or(0, |written| written.log.left());
        let waste = RECORD_OVERHEAD + self.reserve.options.entry_bytes;
        let usable = here.saturating_sub(waste) + self.reserve.left().saturating_sub(waste);
        usable.saturating_sub(self.reserve.options.margin())
    }

    /// The same when a snapshot of a leader will have taken the place of the log.
    pub(crate) fn room_after_install(&self) -> u64 {
        let waste = RECORD_OVERHEAD + self.reserve.options.entry_bytes;
        let usable = self.reserve.left().saturating_sub(waste);
        usable.saturating_sub(self.reserve.options.margin())
    }

    /// The last entry that was written.
    #[must_use]
    pub fn last(&self) -> EntryId {
        self.written.as_ref().map_or_else(EntryId::default, |written| written.log.last())
    }
}

/// Takes away what a crash has left behind and nobody needs.
pub(crate) fn clear<F: Files>(files: &F, void: &[u64]) -> Result<(), DiskError> {
    let sync_names =
        || files.sync_names().map_err(|error| DiskError::io(files.path(""), "synced", error));
    for name in [SNAPSHOT_NEW, STAGED, SPARE] {
        remove(files, name)?;
    }
    if !void.is_empty() {
        // The rename that made them void may not be durable yet, if its process was killed.
        sync_names()?;
    }
    void.iter().try_for_each(|number| remove(files, &segment_name(*number)))?;
    sync_names()
}
