//! Finds entries in the log's segments, to send them to a follower that lags.
//!
//! Segments also hold entries that were overwritten later, and a follower would commit those. So the
//! catalog truncates exactly as a replay does.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle::{EntryId, Index, Term};

use crate::entry::walk;

/// A catalog that the writer thread updates while the node reads it.
#[derive(Clone, Default)]
pub(crate) struct SharedCatalog(Arc<Mutex<Catalog>>);

impl SharedCatalog {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Catalog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The locations and terms of the durable entries after `floor`.
#[derive(Default)]
pub(crate) struct Catalog {
    floor: EntryId,
    last: Index,
    /// Sorted by their first entries. Each one ends where the next one begins.
    spans: Vec<(Index, Records)>,
    /// The first entry of each term.
    terms: Vec<EntryId>,
    /// Changes whenever entries are replaced, which outdates copies of them.
    version: u64,
}

/// Consecutive records of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Records {
    pub(crate) segment: u64,
    pub(crate) salt: u64,
    /// The sequence number of the first one.
    pub(crate) sequence: u64,
    /// The offsets of the first one, and after the last one's mark.
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// Entries that are read together, and the records that hold their last versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: Index,
    pub(crate) last: Index,
    pub(crate) records: Records,
    pub(crate) version: u64,
}

impl Catalog {
    /// Forgets all entries. The next ones follow `base`.
    pub(crate) fn reset(&mut self, base: EntryId) {
        *self =
            Self { floor: base, last: base.index, version: self.version + 1, ..Self::default() };
    }

    /// Adds a run that is stored in this record. It replaces all entries from its first index.
    pub(crate) fn add(&mut self, record: Records, first: Index, run: &[u8]) {
        let is_replacing = first <= self.last;
        if is_replacing {
            self.spans.truncate(self.spans.partition_point(|(from, _)| *from < first));
            self.terms.truncate(self.terms.partition_point(|it| it.index < first));
            self.version += 1;
        }
        match self.spans.last_mut() {
            Some((_, records))
                if !is_replacing
                    && records.segment == record.segment
                    && (record.end == records.end || record.end - records.start <= SPAN_BYTES) =>
            {
                records.end = record.end;
            }
            Some(_) | None => self.spans.push((first, record)),
        }
        self.last = first.previous();
        for entry in walk(run, first).flatten() {
            if self.terms.last().is_none_or(|it| it.term != entry.id.term) {
                self.terms.push(entry.id);
            }
            // Damage may have raised the floor to an entry that was not committed.
            if entry.id.index == self.floor.index {
                self.floor = entry.id;
            }
            self.last = entry.id.index;
        }
    }

    /// The entry before the oldest one that can be read.
    pub(crate) const fn floor(&self) -> EntryId {
        self.floor
    }

    /// The highest term of any entry.
    pub(crate) fn highest_term(&self) -> Term {
        self.terms.iter().map(|first| first.term).max().unwrap_or_default()
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    /// Sets the floor after a replay, whose segments may begin below it.
    pub(crate) fn begin_at(&mut self, base: EntryId) {
        self.floor = base;
        self.forget_upto(base.index);
    }

    /// Forgets the entries up to this one.
    pub(crate) fn forget_upto(&mut self, index: Index) {
        self.floor = self.id(index.min(self.last));
        let next = self.floor.index.next();
        self.spans.drain(..self.spans.partition_point(|(from, _)| *from <= next).saturating_sub(1));
        self.terms.drain(..self.terms.partition_point(|it| it.index <= next).saturating_sub(1));
    }

    /// Forgets the entries in the segments before this one.
    pub(crate) fn forget_before(&mut self, segment: u64) {
        let kept = self.spans.iter().find(|(_, records)| records.segment >= segment);
        self.forget_upto(kept.map_or(self.last, |(first, _)| first.previous()));
    }

    /// The entry at this index, or the floor if that is higher.
    pub(crate) fn id(&self, index: Index) -> EntryId {
        let started = self.terms.partition_point(|it| it.index <= index);
        let term = started.checked_sub(1).and_then(|position| self.terms.get(position));
        match term.filter(|_| index > self.floor.index) {
            Some(first) => EntryId { term: first.term, index },
            None => self.floor,
        }
    }

    /// The last entry at or below `index` whose term is at most `term`, unless that is below the floor.
    pub(crate) fn last_at_or_below(&self, index: Index, term: Term) -> Option<EntryId> {
        let later = self.terms.get(self.terms.partition_point(|it| it.term <= term));
        let index = later.map_or(self.last, |it| it.index.previous()).min(index);
        (index >= self.floor.index && term >= self.floor.term).then(|| self.id(index))
    }

    /// The span with this entry, and those after it.
    pub(crate) fn spans_from(&self, index: Index) -> impl Iterator<Item = Span> {
        let started = self.spans.partition_point(|(first, _)| *first <= index);
        let is_known = self.floor.index < index && index <= self.last;
        let position = started.checked_sub(1).filter(|_| is_known).unwrap_or(self.spans.len());
        self.spans.iter().enumerate().skip(position).map(|(position, (first, records))| {
            let last = self.spans.get(position + 1).map_or(self.last, |(next, _)| next.previous());
            Span { first: *first, last, records: *records, version: self.version }
        })
    }
}

/// Records are merged up to this size, so that the catalog stays small beside a log of gigabytes.
const SPAN_BYTES: u64 = 256 << 10;
