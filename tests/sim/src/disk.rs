//! A node's disk. Writes become durable after a delay. A crash loses the pending writes from an
//! arbitrary record onwards, and may tear that record.

mod durable;
mod record;
mod snapshots;
mod witness;

pub use durable::{Durable, Snapshot};
pub use record::Record;
pub use witness::Witness;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use coracle::{
    EntryId, Epoch, HardState, Incarnation, Index, MemberId, Receipt, SaveOutcome, SnapshotName,
    Summary, Write,
};

use crate::chance::Chance;
use crate::entries::{Known, walk};

/// One disk: its durable state and pending records.
#[derive(Debug, Default)]
pub struct Disk {
    /// State that survives any crash.
    durable: Durable,
    /// The contents of this node's earlier, lost disks.
    graves: Vec<Durable>,
    /// The node's own directory, while it runs from a wrong one.
    own: Option<Durable>,
    /// Pending writes, in order. A crash may lose them.
    pub(crate) journal: VecDeque<Submitted>,
    /// Total records that have entered the journal, and that have left it.
    pub(crate) submitted: u64,
    pub(crate) synced: u64,
    /// A snapshot being saved independently of the journal.
    aside: Option<(Snapshot, Summary)>,
    /// Whether the node is waiting for the outcome of a snapshot save.
    is_saving: bool,
    /// The snapshot that the node still reads, if it differs from the durable one.
    kept: Option<Vec<u8>>,
    /// The snapshot being received; a crash loses it.
    staged: Option<(SnapshotName, Vec<u8>)>,
    /// Completions not yet reported to the node.
    untold: Vec<News>,
    /// Describes a request that a correct node never makes, if there was one.
    complaint: Option<String>,
    /// An optional observer of durable writes.
    pub(crate) witness: Option<Box<dyn Witness>>,
    /// Behaviour settings.
    pub habits: Habits,
    /// Disk statistics.
    pub counts: DiskCounts,
    chance: Option<Chance>,
}

/// Behaviour settings of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Habits {
    /// How many writes per thousand complete synchronously.
    pub at_once: u64,
    /// Whether the hard state is written before the entries. Otherwise, entries may survive whose
    /// term is later than the hard state's.
    pub hard_first: bool,
    /// Whether pending writes are merged, as in a directory: the newest hard state may survive
    /// without the entries submitted before it.
    pub merges: bool,
    /// Whether a snapshot save waits for all earlier writes.
    pub snapshot_is_barrier: bool,
    /// How many writes in a thousand fail.
    pub failing: u64,
    /// The maximum size of a snapshot, in bytes.
    pub snapshot_room: u64,
    /// Whether it hangs: no write completes synchronously, regardless of `at_once`.
    pub hangs: bool,
    /// Whether it has no space for commands.
    pub is_full: bool,
    /// How many chunks per thousand of a leader's snapshot it corrupts.
    pub damaging: u64,
    /// Whether a crash interrupts the next write.
    pub crash_in_write: bool,
    /// Whether this models the node's memory instead of a disk. Only images of it outlive a
    /// process.
    pub is_memory: bool,
    /// Whether it belongs to a witness, which stores only the id of the last entry seen.
    pub is_witness: bool,
}

/// Statistics of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCounts {
    /// Writes.
    pub writes: u64,
    /// Records that partly survived a crash.
    pub torn: u64,
    /// Records lost entirely.
    pub lost: u64,
    /// Entries that survived without the hard state that was written with them.
    pub unconfirmed: u64,
    /// Snapshots saved.
    pub snapshots: u64,
    /// Snapshots installed.
    pub installed: u64,
    /// Snapshot saves interrupted by power loss.
    pub saves_cut_short: u64,
    /// Snapshot installs interrupted by power loss.
    pub installs_cut_short: u64,
    /// Snapshot chunks corrupted.
    pub damaged: u64,
    /// Snapshots that did not fit.
    pub too_large: u64,
    /// Writes refused.
    pub failed: u64,
}

/// Why a write failed. The node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskError {
    /// Power was lost during the write.
    Crash,
    /// The medium returned an error.
    Refused,
}

/// A pending operation and the receipt to return when it completes.
#[derive(Debug)]
pub(crate) struct Submitted {
    receipt: Option<Receipt>,
    work: Work,
}

#[derive(Debug)]
enum Work {
    Write(Entries),
    Save(Snapshot, Summary),
    Install(Snapshot),
    Record(Record),
}

/// A write of a hard state and entries.
#[derive(Debug)]
struct Entries {
    hard: Option<HardState>,
    first: Index,
    run: Vec<u8>,
    /// The last entry that a witness has seen.
    seen: Option<EntryId>,
}

/// A completion reported to the node.
#[derive(Clone, Copy, Debug)]
pub enum News {
    /// The write with this receipt is durable.
    Durable(Receipt),
    /// The outcome of a snapshot save.
    Saved(SaveOutcome),
    /// The record of a small witness with this number is durable.
    Recorded(u64),
}

impl Disk {
    /// The state that survives any crash.
    #[must_use]
    pub const fn durable(&self) -> &Durable {
        &self.durable
    }

    /// Whether this member's disk holds the entry, or held it when the disk was lost. Either way it
    /// was durable as far as any node could know.
    #[must_use]
    pub fn has_held(&self, member: MemberId, epoch: Epoch, entry: Known) -> bool {
        self.graves.iter().chain(&self.own).chain([&self.durable]).any(|durable| {
            let hard = durable.hard.unwrap_or_default();
            hard.incarnation == member.incarnation && hard.epoch == epoch && durable.holds(entry)
        })
    }

    /// The last entry that this member durably saw as a witness, including on lost disks.
    #[must_use]
    pub fn has_seen(&self, member: MemberId, epoch: Epoch) -> Option<EntryId> {
        let all = self.graves.iter().chain([&self.durable]);
        let its = all.filter(|durable| {
            let hard = durable.hard.unwrap_or_default();
            hard.incarnation == member.incarnation && hard.epoch == epoch
        });
        its.filter_map(|durable| durable.seen).max()
    }

    /// Every incarnation that has stored anything here.
    #[must_use]
    pub fn incarnations(&self) -> Vec<Incarnation> {
        let all = self.graves.iter().chain(&self.own).chain([&self.durable]);
        all.filter_map(|durable| durable.hard).map(|hard| hard.incarnation).collect()
    }

    /// Takes the description of an invalid request, if the node made one.
    pub const fn take_complaint(&mut self) -> Option<String> {
        self.complaint.take()
    }

    /// Returns whether any write or completion is pending, and the number of the last record.
    #[must_use]
    pub fn pending(&self) -> (bool, u64) {
        let is_pending =
            !self.journal.is_empty() || self.aside.is_some() || !self.untold.is_empty();
        (is_pending, self.submitted)
    }

    /// Makes all records up to `upto` durable, and returns the completions to report.
    pub fn sync(&mut self, upto: u64) -> Vec<News> {
        if self.aside.is_some() {
            self.save_aside();
            self.synced += 1;
        }
        self.flush(upto);
        std::mem::take(&mut self.untold)
    }

    fn flush(&mut self, upto: u64) {
        while self.synced < upto {
            let Some(submitted) = self.journal.pop_front() else { break };
            self.synced += 1;
            match submitted.work {
                Work::Write(entries) => self.store(&entries, usize::MAX, true),
                Work::Save(snapshot, summary) => self.keep(snapshot, summary),
                Work::Install(snapshot) => self.replace(snapshot),
                Work::Record(record) => self.keep_record(record),
            }
            self.untold.extend(submitted.receipt.map(News::Durable));
        }
    }

    /// Makes the first `entries` of a record durable, and its hard state if `with_hard`.
    fn store(&mut self, record: &Entries, entries: usize, with_hard: bool) {
        if let Some(witness) = &mut self.witness {
            let stored = walk(&record.run, record.first).take(entries).flatten();
            let length: usize = stored.map(|(_, bytes)| bytes.len()).sum();
            let hard = record.hard.filter(|_| with_hard);
            witness.write(hard, record.first, &record.run[..length]);
        }
        let epoch = |hard: Option<HardState>| hard.map(|hard| hard.epoch);
        let is_other = record.hard.is_some() && epoch(record.hard) != epoch(self.durable.hard);
        if self.habits.is_memory && with_hard && is_other {
            // A node that starts over keeps no entries from the epoch that it left.
            self.durable.truncate(0);
        }
        self.durable.store(record, entries, with_hard);
    }

    fn push(&mut self, receipt: Option<Receipt>, work: Work) {
        self.journal.push_back(Submitted { receipt, work });
        self.submitted += 1;
    }

    /// Simulates power loss: a random number of records survive, and perhaps part of the next.
    pub fn crash(&mut self) {
        let Some(mut chance) = self.chance.take() else { return };
        self.count_cut_short();
        if self.aside.is_some() && chance.coin() {
            self.save_aside();
        }
        let survivors = chance.between(0, self.journal.len() as u64);
        self.flush(self.synced + survivors);
        // Only entry writes can be torn; snapshots are replaced atomically.
        if let Some(Submitted { work: Work::Write(entries), .. }) = self.journal.front() {
            let hard_first = self.habits.hard_first;
            let kept = chance.place(walk(&entries.run, entries.first).count() + 1);
            if chance.coin()
                && (kept > 0 || (hard_first && entries.hard.is_some()))
                && let Some(Submitted { work: Work::Write(entries), .. }) = self.journal.pop_front()
            {
                self.store(&entries, kept, hard_first);
                self.counts.torn += 1;
            }
        }
        if self.habits.merges && !self.habits.is_witness && chance.coin() {
            self.keep_newest_hard_state();
        }
        self.lose();
        self.chance = Some(chance);
    }

    fn keep_newest_hard_state(&mut self) {
        let writes = self.journal.iter().map_while(|submitted| match &submitted.work {
            Work::Write(entries) => Some(entries),
            Work::Save(..) | Work::Install(_) | Work::Record(_) => None,
        });
        if let Some(hard) = writes.filter_map(|entries| entries.hard).last() {
            let first = self.durable.end().next();
            self.store(&Entries { hard: Some(hard), first, run: Vec::new(), seen: None }, 0, true);
        }
    }

    /// Discards pending writes and unreported completions.
    pub(crate) fn lose(&mut self) {
        self.counts.lost += self.journal.len() as u64;
        self.journal.clear();
        (self.aside, self.is_saving) = (None, false);
        (self.staged, self.kept) = (None, None);
        self.synced = self.submitted;
        self.untold.clear();
        self.habits.crash_in_write = false;
    }

    /// Truncates entries whose term is later than the hard state's, as at startup. They were never
    /// acknowledged.
    pub fn cut_unconfirmed(&mut self) {
        let hard = self.durable.hard.unwrap_or_default();
        let confirmed =
            self.durable.entries().iter().take_while(|known| known.id.term <= hard.term);
        let confirmed = confirmed.count();
        self.counts.unconfirmed += (self.durable.entries().len() - confirmed) as u64;
        self.durable.truncate(confirmed);
    }

    /// Records the image that an exiting node leaves. It holds all of the node's memory, regardless
    /// of earlier writes.
    pub fn remember(&mut self, hard: HardState, last: Index, entries: &[Known]) {
        self.durable.remember(hard, last, entries);
    }

    /// Notifies the observer that a node starts from the durable state.
    ///
    /// # Errors
    /// If the observer disagrees with that state.
    pub fn ask_witness(&mut self) -> Result<(), String> {
        self.witness.as_mut().map_or(Ok(()), |witness| witness.start(&self.durable))
    }

    /// Whether this disk replaced a lost one.
    #[must_use]
    pub fn is_replacement(&self) -> bool {
        !self.graves.is_empty()
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        self.graves.push(std::mem::take(&mut self.durable));
        if let Some(witness) = &mut self.witness {
            witness.wipe();
        }
        self.journal.clear();
        (self.aside, self.is_saving, self.kept) = (None, false, None);
        self.untold.clear();
        self.synced = self.submitted;
    }

    /// Rolls the disk back to an earlier image.
    pub fn restore(&mut self, image: Durable) {
        self.graves.push(std::mem::replace(&mut self.durable, image));
    }

    /// Switches the node to an empty directory, leaving its own untouched.
    pub fn mistake(&mut self) {
        self.own = Some(std::mem::take(&mut self.durable));
    }

    /// Whether the node runs from a wrong directory.
    #[must_use]
    pub const fn is_mistaken(&self) -> bool {
        self.own.is_some()
    }

    /// Switches the node back to its own directory, abandoning the wrong one.
    pub fn correct(&mut self) {
        if let Some(own) = self.own.take() {
            self.graves.push(std::mem::replace(&mut self.durable, own));
        }
    }

    /// Submits a write and returns whether it has completed. If not, the receipt is returned on
    /// completion.
    ///
    /// # Errors
    /// The node must stop; part of the write may be durable.
    pub fn write(
        &mut self,
        write: &Write<'_>,
        receipt: Option<Receipt>,
    ) -> Result<bool, DiskError> {
        self.counts.writes += 1;
        self.check(write);
        if self.habits.is_witness && write.runs.iter().any(|run| !run.is_empty()) {
            self.complaint = Some("a witness stores entries".to_owned());
        }
        if self.chance_of(self.habits.failing) {
            self.counts.failed += 1;
            return Err(DiskError::Refused);
        }
        let at_once = self.is_at_once();
        let [first, second] = write.runs;
        let mut run = Vec::with_capacity(first.len() + second.len());
        run.extend_from_slice(first);
        run.extend_from_slice(second);
        let seen = self.habits.is_witness.then_some(write.last);
        let entries = Entries { hard: write.hard, first: write.first, run, seen };
        self.push(receipt, Work::Write(entries));
        self.begin(at_once)
    }

    /// Leaves the last submission pending, or completes it at once along with all earlier ones.
    fn begin(&mut self, at_once: bool) -> Result<bool, DiskError> {
        if self.habits.crash_in_write {
            return Err(DiskError::Crash);
        }
        if at_once {
            self.flush(self.submitted);
        }
        Ok(at_once)
    }

    fn is_at_once(&mut self) -> bool {
        self.chance_of(self.habits.at_once) && !self.habits.hangs
    }

    fn chance_of(&mut self, permille: u64) -> bool {
        self.chance.as_mut().map_or(0, |chance| chance.below(1000)) < permille
    }

    /// Checks that a write continues the previous one, or overwrites existing entries.
    fn check(&mut self, write: &Write<'_>) {
        let [first, second] = write.runs;
        let mut last = write.first.previous();
        let mut term = None;
        let both = walk(first, write.first).chain(walk(second, Index::ZERO));
        for entry in both {
            let Some((known, _)) = entry else {
                self.complaint = Some("a run to be written is not made of entries".to_owned());
                return;
            };
            last = last.next();
            term = Some(known.id.term);
        }
        if let Some(term) = term {
            let named = EntryId { term, index: last };
            if named != write.last {
                self.complaint = Some(format!(
                    "a write names {:?} as its last entry, not {named:?}",
                    write.last
                ));
            }
            let end =
                self.journal.iter().fold(self.durable.end(), |end, record| match &record.work {
                    Work::Write(Entries { first, run, .. }) => {
                        let count = walk(run, *first).count() as u64;
                        if count == 0 { end } else { first.previous().plus(count) }
                    }
                    Work::Save(..) | Work::Record(_) => end,
                    Work::Install(snapshot) => snapshot.base.index,
                });
            if write.first > end.next() {
                self.complaint =
                    Some(format!("a write begins at {}, but the disk ends at {end}", write.first));
            }
        }
    }
}

/// A disk that outlives the node that writes to it.
#[derive(Clone, Debug)]
pub struct Shared(pub Rc<RefCell<Disk>>);

impl Shared {
    /// An empty disk.
    #[must_use]
    pub fn new(habits: Habits, chance: Chance) -> Self {
        let disk = Disk { habits, chance: Some(chance), ..Disk::default() };
        Self(Rc::new(RefCell::new(disk)))
    }
}

#[cfg(test)]
mod tests;
