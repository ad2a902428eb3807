//! A node's disk. What was written becomes durable some time later; what was not yet is lost in a
//! crash, from an arbitrary record on, and that record may be torn.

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

/// One disk: durable state, and the records on their way to it.
#[derive(Debug, Default)]
pub struct Disk {
    /// What survives any crash.
    durable: Durable,
    /// What was on disks that stood here before and are lost.
    graves: Vec<Durable>,
    /// What is in the directory that the node has for its own, while it is started with another.
    own: Option<Durable>,
    /// What was written and may be lost, in order.
    pub(crate) journal: VecDeque<Submitted>,
    /// The records that ever entered the journal, and those of them that have left it.
    pub(crate) submitted: u64,
    pub(crate) synced: u64,
    /// A snapshot that is saved apart from the journal, whatever is on its way there.
    aside: Option<(Snapshot, Summary)>,
    /// Whether the node waits to hear what became of a snapshot that it saves.
    is_saving: bool,
    /// The bytes of the snapshot that the node counts on, when they are not those of the durable one.
    kept: Option<Vec<u8>>,
    /// The snapshot that is being gathered; a crash loses it.
    staged: Option<(SnapshotName, Vec<u8>)>,
    /// What is done and was not told yet.
    untold: Vec<News>,
    /// Something that a correct node never asks for.
    complaint: Option<String>,
    /// Whoever looks on, if anybody does.
    pub(crate) witness: Option<Box<dyn Witness>>,
    /// How it behaves.
    pub habits: Habits,
    /// What happened to it.
    pub counts: DiskCounts,
    chance: Option<Chance>,
}

/// How a disk behaves.
#[derive(Clone, Copy, Debug, Default)]
pub struct Habits {
    /// How many writes in a thousand are done when they return; the others are done later.
    pub at_once: u64,
    /// Whether the hard state is written before the entries, or else behind them: then entries may
    /// survive whose term the hard state does not know.
    pub hard_first: bool,
    /// Whether writes that wait are merged, as in a directory: the newest hard state may survive without the
    /// entries that were submitted before it.
    pub merges: bool,
    /// Whether a snapshot that is saved waits for everything written before it, or else for nothing.
    pub snapshot_is_barrier: bool,
    /// How many writes in a thousand fail.
    pub failing: u64,
    /// How many bytes a snapshot may have.
    pub snapshot_room: u64,
    /// Nothing is done at once, however often that is.
    pub hangs: bool,
    /// There is no room for commands.
    pub is_full: bool,
    /// How many pieces in a thousand of a leader's snapshot are damaged.
    pub damaging: u64,
    /// The next write is cut off by a crash.
    pub crash_in_write: bool,
    /// It is no disk at all: what is kept here is what the node holds in memory, and only images of it
    /// outlive a process.
    pub is_memory: bool,
    /// It is that of a witness, which stores which entry it has seen, and no entries.
    pub is_witness: bool,
}

/// What happened to a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCounts {
    /// Writes.
    pub writes: u64,
    /// Records of which a part survived.
    pub torn: u64,
    /// Records of which nothing survived.
    pub lost: u64,
    /// Entries that survived without the hard state that was written with them.
    pub unconfirmed: u64,
    /// Snapshots saved.
    pub snapshots: u64,
    /// Snapshots installed.
    pub installed: u64,
    /// Snapshots that were being saved when the power went.
    pub saves_cut_short: u64,
    /// Snapshots that were being installed when the power went.
    pub installs_cut_short: u64,
    /// Pieces of snapshots that it has damaged.
    pub damaged: u64,
    /// Snapshots that there was no room for.
    pub too_large: u64,
    /// Writes refused.
    pub failed: u64,
}

/// Why a write was not done. The node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskError {
    /// The power went while it was under way.
    Crash,
    /// The medium refused.
    Refused,
}

/// Something on its way to the disk, and the receipt that is given back for it.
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
    /// What a witness has seen.
    seen: Option<EntryId>,
}

/// What a node is told of its disk.
#[derive(Clone, Copy, Debug)]
pub enum News {
    /// What this stands for is durable.
    Durable(Receipt),
    /// This became of a snapshot that it saves.
    Saved(SaveOutcome),
    /// The record of a small witness with this number is durable.
    Recorded(u64),
}

impl Disk {
    /// What survives a crash whatever happens.
    #[must_use]
    pub const fn durable(&self) -> &Durable {
        &self.durable
    }

    /// Whether an entry of this member is here, or was when its disk was lost: it was durable as far
    /// as anybody could know.
    #[must_use]
    pub fn has_held(&self, member: MemberId, epoch: Epoch, entry: Known) -> bool {
        self.graves.iter().chain(&self.own).chain([&self.durable]).any(|durable| {
            let hard = durable.hard.unwrap_or_default();
            hard.incarnation == member.incarnation && hard.epoch == epoch && durable.holds(entry)
        })
    }

    /// What this member has seen as a witness, as far as anybody could know.
    #[must_use]
    pub fn has_seen(&self, member: MemberId, epoch: Epoch) -> Option<EntryId> {
        let all = self.graves.iter().chain([&self.durable]);
        let its = all.filter(|durable| {
            let hard = durable.hard.unwrap_or_default();
            hard.incarnation == member.incarnation && hard.epoch == epoch
        });
        its.filter_map(|durable| durable.seen).max()
    }

    /// Those that have ever stored anything here.
    #[must_use]
    pub fn incarnations(&self) -> Vec<Incarnation> {
        let all = self.graves.iter().chain(&self.own).chain([&self.durable]);
        all.filter_map(|durable| durable.hard).map(|hard| hard.incarnation).collect()
    }

    /// What no correct node asks for, if it was asked for.
    pub const fn take_complaint(&mut self) -> Option<String> {
        self.complaint.take()
    }

    /// Whether there is anything on its way or to be told, and the number of the last record.
    #[must_use]
    pub fn pending(&self) -> (bool, u64) {
        let is_pending =
            !self.journal.is_empty() || self.aside.is_some() || !self.untold.is_empty();
        (is_pending, self.submitted)
    }

    /// Makes everything up to the record of this number durable, and gives what is to be told of it.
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

    /// The first entries of a record are durable, and its hard state if that made it too.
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
            // A node that begins anew keeps no entry of the epoch that it has left.
            self.durable.truncate(0);
        }
        self.durable.store(record, entries, with_hard);
    }

    fn push(&mut self, receipt: Option<Receipt>, work: Work) {
        self.journal.push_back(Submitted { receipt, work });
        self.submitted += 1;
    }

    /// The power goes: an arbitrary number of records survive, and perhaps a part of the next.
    pub fn crash(&mut self) {
        let Some(mut chance) = self.chance.take() else { return };
        self.count_cut_short();
        if self.aside.is_some() && chance.coin() {
            self.save_aside();
        }
        let survivors = chance.between(0, self.journal.len() as u64);
        self.flush(self.synced + survivors);
        // Only entries are written in parts: a snapshot is there with its name, or is not.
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

    /// What was on its way is lost, and what was to be told.
    pub(crate) fn lose(&mut self) {
        self.counts.lost += self.journal.len() as u64;
        self.journal.clear();
        (self.aside, self.is_saving) = (None, false);
        (self.staged, self.kept) = (None, None);
        self.synced = self.submitted;
        self.untold.clear();
        self.habits.crash_in_write = false;
    }

    /// A node starts: entries of a term that the hard state does not know were never confirmed, so
    /// they are cut off.
    pub fn cut_unconfirmed(&mut self) {
        let hard = self.durable.hard.unwrap_or_default();
        let confirmed =
            self.durable.entries().iter().take_while(|known| known.id.term <= hard.term);
        let confirmed = confirmed.count();
        self.counts.unconfirmed += (self.durable.entries().len() - confirmed) as u64;
        self.durable.truncate(confirmed);
    }

    /// The node ends and leaves an image: that has all of its memory, whatever was written before.
    pub fn remember(&mut self, hard: HardState, last: Index, entries: &[Known]) {
        self.durable.remember(hard, last, entries);
    }

    /// A node starts from what is durable.
    ///
    /// # Errors
    /// What a witness says against it.
    pub fn ask_witness(&mut self) -> Result<(), String> {
        self.witness.as_mut().map_or(Ok(()), |witness| witness.start(&self.durable))
    }

    /// Whether it took the place of one that was lost.
    #[must_use]
    pub fn is_replacement(&self) -> bool {
        !self.graves.is_empty()
    }

    /// The disk is replaced by an empty one.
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

    /// The disk goes back to an earlier image of itself.
    pub fn restore(&mut self, image: Durable) {
        self.graves.push(std::mem::replace(&mut self.durable, image));
    }

    /// The node is started with an empty directory, and its own stays as it is.
    pub fn mistake(&mut self) {
        self.own = Some(std::mem::take(&mut self.durable));
    }

    /// Whether it is started with another directory than its own.
    #[must_use]
    pub const fn is_mistaken(&self) -> bool {
        self.own.is_some()
    }

    /// It is started with its own again, and the other one is left.
    pub fn correct(&mut self) {
        if let Some(own) = self.own.take() {
            self.graves.push(std::mem::replace(&mut self.durable, own));
        }
    }

    /// Takes a write; whether it is done already. If not, the receipt is given back when it is.
    ///
    /// # Errors
    /// The node ends; nothing, or a part of it, may be durable.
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

    /// What was submitted last is under way, or done at once with all before it.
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

    /// A write goes on where the one before ended, or replaces what it names.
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
