//! Reads and verifies a whole directory, without changing it.

use coracle::{EntryId, HardState, Index, Members, Saved, Term};

use crate::catalog::Catalog;
use crate::end::{self};
use crate::entry::walk;
use crate::error::{Damage, DiskError};
use crate::files::{File, Files};
use crate::format::{
    Identity, LogEnd, Origin, SEGMENT_HEAD_BYTES, SegmentHead, Slot, SnapshotHead,
};
use crate::log::{SegmentStart, Tail};
use crate::names::{END, SNAPSHOT, STATE, STATE_NEW, segment_name, segment_number};
use crate::retention::FullSegment;
use crate::scan::{End, Section, scan};
use crate::slots::{self};
use crate::snapshot::{self};
use crate::sums::Sums;

/// The stored state that a node resumes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The node that owns it; `None` without a hard state.
    pub identity: Option<Identity>,
    /// The hard state; `None` if nothing was ever acknowledged.
    pub hard: Option<HardState>,
    /// The snapshot, if there is one.
    pub snapshot: Option<Kept>,
    /// The entry before the first one in `run`.
    pub base: EntryId,
    /// The last entry.
    pub last: EntryId,
    /// The encoded entries after `base`.
    pub run: Vec<u8>,
    /// The log's layout on disk.
    pub summary: Summary,
}

/// The stored snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The last entry that it includes.
    pub applied: EntryId,
    /// The index of its configuration entry.
    pub configuration: Index,
    /// The members, encoded.
    pub members: Vec<u8>,
    /// The length of its contents in bytes.
    pub length: u64,
}

/// A log's layout on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The first segment that is still needed, and the last one.
    pub segments: (u64, u64),
    /// The number of records in them.
    pub records: u64,
    /// The size in bytes of a torn last record, which was never acknowledged.
    pub torn: u64,
    /// Whether the copies of the hard state are damaged or differ, or the record of the log's end
    /// is damaged. Startup rewrites both.
    pub is_state_repaired: bool,
}

/// Which logs are loaded into [`Recovered::run`]. The others are only verified, and a
/// [`Replay`](crate::internal::Replay) streams them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Any log, however long.
    Always,
    /// A log whose segments say that it fits the node's memory.
    UnlessLong,
    /// No log.
    Never,
}

/// The recovered state, and what the storage needs to resume writing.
pub(crate) struct Found {
    pub(crate) recovered: Recovered,
    pub(crate) measured: Measured,
    pub(crate) slot: Option<Slot>,
    /// Whether the third copy of the hard state is valid.
    pub(crate) is_far_trusted: bool,
    /// The log's end, or `None` if a new segment must be started after `base`.
    pub(crate) tail: Option<Tail>,
    /// Where that new segment starts.
    pub(crate) next: SegmentStart,
    /// Obsolete segments.
    pub(crate) obsolete: Vec<u64>,
    /// Whether a segment that is still needed belongs to a long log.
    pub(crate) is_long: bool,
    /// The locations of the recovered entries.
    pub(crate) catalog: Catalog,
}

/// What verifying a directory has computed, so that nothing is read again for it.
#[derive(Default)]
pub(crate) struct Measured {
    /// The checksums of the snapshot's blocks.
    pub(crate) sums: Option<Sums>,
    /// The bytes of the entries that were written after the snapshot's base.
    pub(crate) logged: u64,
}

impl Recovered {
    /// Reads a directory and verifies every byte that is still needed, without changing anything.
    ///
    /// # Errors
    /// If something is missing, damaged or of another version.
    pub fn read<F: Files>(files: &F) -> Result<Self, DiskError> {
        find(files, Load::Always).map(|found| found.recovered)
    }

    /// Converts it for [`coracle::Raft::recover`]. Returns `None` without a hard state.
    #[must_use]
    pub fn saved(&self) -> Option<Saved<'_>> {
        let kept = self.snapshot.as_ref();
        Some(Saved {
            hard: self.hard?,
            applied: kept.map_or(Index::ZERO, |kept| kept.applied.index),
            base: self.base,
            configuration: kept.map_or(Index::ZERO, |kept| kept.configuration),
            members: kept.and_then(|kept| Members::parse(&kept.members)),
        })
    }
}

/// What the segments that were read so far contain.
#[derive(Default)]
struct Scanned {
    start: Index,
    end: Index,
    /// The entry at `start`, if known.
    previous: Option<EntryId>,
    /// The snapshot's base, and the bytes of the entries that were written after it.
    base: Index,
    logged: u64,
    /// The entries after `start`, if they are loaded.
    loaded: Option<Loaded>,
    /// The highest index seen so far.
    highest: Index,
    catalog: Catalog,
}

#[derive(Default)]
struct Loaded {
    run: Vec<u8>,
    /// Each entry's end offset.
    ends: Vec<usize>,
}

pub(crate) fn find<F: Files>(files: &F, load: Load) -> Result<Found, DiskError> {
    let names = files.list();
    let names = names.map_err(|error| DiskError::io(files.path(""), "listed", error))?;
    let has = |name: &str| names.iter().any(|other| other == name);
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
    numbers.sort_unstable();
    if !has(STATE) {
        return without_state(files, &numbers, has(SNAPSHOT));
    }
    let (mut slot, is_whole) = slots::read(files, has(STATE_NEW))?;
    let (head, sums) = has(SNAPSHOT).then(|| snapshot::read(files)).transpose()?.unzip();
    if let Some(head) = &head {
        // A crash while founding a cluster may have left the old hard state in place.
        if let Some(hard) = head.hard_after(slot.hard.incarnation) {
            slot.hard = hard;
        }
        check_owner(files, head, &slot)?;
    }
    let from = head.as_ref().map_or(1, |head| head.segment);
    let obsolete: Vec<u64> = numbers.extract_if(.., |number| *number < from).collect();
    let may_begin = numbers.is_empty()
        && slot.segment < from
        && head.as_ref().is_some_and(|head| head.origin != Origin::Own);
    if !may_begin {
        check_numbers(files, &numbers, from, slot.segment)?;
    }
    let (base, applied) =
        head.as_ref().map_or_else(Default::default, |head| (head.base, head.applied.index));
    let heads = numbers.iter().map(|number| open_segment(files, *number).map(|(head, _)| head));
    let heads = heads.collect::<Result<Vec<_>, _>>()?;
    let is_long = heads.iter().any(|head| head.is_long);
    let is_loaded = load == Load::Always || load == Load::UnlessLong && !is_long;
    let loaded = is_loaded.then(Loaded::default);
    let mut scanned = Scanned { base: base.index, loaded, ..Scanned::default() };
    let mut summary = Summary { is_state_repaired: !is_whole, ..Summary::default() };
    let mut tail = scanned.read_segments(files, &heads, &slot, &mut summary)?;
    if has(END) {
        match (end::read(files)?, &tail) {
            (Some(end), Some(tail)) => check_end(files, tail, end)?,
            (Some(_), None) => {}
            (None, _) => summary.is_state_repaired = true,
        }
    }
    if !may_begin {
        let file = files.path(&segment_name(from));
        let damaged = |what| DiskError::Damaged(Damage { file, offset: 0, what });
        scanned.check_base(base, applied).map_err(damaged)?;
    }
    let (last, run) = scanned.rebase(base);
    check_terms(files, scanned.catalog.highest_term(), slot.hard.term)?;
    if let Some(tail) = &mut tail {
        tail.last = last;
        summary.torn = tail.torn;
    }
    let recovered = Recovered {
        identity: Some(slot.identity),
        hard: Some(slot.hard),
        snapshot: head.map(Kept::from),
        base,
        last,
        run,
        summary,
    };
    // The sequence numbers of obsolete segments are never read again.
    let is_far_trusted = has(STATE_NEW);
    Ok(Found {
        recovered,
        measured: Measured { sums, logged: scanned.logged },
        slot: Some(slot),
        is_far_trusted,
        tail,
        next: SegmentStart::fresh(from),
        obsolete,
        is_long,
        catalog: scanned.catalog,
    })
}

/// Handles a missing state file: either nothing was ever confirmed, or the file was lost.
fn without_state<F: Files>(
    files: &F,
    numbers: &[u64],
    has_snapshot: bool,
) -> Result<Found, DiskError> {
    let has_records = match numbers {
        [] => false,
        [1] => {
            let (head, bytes) = read_segment(files, 1)?;
            let path = files.path(&segment_name(1));
            let end = scan(&path, &bytes, &head, None, |_| Ok(()));
            end.map_err(DiskError::Damaged)?.sequence > head.first
        }
        [..] => true,
    };
    if has_records || has_snapshot {
        let what = "the file is missing, but there are entries or a snapshot beside it".to_owned();
        return Err(DiskError::Damaged(Damage { file: files.path(STATE), offset: 0, what }));
    }
    let recovered = Recovered::default();
    let obsolete = numbers.to_vec();
    Ok(Found {
        recovered,
        measured: Measured::default(),
        slot: None,
        is_far_trusted: false,
        tail: None,
        next: SegmentStart::fresh(1),
        obsolete,
        is_long: false,
        catalog: Catalog::default(),
    })
}

fn check_owner<F: Files>(files: &F, head: &SnapshotHead, slot: &Slot) -> Result<(), DiskError> {
    if head.identity == slot.identity && head.incarnation == slot.hard.incarnation {
        return Ok(());
    }
    let what = if head.identity == slot.identity {
        let (found, known) = (head.incarnation, slot.hard.incarnation);
        format!("this snapshot belongs to incarnation {found} of the node, not {known}")
    } else {
        format!("this snapshot belongs to {}", head.identity.contrast(slot.identity))
    };
    Err(DiskError::Foreign { file: files.path(SNAPSHOT), what })
}

/// Checks that every segment exists, from the first that is needed to the last that was started.
fn check_numbers<F: Files>(
    files: &F,
    numbers: &[u64],
    from: u64,
    upto: u64,
) -> Result<(), DiskError> {
    let last = numbers.last().copied().unwrap_or(0).max(upto);
    match (from..=last.max(from)).find(|number| !numbers.contains(number)) {
        None => Ok(()),
        Some(missing) => {
            let what = "the file is missing, and held confirmed entries".to_owned();
            let file = files.path(&segment_name(missing));
            Err(DiskError::Damaged(Damage { file, offset: 0, what }))
        }
    }
}

/// Checks that the last segment reaches its confirmed end. Earlier segments are checked against
/// their successor's header.
fn check_end<F: Files>(files: &F, tail: &Tail, end: LogEnd) -> Result<(), DiskError> {
    let is_same_segment =
        (end.incarnation, end.segment) == (tail.head.incarnation, tail.head.number);
    if !is_same_segment || tail.sequence >= end.sequence {
        return Ok(());
    }
    let what = match end.sequence - tail.sequence {
        1 => "a confirmed record is corrupt".to_owned(),
        count => {
            format!("the last {count} confirmed records are corrupt")
        }
    };
    let file = files.path(&segment_name(end.segment));
    Err(DiskError::Damaged(Damage { file, offset: tail.offset, what }))
}

/// Checks that no entry is newer than the hard state, which is always made durable first.
fn check_terms<F: Files>(files: &F, highest: Term, known: Term) -> Result<(), DiskError> {
    if highest <= known {
        return Ok(());
    }
    let what = format!("its term is {known}, but there are entries of term {highest}");
    Err(DiskError::Damaged(Damage { file: files.path(STATE), offset: 0, what }))
}

/// Opens a segment, and verifies its header and length.
fn open_segment<F: Files>(files: &F, number: u64) -> Result<(SegmentHead, F::File), DiskError> {
    let name = segment_name(number);
    let damage = |offset, what: &str| {
        DiskError::Damaged(Damage { file: files.path(&name), offset, what: what.to_owned() })
    };
    let fail = |doing| {
        let name = &name;
        move |error| DiskError::io(files.path(name), doing, error)
    };
    let file = files.open(&name).map_err(fail("opened"))?;
    let length = file.length().map_err(fail("read"))?;
    if length < SEGMENT_HEAD_BYTES as u64 {
        return Err(damage(length, "the header is truncated"));
    }
    let mut bytes = [0; SEGMENT_HEAD_BYTES];
    file.read_at(0, &mut bytes).map_err(fail("read"))?;
    let head = match SegmentHead::decode(&bytes) {
        Ok(head) => head,
        Err(None) => return Err(damage(0, "the header is corrupt")),
        Err(Some(version)) => {
            let what = format!("it has the format {version}, which this program does not know");
            return Err(DiskError::Foreign { file: files.path(&name), what });
        }
    };
    if head.number != number {
        return Err(damage(0, &format!("this is segment {}, not {number}", head.number)));
    }
    if head.size != length {
        let what = format!("the file ends here instead of at {}", head.size);
        return Err(damage(length.min(head.size), &what));
    }
    Ok((head, file))
}

/// Reads a whole segment. Its header is verified before its size is trusted.
fn read_segment<F: Files>(files: &F, number: u64) -> Result<(SegmentHead, Vec<u8>), DiskError> {
    let (head, file) = open_segment(files, number)?;
    let mut bytes = vec![0; usize::try_from(head.size).unwrap_or(usize::MAX)];
    let read = file.read_at(0, &mut bytes);
    read.map_err(|error| DiskError::io(files.path(&segment_name(number)), "read", error))?;
    Ok((head, bytes))
}

impl Scanned {
    /// Reads and verifies all segments, with only one in memory at a time.
    fn read_segments<F: Files>(
        &mut self,
        files: &F,
        heads: &[SegmentHead],
        slot: &Slot,
        summary: &mut Summary,
    ) -> Result<Option<Tail>, DiskError> {
        let mut older = Vec::with_capacity(heads.len());
        let mut tail = None;
        for (position, SegmentHead { number, .. }) in heads.iter().enumerate() {
            let (head, bytes) = read_segment(files, *number)?;
            let path = files.path(&segment_name(*number));
            if head.incarnation != slot.hard.incarnation {
                let other = head.incarnation;
                let what = format!("this segment belongs to another incarnation ({other})");
                return Err(DiskError::Foreign { file: path, what });
            }
            let following = heads.get(position + 1).map(|next| next.first);
            if position == 0 {
                (self.start, self.end) = (head.previous.index, head.previous.index);
                self.previous = Some(head.previous);
                self.highest = head.previous.index;
                summary.segments.0 = *number;
            }
            let end =
                scan(&path, &bytes, &head, following, |section| self.apply_run(&path, section));
            let End { offset, last_at, sequence, torn } = end.map_err(DiskError::Damaged)?;
            summary.segments.1 = *number;
            summary.records += sequence - head.first;
            let (last, highest) = (EntryId::default(), self.highest);
            let next =
                Tail { head, offset, last_at, sequence, last, highest, older: Vec::new(), torn };
            if following.is_none() {
                tail = Some(next);
            } else {
                older.push(FullSegment { number: *number, bytes: head.size, highest });
            }
        }
        Ok(tail.map(|tail| Tail { older, ..tail }))
    }

    /// Applies a run, which replaces all entries from its first index.
    fn apply_run(
        &mut self,
        file: &str,
        (first, run, offset, record): Section<'_>,
    ) -> Result<(), Damage> {
        let damage = |offset, what: String| Damage { file: file.to_owned(), offset, what };
        if first == Index::ZERO || first > self.end.next() {
            let what = format!("entry {first} follows entry {}", self.end);
            return Err(damage(offset, what));
        }
        if first <= self.start {
            (self.start, self.previous) = (first.previous(), None);
        }
        self.end = first.previous();
        let kept = self.count_upto(self.end);
        if let Some(loaded) = &mut self.loaded {
            loaded.run.truncate(loaded.bytes_of(kept));
            loaded.ends.truncate(kept);
        }
        for entry in walk(run, first) {
            let Some(entry) = entry else {
                return Err(damage(offset, "the entries are malformed".to_owned()));
            };
            self.end = entry.id.index;
            if self.end > self.base {
                self.logged += entry.bytes.len() as u64;
            }
            if let Some(loaded) = &mut self.loaded {
                loaded.run.extend(entry.bytes);
                loaded.ends.push(loaded.run.len());
            }
        }
        self.highest = self.highest.max(self.end);
        self.catalog.add(record, first, run);
        Ok(())
    }

    /// Checks that the log continues the snapshot, and reaches the last entry in it.
    fn check_base(&self, base: EntryId, applied: Index) -> Result<(), String> {
        if self.start > base.index {
            return Err(format!("the log begins after {}, not {}", self.start, base.index));
        }
        let is_same = if self.start == base.index {
            self.previous.is_none_or(|previous| previous == base)
        } else {
            base.index <= self.end && self.catalog.id(base.index) == base
        };
        if !is_same {
            let EntryId { term, index } = base;
            return Err(format!("entry {index} is not of term {term}, as in the snapshot"));
        }
        if self.end < applied {
            return Err(format!("the log ends at {}, before {applied}", self.end));
        }
        Ok(())
    }

    /// Drops the entries up to the snapshot's base. Returns the last entry, and those that are loaded.
    fn rebase(&mut self, base: EntryId) -> (EntryId, Vec<u8>) {
        if self.end <= base.index {
            self.catalog.reset(base);
            return (base, Vec::new());
        }
        self.catalog.begin_at(base);
        let mut loaded = self.loaded.take().unwrap_or_default();
        loaded.run.drain(..loaded.bytes_of(self.count_upto(base.index)));
        (self.catalog.id(self.end), loaded.run)
    }

    fn count_upto(&self, index: Index) -> usize {
        usize::try_from(index.since(self.start)).unwrap_or(usize::MAX)
    }
}

impl Loaded {
    /// The size of this many leading entries.
    fn bytes_of(&self, count: usize) -> usize {
        self.ends.get(..count).and_then(<[usize]>::last).copied().unwrap_or(0)
    }
}

impl From<SnapshotHead> for Kept {
    fn from(head: SnapshotHead) -> Self {
        let SnapshotHead { applied, configuration, members, length, .. } = head;
        Self { applied, configuration, members, length }
    }
}
