//! Snapshot writes. A crash leaves the old snapshot or the new one, never a mix.

use coracle::{Place, Receipt, SaveOutcome, Saving, SnapshotName, Summary};

use super::{Disk, DiskError, News, Snapshot, Work};

impl Disk {
    /// Replaces the snapshot, now or later, and then drops the entries up to its base.
    ///
    /// # Errors
    /// The node must stop; either the old or the new snapshot is intact.
    pub fn save(&mut self, snapshot: Snapshot, summary: Summary) -> Result<Saving, DiskError> {
        self.is_free("saved");
        let at_once = self.habits.is_memory || self.is_at_once();
        if self.habits.snapshot_is_barrier && !self.habits.is_memory {
            self.push(None, Work::Save(snapshot, summary));
        } else {
            self.aside = Some((snapshot, summary));
            // Number the pending save, so that a sync is scheduled for it.
            self.submitted += u64::from(!at_once);
        }
        self.is_saving = true;
        if self.habits.crash_in_write {
            return Err(DiskError::Crash);
        }
        if !at_once {
            return Ok(Saving::Submitted);
        }
        if self.aside.is_some() {
            self.save_aside();
        } else {
            self.flush(self.submitted);
        }
        let mut outcome = SaveOutcome::NoRoom;
        // The outcome is returned now, so do not report it again.
        self.untold.retain(|news| match news {
            News::Saved(news) => {
                outcome = *news;
                false
            }
            News::Durable(_) | News::Recorded(_) => true,
        });
        self.told(outcome);
        Ok(Saving::Done(outcome))
    }

    /// Completes the snapshot save that bypasses the journal.
    pub(super) fn save_aside(&mut self) {
        if let Some((snapshot, summary)) = self.aside.take() {
            self.keep(snapshot, summary);
        }
    }

    pub(super) fn keep(&mut self, snapshot: Snapshot, summary: Summary) {
        if snapshot.contents.len() as u64 > self.habits.snapshot_room {
            self.counts.too_large += 1;
            return self.untold.push(News::Saved(SaveOutcome::NoRoom));
        }
        self.counts.snapshots += 1;
        if self.durable.base() > snapshot.base || self.durable.applied() > snapshot.applied {
            self.complaint = Some("a snapshot is older than the one before".to_owned());
        }
        self.untold.push(News::Saved(SaveOutcome::Kept(summary)));
        // The node reads the previous snapshot until it is notified.
        let before = self.durable.snapshot.as_ref().map(|before| before.contents.clone());
        self.kept = self.kept.take().or(before);
        if let Some(witness) = &mut self.witness {
            witness.save(&snapshot);
        }
        self.durable.rebase(snapshot.base);
        self.durable.snapshot = Some(snapshot);
    }

    /// Records that the node was notified of a save's outcome.
    pub fn told(&mut self, outcome: SaveOutcome) {
        self.is_saving = false;
        if let SaveOutcome::Kept(_) = outcome {
            self.kept = None;
        }
    }

    /// Reads a part of a snapshot.
    ///
    /// # Errors
    /// The node must stop.
    pub fn read(&mut self, place: Place, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        let durable = self.durable.snapshot.as_ref().map(|snapshot| &snapshot.contents);
        let contents = match place {
            Place::Kept => self.kept.as_ref().or(durable),
            Place::Staged => self.staged.as_ref().map(|(_, contents)| contents),
        };
        let from = offset as usize;
        match contents.and_then(|contents| contents.get(from..from + into.len())) {
            Some(bytes) => into.copy_from_slice(bytes),
            None => {
                let length = into.len();
                self.complaint = Some(format!("no snapshot has {length} bytes at {offset}"));
            }
        }
        Ok(())
    }

    /// Stages a snapshot chunk. Returns whether it fits.
    ///
    /// # Errors
    /// The node must stop.
    pub fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<bool, DiskError> {
        if self.habits.crash_in_write {
            return Err(DiskError::Crash);
        }
        if self.is_installing() {
            self.complaint = Some("a piece is staged while a snapshot is installed".to_owned());
        }
        if name.length > self.habits.snapshot_room {
            self.counts.too_large += 1;
            self.staged = None;
            return Ok(false);
        }
        if self.staged.as_ref().is_none_or(|(of, _)| *of != name) {
            // Unwritten bytes do not read as zeros.
            self.staged = Some((name, vec![0xa5; name.length as usize]));
        }
        let is_damaged = self.habits.damaging > 0 && self.chance_of(self.habits.damaging);
        let Some((_, contents)) = &mut self.staged else { return Ok(false) };
        let from = offset as usize;
        match contents.get_mut(from..from + bytes.len()) {
            Some(to) => {
                to.copy_from_slice(bytes);
                if let Some(byte) = to.last_mut().filter(|_| is_damaged) {
                    *byte ^= 1;
                    self.counts.damaged += 1;
                }
            }
            None => self.complaint = Some("a piece lies outside its snapshot".to_owned()),
        }
        Ok(true)
    }

    /// Replaces the kept snapshot and all entries with the staged snapshot, and returns whether
    /// that has completed. If not, the receipt is returned on completion.
    ///
    /// # Errors
    /// The node must stop; the disk holds either the old or the new state.
    pub fn install(&mut self, snapshot: Snapshot, receipt: Receipt) -> Result<bool, DiskError> {
        self.is_free("installed");
        let Some((name, contents)) = self.staged.take() else {
            self.complaint = Some("nothing is staged".to_owned());
            return Ok(true);
        };
        if name.last != snapshot.applied || self.durable.applied() > snapshot.applied {
            self.complaint = Some(format!("{name:?} is installed as {:?}", snapshot.applied));
        }
        self.kept = Some(contents.clone());
        if self.habits.is_memory {
            self.replace(Snapshot { contents, ..snapshot });
            return Ok(true);
        }
        let at_once = self.is_at_once();
        self.push(Some(receipt), Work::Install(Snapshot { contents, ..snapshot }));
        self.begin(at_once)
    }

    pub(super) fn replace(&mut self, snapshot: Snapshot) {
        self.counts.installed += 1;
        if let Some(witness) = &mut self.witness {
            witness.install(&snapshot);
        }
        self.durable.replace(snapshot);
    }

    /// Checks that the node replaces one snapshot at a time.
    fn is_free(&mut self, done: &str) {
        if self.is_saving || self.is_installing() {
            self.complaint = Some(format!("a snapshot is {done} while another is on its way"));
        }
    }

    fn is_installing(&self) -> bool {
        self.journal.iter().any(|record| matches!(record.work, Work::Install(_)))
    }

    /// Counts the snapshot operations that a power loss interrupts.
    pub(super) fn count_cut_short(&mut self) {
        let is_save = |record: &super::Submitted| matches!(record.work, Work::Save(..));
        let saves = self.journal.iter().any(is_save) || self.aside.is_some();
        self.counts.saves_cut_short += u64::from(saves);
        self.counts.installs_cut_short += u64::from(self.is_installing());
    }
}
