//! Answers queries, in pages that fit a datagram or in long ones.

use coracle_machines::store::{
    Answer, Became, Changed, Cursor, LeaseId, Listed, MAX_ITEMS, MAX_SHOWN_BYTES, Piece, Shown,
};
use postcard::serialized_size;
use serde::Serialize;

use super::{
    Store,
    history::{Change, Effort, NewState},
    records::{Record, Terms},
};

impl Store {
    /// Reads up to `most` bytes of a value.
    pub(super) fn read<'a>(
        &self,
        record: Option<&'a Record>,
        offset: u32,
        most: usize,
    ) -> Answer<'a> {
        let Some(record) = record else { return Answer::Piece(None) };
        let offset = usize::try_from(offset).unwrap_or(usize::MAX).min(record.value.len());
        let rest = &record.value[offset..];
        Answer::Piece(Some(Piece {
            version: self.version_of(record),
            life: self.life_of(record),
            length: u32::try_from(record.value.len()).unwrap_or(u32::MAX),
            bytes: &rest[..rest.len().min(most)],
        }))
    }

    pub(super) fn list(&self, prefix: &[u8], after: Option<&[u8]>) -> Answer<'_> {
        let mut page = Page::default();
        let is_last = self.listed(prefix, after).all(|(key, record)| {
            let value = shown(record);
            page.push(key, Some(&value), Listed { key, version: self.version_of(record), value })
        });
        Answer::Keys { at: self.version(), is_last, keys: page.items }
    }

    pub(super) fn place(&self, prefix: &[u8], wanted: u64) -> Answer<'_> {
        let (mut ahead, mut before, mut at) = (0, None::<Listed<'_>>, None);
        for (key, record) in self.listed(prefix, None) {
            let listed = Listed { key, version: self.version_of(record), value: Shown::Whole(&[]) };
            if listed.version < wanted {
                ahead += 1;
                before = before.filter(|it| it.version > listed.version).or(Some(listed));
            } else if listed.version == wanted {
                at = Some(listed);
            }
        }
        Answer::Place { ahead, before, at }
    }

    pub(super) fn long_list(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        most: u32,
        has_long_values: bool,
    ) -> Answer<'_> {
        let mut page = Vec::new();
        let is_last = (0..).zip(self.listed(prefix, after)).all(|(count, (key, record))| {
            let value = if has_long_values { Shown::Whole(&record.value) } else { shown(record) };
            let listed = Listed { key, version: self.version_of(record), value };
            count < most && append(&mut page, &listed)
        });
        Answer::LongKeys { at: self.version(), is_last, keys: page.into() }
    }

    pub(super) fn changes(&self, key: &[u8], is_prefix: bool, from: Cursor) -> Answer<'_> {
        let mut page = Page::default();
        let replayed =
            self.replay(key, is_prefix, from, MAX_ITEMS, Effort::Bounded, |_, change| {
                let changed = changed(change);
                let value = if let Became::Set(value) = &changed.to { Some(value) } else { None };
                page.push(changed.key, value, changed)
            });
        match replayed {
            Ok((next, has_more)) => Answer::Changes { next, has_more, changes: page.items },
            Err(from) => Answer::Forgotten { from },
        }
    }

    pub(super) fn long_changes(&self, key: &[u8], is_prefix: bool, from: Cursor) -> Answer<'_> {
        let mut page = Vec::new();
        let take = |_, change| append(&mut page, &changed(change));
        match self.replay(key, is_prefix, from, LONG_PAGE_CHANGES, Effort::Bounded, take) {
            Ok((next, has_more)) => Answer::LongChanges { next, has_more, changes: page.into() },
            Err(from) => Answer::Forgotten { from },
        }
    }

    /// The span of a lease, if it is certain to last that long from now.
    pub(super) fn guaranteed_span(&self, lease: LeaseId) -> Option<u64> {
        let Terms { span, limit, .. } = self.renewable_lease(lease)?.terms;
        let is_covered = self.renewals.takeover.covers(limit, span, self.era.time());
        (is_covered && !self.renewals.is_ending(lease)).then_some(span)
    }
}

fn changed(Change { version, key, to, .. }: &Change) -> Changed<'_> {
    let to = match to {
        NewState::Set(record) => Became::Set(shown(record)),
        NewState::Deleted => Became::Deleted,
        NewState::Ended => Became::Ended,
    };
    Changed { version: *version, key, to }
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
    fn push(&mut self, key: &[u8], value: Option<&Shown<'_>>, item: T) -> bool {
        let value = if let Some(Shown::Whole(value)) = value { value.len() } else { 0 };
        let bytes = self.bytes + ITEM_BYTES + key.len() + value;
        let fits = bytes <= PAGE_BYTES && self.items.push(item).is_ok();
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}

/// Appends an item to a long page if it fits. The first one always does.
fn append(page: &mut Vec<u8>, item: &impl Serialize) -> bool {
    let fits = page.is_empty()
        || serialized_size(item).is_ok_and(|bytes| page.len() + bytes <= LONG_PAGE_BYTES);
    fits && postcard::serialize_with_flavor(item, page).is_ok()
}

/// The maximum overhead of an item: a version, two lengths and two tags.
const ITEM_BYTES: usize = 10 + 2 + 3 + 2;

/// The maximum total size of an answer's items.
const PAGE_BYTES: usize = 1000;

/// The size of a long page, which bounds the time that the member's loop spends on it.
const LONG_PAGE_BYTES: usize = 256 << 10;

/// The most changes in a long page.
const LONG_PAGE_CHANGES: usize = 8192;
