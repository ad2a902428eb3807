//! Answers queries, in pages that fit a datagram.

use std::ops::Bound;

use coracle_machines::store::{
    Answer, Became, Changed, Cursor, LeaseId, Life, Listed, MAX_ITEMS, MAX_PIECE_BYTES,
    MAX_SHOWN_BYTES, Piece, Shown,
};

use super::{
    Store,
    history::{Change, Fate},
    records::{End, Record, Terms},
};

impl Store {
    pub(super) fn read(&self, key: &[u8], offset: u32, version: u64) -> Option<Piece<'_>> {
        let present = self.records.get(key);
        let is_present = |record: &&Record| {
            version == 0 || self.version_of(record) <= version && self.has_versions()
        };
        let record = match present.filter(is_present) {
            Some(record) => record,
            None => self.history.value_at(key, version)?,
        };
        let offset = usize::try_from(offset).unwrap_or(usize::MAX).min(record.value.len());
        let rest = &record.value[offset..];
        Some(Piece {
            version: self.version_of(record),
            life: self.life_of(record),
            length: u32::try_from(record.value.len()).unwrap_or(u32::MAX),
            bytes: &rest[..rest.len().min(MAX_PIECE_BYTES)],
        })
    }

    pub(super) fn list(&self, prefix: &[u8], after: Option<&[u8]>) -> Answer<'_> {
        let map = self.records.map();
        let mut from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let mut empty = None;
        if prefix.is_empty() && after.is_none_or(|after| after < AFTER_HIDDEN) {
            // Skips all hidden keys at once. Only the empty key sorts before them.
            empty = map.range(from).next().filter(|(key, _)| key.is_empty());
            from = Bound::Included(AFTER_HIDDEN);
        }
        let mut page = Page::default();
        let mut is_last = true;
        for (key, record) in empty.into_iter().chain(map.range(from)) {
            if !key.starts_with(prefix) {
                break;
            }
            let value = shown(record);
            if !page.push(key, Some(&value), || Listed {
                key,
                version: self.version_of(record),
                value,
            }) {
                is_last = false;
                break;
            }
        }
        let at = if self.has_versions() { self.now().index.0 } else { 0 };
        Answer::Keys { at, is_last, keys: page.items }
    }

    pub(super) fn changes(&self, key: &[u8], is_prefix: bool, from: Cursor) -> Answer<'_> {
        if !self.has_versions() {
            return Answer::Forgotten { from: 0 };
        }
        let remembered = self.remembered_from();
        if from.version < remembered {
            return Answer::Forgotten { from: remembered };
        }
        let history = &self.history;
        if let Some(from) = history.after_gap(from.version) {
            return Answer::Forgotten { from };
        }
        let begin = history.number_at(from);
        let mut page = Page::default();
        for number in history.matching(key, is_prefix, begin, MAX_ITEMS + 1) {
            let Some(Change { version, key, to }) = history.get(number) else { break };
            let to = match to {
                Fate::Set(record) => Became::Set(shown(record)),
                Fate::Deleted => Became::Deleted,
                Fate::Ended => Became::Ended,
            };
            let value = if let Became::Set(value) = &to { Some(value) } else { None };
            if !page.push(key, value, || Changed { version: *version, key, to }) {
                let next = history.cursor_of(number).unwrap_or(from);
                return Answer::Changes { next, has_more: true, changes: page.items };
            }
        }
        let next = Cursor { version: self.now().index.0 + 1, skip: 0 };
        Answer::Changes { next: next.max(from), has_more: false, changes: page.items }
    }

    /// The span of a lease, if it is certain to last that long from now.
    pub(super) fn assured_span(&self, lease: LeaseId) -> Option<u64> {
        let Terms { span, limit } = self.records.leases().get(&lease)?.terms;
        let is_covered = self.renewals.takeover.covers(limit, span, self.era.time());
        (is_covered && !self.renewals.is_ending(lease)).then_some(span)
    }

    /// The first version of the complete history.
    fn remembered_from(&self) -> u64 {
        // Right after a restore the history is empty, and only the era knows the index.
        if self.history.from() == 0 { self.now().index.0 + 1 } else { self.history.from() }
    }

    fn life_of(&self, record: &Record) -> Life {
        match record.end {
            End::Never => Life::Forever,
            End::At(time) => {
                Life::Span(time.saturating_sub(self.era.time().max(self.now().time).0))
            }
            End::With(LeaseId(lease)) => Life::Lease(LeaseId(lease)),
        }
    }
}

fn shown(record: &Record) -> Shown<'_> {
    if record.value.len() > MAX_SHOWN_BYTES {
        Shown::Long(u32::try_from(record.value.len()).unwrap_or(u32::MAX))
    } else {
        Shown::Whole(&record.value)
    }
}

/// As many items as fit a datagram.
struct Page<T> {
    items: heapless::Vec<T, MAX_ITEMS>,
    bytes: usize,
}

impl<T> Default for Page<T> {
    fn default() -> Self {
        Self { items: heapless::Vec::new(), bytes: 0 }
    }
}

impl<T> Page<T> {
    /// Adds an item with this key and value if it fits. The first one always does.
    fn push(&mut self, key: &[u8], value: Option<&Shown<'_>>, item: impl FnOnce() -> T) -> bool {
        let value = if let Some(Shown::Whole(value)) = value { value.len() } else { 0 };
        let bytes = self.bytes + ITEM_BYTES + key.len() + value;
        let fits = bytes <= PAGE_BYTES && self.items.push(item()).is_ok();
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}

/// The first non-empty key that does not start with a zero byte.
const AFTER_HIDDEN: &[u8] = &[1];

/// The maximum overhead of an item: a version, two lengths and two tags.
const ITEM_BYTES: usize = 10 + 2 + 3 + 2;

/// The maximum total size of an answer's items.
const PAGE_BYTES: usize = 1000;
