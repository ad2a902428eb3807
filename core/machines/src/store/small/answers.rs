//! Answers to the queries of level 2.

use heapless::Vec;

use super::{Record, SmallStore, records::Life};
use crate::store::{
    self, Answer, Cursor, LeaseId, Listed, MAX_PIECE_BYTES, MAX_SHOWN_BYTES, Piece, Shown,
    is_listed,
};

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    pub(super) fn version(&self, record: &Record) -> u64 {
        if record.version == 0 { self.origin } else { record.version }
    }

    /// Reads a piece of the current value, unless an older version is requested.
    pub(super) fn read(&self, key: &[u8], offset: u32, version: u64) -> Option<Piece<'_>> {
        let (record, value) = self.records.get(key)?;
        let present = self.version(record);
        if version != 0 && version < present {
            return None;
        }
        let behind = usize::try_from(offset).ok().and_then(|offset| value.get(offset..));
        let bytes = behind.unwrap_or_default();
        let now = self.era.time().max(self.moment.time);
        let life = match record.life {
            Life::Forever => store::Life::Forever,
            Life::Until(deadline) => store::Life::Span(deadline.saturating_sub(now.0)),
            Life::Lease(id) => store::Life::Lease(LeaseId(id)),
        };
        Some(Piece {
            version: present,
            life,
            length: u32::try_from(value.len()).unwrap_or(u32::MAX),
            bytes: bytes.get(..MAX_PIECE_BYTES).unwrap_or(bytes),
        })
    }

    /// Lists a page of the keys with a prefix.
    pub(super) fn list(&self, prefix: &[u8], after: Option<&[u8]>) -> Answer<'_> {
        let after = after.filter(|after| *after >= prefix);
        let behind = self.records.range(after.unwrap_or(prefix), after.is_none());
        let meant = behind.take_while(|(key, ..)| key.starts_with(prefix));
        let mut found = meant.filter(|(key, ..)| is_listed(key, prefix)).peekable();
        let mut keys = Vec::new();
        let mut left = PAGE_BYTES;
        while let Some((key, record, value)) = found.peek() {
            let value = shown(value);
            let Some(rest) = left.checked_sub(listed_bytes(key, &value)) else { break };
            if keys.push(Listed { key, version: self.version(record), value }).is_err() {
                break;
            }
            left = rest;
            found.next();
        }
        Answer::Keys { at: self.moment.index.0, is_last: found.peek().is_none(), keys }
    }

    /// There is no history, but the version of the last change is known.
    pub(super) fn changes(&self, from: Cursor) -> Answer<'_> {
        if !self.has_versions() {
            return Answer::Forgotten { from: 0 };
        }
        if from.version <= self.changed {
            return Answer::Forgotten { from: self.changed.saturating_add(1) };
        }
        let next = Cursor { version: self.moment.index.0.saturating_add(1), skip: 0 };
        Answer::Changes { next: next.max(from), has_more: false, changes: Vec::new() }
    }
}

fn shown(value: &[u8]) -> Shown<'_> {
    if value.len() > MAX_SHOWN_BYTES {
        Shown::Long(u32::try_from(value.len()).unwrap_or(u32::MAX))
    } else {
        Shown::Whole(value)
    }
}

/// An upper bound on a listed key's encoded size.
fn listed_bytes(key: &[u8], value: &Shown<'_>) -> usize {
    let value = match value {
        Shown::Whole(value) => value.len(),
        Shown::Long(_) => 0,
    };
    key.len().saturating_add(value).saturating_add(LISTED_BYTES)
}

/// Any single key fits a page, and a page fits a datagram.
const PAGE_BYTES: usize = 1000;

/// The two lengths, the version and the value's tag.
const LISTED_BYTES: usize = 18;
