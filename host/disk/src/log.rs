//! The log on disk: records of entries, appended to preallocated segments.

use coracle::{EntryId, Incarnation, Index};

use crate::catalog::{Records, SharedCatalog};
use crate::entry::{fitting, walk};
use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::format::{
    ALIGN, LogEnd, MARK_BYTES, RECORD_HEAD_BYTES, RecordHead, SECTION_BYTES, SEGMENT_HEAD_BYTES,
    SegmentHead, mark, salted,
};
use crate::names::{SNAPSHOT, SPARE, segment_name};
use crate::options::Options;
use crate::retention::{FullSegment, Retention};
use crate::scan::section;
use crate::slots::Slots;

/// The current segment, and its predecessors.
pub(crate) struct Log<F: Files> {
    files: F,
    file: F::File,
    head: SegmentHead,
    /// The offset of the next record. `sequence` is its number.
    offset: u64,
    sequence: u64,
    /// The last entry written.
    last: EntryId,
    /// An upper bound on the indices in this and all earlier segments.
    highest: Index,
    older: Vec<FullSegment>,
    /// Whether the mark of the last record is durable.
    is_settled: bool,
}

/// The next segment, allocated in advance.
pub(crate) struct Reserve<F: Files> {
    files: F,
    pub(crate) options: Options,
    spare: Option<(F::File, u64)>,
    /// The size that the next segment should reach.
    wanted: u64,
    pub(crate) retention: Retention,
}

/// The recovered end of a log.
pub(crate) struct Tail {
    pub(crate) head: SegmentHead,
    pub(crate) offset: u64,
    /// The offset of the last record, if there is one.
    pub(crate) last_at: u64,
    pub(crate) sequence: u64,
    pub(crate) last: EntryId,
    pub(crate) highest: Index,
    pub(crate) older: Vec<FullSegment>,
    /// The number of bytes after the last record that must be zeroed.
    pub(crate) torn: u64,
}

/// The numbers that a new segment starts with.
#[derive(Clone, Copy)]
pub(crate) struct SegmentStart {
    number: u64,
    /// The sequence number of its first record.
    first: u64,
}

impl SegmentStart {
    /// The start of a segment that continues no other.
    pub(crate) const fn fresh(number: u64) -> Self {
        Self { number, first: 1 }
    }
}

impl<F: Files> Log<F> {
    /// Starts a log in a new segment, after the entry `previous`.
    pub(crate) fn begin(
        reserve: &mut Reserve<F>,
        SegmentStart { number, first }: SegmentStart,
        incarnation: Incarnation,
        previous: EntryId,
    ) -> Result<Self, DiskError> {
        let files = reserve.files.clone();
        let salt = reserve.options.salt ^ number;
        let is_long = reserve.affords_long_log();
        let head = SegmentHead { number, size: 0, first, incarnation, salt, previous, is_long };
        let (file, head) = reserve.begin(head)?;
        Ok(Self {
            files,
            file,
            head,
            offset: SEGMENT_HEAD_BYTES as u64,
            sequence: first,
            last: previous,
            highest: previous.index,
            older: Vec::with_capacity(2),
            is_settled: true,
        })
    }

    /// Resumes a recovered log, and makes everything that was recovered durable.
    pub(crate) fn reopen(files: &F, tail: Tail) -> Result<Self, DiskError> {
        let Tail { head, offset, last_at, sequence, last, highest, older, torn } = tail;
        let name = segment_name(head.number);
        let fail = |doing| {
            let name = &name;
            move |error| DiskError::io(files.path(name), doing, error)
        };
        let file = files.open(&name).map_err(fail("opened"))?;
        zero(&file, offset, torn).map_err(fail("written"))?;
        if sequence > head.first {
            let place = offset.saturating_sub(MARK_BYTES as u64);
            // The last record counts as confirmed from now on. After a failed sync it may exist
            // only in the page cache, and a new sync covers only what is rewritten.
            let mut record = vec![0; usize::try_from(place - last_at).unwrap_or_default()];
            file.read_at(last_at, &mut record).map_err(fail("read"))?;
            file.write_at(last_at, &record).map_err(fail("written"))?;
            file.sync().map_err(fail("synced"))?;
            file.write_at(place, &mark(sequence - 1, head.salt)).map_err(fail("written"))?;
        }
        file.sync().map_err(fail("synced"))?;
        let files = files.clone();
        let is_settled = true;
        Ok(Self { files, file, head, offset, sequence, last, highest, older, is_settled })
    }

    pub(crate) const fn last(&self) -> EntryId {
        self.last
    }

    pub(crate) const fn number(&self) -> u64 {
        self.head.number
    }

    /// Whether the current segment belongs to a long log.
    pub(crate) const fn is_long(&self) -> bool {
        self.head.is_long
    }

    /// The position before which all records are durable.
    pub(crate) const fn end(&self) -> LogEnd {
        let SegmentHead { incarnation, number, .. } = self.head;
        LogEnd { incarnation, segment: number, sequence: self.sequence }
    }

    /// The free bytes in the current segment.
    pub(crate) const fn left(&self) -> u64 {
        self.head.size.saturating_sub(self.offset)
    }

    /// The size of all segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.head.size + self.older.iter().map(|older| older.bytes).sum::<u64>()
    }

    /// The first segment with entries after `base`.
    pub(crate) fn first_after(&self, base: Index) -> u64 {
        let older = self.older.iter().find(|older| older.highest > base);
        older.map_or(self.head.number, |older| older.number)
    }

    /// Whether this segment exists.
    pub(crate) fn has(&self, number: u64) -> bool {
        number == self.head.number || self.older.iter().any(|older| older.number == number)
    }

    /// Durably appends runs of entries. Each run replaces all entries from its first index.
    pub(crate) fn append(
        &mut self,
        runs: &[(Index, Vec<u8>)],
        reserve: &mut Reserve<F>,
        slots: &mut Slots<F>,
        catalog: &SharedCatalog,
    ) -> Result<(), DiskError> {
        let bytes = runs.iter().map(|(_, run)| SECTION_BYTES + run.len()).sum();
        let mut record = Record::new(bytes);
        for (first, run) in runs {
            let (mut first, mut rest) = (*first, run.as_slice());
            while !rest.is_empty() {
                let (length, count) = fitting(rest, record.room(self.left()));
                let (now, later) = rest.split_at_checked(length).unwrap_or_default();
                if now.is_empty() && record.is_empty() {
                    self.roll(reserve, slots)?;
                    if fitting(rest, record.room(self.left())).1 == 0 {
                        return Err(self.no_room());
                    }
                    continue;
                }
                record.push(first, now);
                if let Some(last) = walk(now, first).last().flatten() {
                    self.last = last.id;
                    self.highest = self.highest.max(last.id.index);
                }
                first = first.plus(count);
                rest = later;
                if !rest.is_empty() {
                    self.write(std::mem::replace(&mut record, Record::new(bytes)), catalog)?;
                }
            }
        }
        if record.is_empty() { Ok(()) } else { self.write(record, catalog) }
    }

    fn write(&mut self, record: Record, catalog: &SharedCatalog) -> Result<(), DiskError> {
        let (start, length) = (self.offset, record.0.len());
        let bytes = record.finish(self.sequence, self.head.salt);
        self.file.write_at(self.offset, &bytes).map_err(|error| self.fail("written", error))?;
        self.file.sync().map_err(|error| self.fail("synced", error))?;
        self.offset += bytes.len() as u64;
        let mark = mark(self.sequence, self.head.salt);
        self.file.write_at(self.offset, &mark).map_err(|error| self.fail("written", error))?;
        self.is_settled = false;
        self.offset += MARK_BYTES as u64;
        let SegmentHead { number: segment, salt, .. } = self.head;
        let place = Records { segment, salt, sequence: self.sequence, start, end: self.offset };
        let mut body = bytes.get(RECORD_HEAD_BYTES..length).unwrap_or_default();
        while let Some((first, run, rest)) = section(body) {
            catalog.lock().add(place, first, run);
            body = rest;
        }
        self.sequence += 1;
        Ok(())
    }

    /// Makes the last record's mark durable, as the next record would.
    pub(crate) fn settle(&mut self) -> Result<(), DiskError> {
        if !self.is_settled {
            self.file.sync().map_err(|error| self.fail("synced", error))?;
            self.is_settled = true;
        }
        Ok(())
    }

    fn roll(&mut self, reserve: &mut Reserve<F>, slots: &mut Slots<F>) -> Result<(), DiskError> {
        self.settle()?;
        let (number, incarnation) = (self.head.number + 1, self.head.incarnation);
        let start = SegmentStart { number, first: self.sequence };
        let next = Self::begin(reserve, start, incarnation, self.last)?;
        slots.set_segment(number)?;
        let before = std::mem::replace(self, next);
        self.highest = before.highest;
        self.older = before.older;
        let SegmentHead { number, size: bytes, first, .. } = before.head;
        self.older.push(FullSegment { number, bytes, highest: before.highest });
        reserve.expect_records_of(bytes / (before.sequence - first).max(1))
    }

    /// Forgets the segments before this one, and returns them.
    pub(crate) fn take_before(&mut self, number: u64) -> impl Iterator<Item = FullSegment> {
        self.older.extract_if(.., move |older| older.number < number)
    }

    fn no_room(&self) -> DiskError {
        self.fail("written", std::io::ErrorKind::StorageFull.into())
    }

    fn fail(&self, doing: &'static str, error: std::io::Error) -> DiskError {
        DiskError::io(self.files.path(&segment_name(self.head.number)), doing, error)
    }
}

impl<F: Files> Reserve<F> {
    pub(crate) fn new(files: F, options: Options) -> Self {
        let (wanted, retention) = (options.segment_bytes, Retention::default());
        Self { files, options, spare: None, wanted, retention }
    }

    /// Sizes the next segment for records of this length, if space is plentiful.
    fn expect_records_of(&mut self, bytes: u64) -> Result<(), DiskError> {
        let step = self.options.segment_bytes;
        let Retention { space, budget, .. } = self.retention;
        let needed = self.next_snapshot_bytes()? + space.unwrap_or(0);
        let mut most = self.files.free().map_or(0, |free| free.saturating_sub(needed) / 16);
        if space.is_some() {
            // A long log is cut by whole segments, and would keep little of its budget.
            most = most.min(budget / 8);
        }
        self.wanted = ((bytes * RECORDS_PER_SEGMENT).min(most) / step).clamp(1, MAX_STEPS) * step;
        Ok(())
    }

    /// The room below which more is allocated. The next segment is then complete before it is needed.
    pub(crate) const fn low_room(&self) -> u64 {
        self.wanted - self.options.segment_bytes.div_ceil(2)
    }

    /// The usable bytes already allocated for the next segment.
    pub(crate) fn left(&self) -> u64 {
        self.spare.as_ref().map_or(0, |(_, size)| size.saturating_sub(SEGMENT_HEAD_BYTES as u64))
    }

    /// Allocates as much of the next segment as fits, possibly nothing, or grows a partial
    /// allocation. A large segment takes several calls, so that no write waits for all of it.
    ///
    /// It leaves space for the next snapshot. Without a snapshot the in-memory log fills, and no
    /// more commands are accepted.
    pub(crate) fn prepare(&mut self) -> Result<(), DiskError> {
        let allocated = self.spare.as_ref().map_or(0, |(_, size)| *size);
        let mut more = self.wanted.saturating_sub(allocated).min(self.options.segment_bytes);
        if let Some(free) = self.files.free() {
            // Two segments must fit, so that the older one can be deleted.
            let limit = free.saturating_sub(self.next_snapshot_bytes()?) / 2;
            while more > limit && more >= self.options.min_segment_bytes() {
                more = (more / 2).next_multiple_of(ALIGN as u64);
            }
            if allocated == 0 {
                more = more.max(self.options.min_segment_bytes().next_multiple_of(ALIGN as u64));
            }
        }
        while more >= self.options.min_segment_bytes() {
            match self.extend(more) {
                Ok(()) => return Ok(()),
                Err(error) if error.is_full() => {
                    self.roll_back()?;
                    more = (more / 2).next_multiple_of(ALIGN as u64);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Whether the file system has space for the next snapshot and several segments, as far as it tells.
    pub(crate) fn has_ample_space(&self) -> Result<bool, DiskError> {
        let ample = self.next_snapshot_bytes()? + 4 * self.wanted;
        Ok(self.files.free().is_none_or(|free| free >= ample))
    }

    /// Whether a long log is wanted, and would leave space for the snapshot that ends it.
    fn affords_long_log(&self) -> bool {
        self.retention.space.is_some_and(|space| {
            self.files.free().is_none_or(|free| free >= space + 4 * self.options.segment_bytes)
        })
    }

    /// Estimates the next snapshot's size as slightly more than the last one's.
    fn next_snapshot_bytes(&self) -> Result<u64, DiskError> {
        let last = match self.files.open(SNAPSHOT).and_then(|file| file.length()) {
            Ok(length) => length,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
            Err(error) => return Err(DiskError::io(self.files.path(SNAPSHOT), "read", error)),
        };
        Ok(last + last / 16 + self.options.margin())
    }

    /// Extends the allocation by `more` bytes.
    fn extend(&mut self, more: u64) -> Result<(), DiskError> {
        let path = self.files.path(SPARE);
        let fail = |doing| {
            let path = path.clone();
            move |error| DiskError::io(path, doing, error)
        };
        // Writing zeros allocates the blocks, so that later overwrites allocate nothing.
        if let Some((file, size)) = &mut self.spare {
            zero(file, *size, more).map_err(fail("written"))?;
            file.sync().map_err(fail("synced"))?;
            *size += more;
        } else {
            let file = self.files.create(SPARE).map_err(fail("made"))?;
            zero(&file, 0, more).map_err(fail("written"))?;
            file.sync().map_err(fail("synced"))?;
            self.spare = Some((file, more));
        }
        Ok(())
    }

    /// Undoes a partial extension.
    fn roll_back(&self) -> Result<(), DiskError> {
        let Some((file, size)) = &self.spare else { return remove(&self.files, SPARE) };
        let shortened = file.set_length(*size);
        shortened.map_err(|error| DiskError::io(self.files.path(SPARE), "shortened", error))
    }

    /// Turns the spare file into the segment with this header.
    fn begin(&mut self, mut head: SegmentHead) -> Result<(F::File, SegmentHead), DiskError> {
        if self.spare.is_none() {
            self.prepare()?;
        }
        let name = segment_name(head.number);
        let fail = |doing| {
            let path = self.files.path(&name);
            move |error| DiskError::io(path, doing, error)
        };
        let no_room = || fail("made")(std::io::ErrorKind::StorageFull.into());
        let (file, size) = self.spare.take().ok_or_else(no_room)?;
        head.size = size;
        file.write_at(0, &head.encode()).map_err(fail("written"))?;
        file.sync().map_err(fail("synced"))?;
        self.files.rename(SPARE, &name).map_err(fail("renamed"))?;
        self.files.sync_names().map_err(fail("synced"))?;
        Ok((file, head))
    }
}

/// A record under construction. Its header is filled in last.
struct Record(Vec<u8>);

impl Record {
    /// An empty record that takes runs of this size without being copied.
    fn new(bytes: usize) -> Self {
        let mut record =
            Vec::with_capacity(RECORD_BYTES_MAX.min(RECORD_HEAD_BYTES + bytes + ALIGN));
        record.resize(RECORD_HEAD_BYTES, 0);
        Self(record)
    }

    const fn is_empty(&self) -> bool {
        self.0.len() == RECORD_HEAD_BYTES
    }

    /// The bytes of entries that fit in one more run, given `left` free bytes in the segment.
    fn room(&self, left: u64) -> usize {
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        let used = self.0.len() + SECTION_BYTES;
        let limit = left.saturating_sub(MARK_BYTES) / ALIGN * ALIGN;
        limit.min(RECORD_BYTES_MAX).saturating_sub(used)
    }

    fn push(&mut self, first: Index, run: &[u8]) {
        if !run.is_empty() {
            self.0.extend(first.0.to_le_bytes());
            self.0.extend((run.len() as u64).to_le_bytes());
            self.0.extend(run);
        }
    }

    fn finish(mut self, sequence: u64, salt: u64) -> Vec<u8> {
        let body = self.0.get(RECORD_HEAD_BYTES..).unwrap_or_default();
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let head = RecordHead { sequence, length, checksum: salted(salt, &[body]) };
        if let Some(place) = self.0.first_chunk_mut() {
            *place = head.encode(salt);
        }
        self.0.resize(self.0.len().next_multiple_of(ALIGN), 0);
        self.0
    }
}

fn zero(file: &impl File, from: u64, length: u64) -> std::io::Result<()> {
    let zeros = vec![0; ZERO_CHUNK_BYTES];
    let mut done = 0;
    while done < length {
        let left = usize::try_from(length - done).unwrap_or(ZERO_CHUNK_BYTES).min(ZERO_CHUNK_BYTES);
        file.write_at(from + done, zeros.get(..left).unwrap_or_default())?;
        done += left as u64;
    }
    Ok(())
}

/// Starting a segment takes five more syncs, which matter little beside this many records.
const RECORDS_PER_SEGMENT: u64 = 128;
/// The largest segment, in multiples of [`Options::segment_bytes`]. A start reads each one whole.
pub(crate) const MAX_STEPS: u64 = 4;
const ZERO_CHUNK_BYTES: usize = 1 << 16;
/// Larger batches are split into several records, each with its own sync.
const RECORD_BYTES_MAX: usize = 1 << 20;
