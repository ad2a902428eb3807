//! The changes that a member has applied and its feed has yet to dispatch.

use std::sync::Arc;

use coracle_machines::store::Cursor;

use crate::machine::Recorded;
use crate::{Content, Event, EventKind, Store};

/// Collected after each round of the member's loop, because a few long values can push a change
/// out of the history before the feed's thread runs.
#[derive(Debug)]
pub(super) struct Backlog {
    pub(super) entries: Vec<Entry>,
    /// The version after the entries, if it left the history before it was collected, or too many changes
    /// followed it.
    pub(super) missed: Option<u64>,
    /// The first version that has been neither collected nor missed.
    pub(super) next: u64,
}

/// A change without its long value, which a stalled watch would otherwise keep in memory.
#[derive(Debug)]
pub(super) struct Entry {
    change: Recorded,
    omitted_bytes: Option<usize>,
}

impl Backlog {
    pub(super) const fn new(next: u64) -> Self {
        Self { entries: Vec::new(), missed: None, next }
    }

    /// Adds the store's new changes, unless it is full.
    pub(super) fn collect(&mut self, store: &Store) {
        if self.entries.len() < MAX_ENTRIES {
            self.catch_up(store);
        }
    }

    /// Removes everything up to the store's present version.
    pub(super) fn take(&mut self, store: &Store) -> Self {
        self.catch_up(store);
        std::mem::replace(self, Self::new(self.next))
    }

    fn catch_up(&mut self, store: &Store) {
        if self.missed.is_none() {
            let from = Cursor { version: self.next, skip: 0 };
            match store.changes_since(&[], true, from, MAX_AT_ONCE) {
                Ok(new) if !new.has_more => {
                    self.entries.extend(new.changes.into_iter().map(Entry::from));
                }
                Ok(_) | Err(_) => self.missed = Some(self.next),
            }
        }
        self.next = self.next.max(store.version() + 1);
    }
}

impl Entry {
    pub(super) fn key(&self) -> &[u8] {
        &self.change.key
    }

    pub(super) fn event(&self) -> Arc<Event> {
        let Recorded { version, key, value, has_expired, place } = &self.change;
        let what = match (self.omitted_bytes, value) {
            (Some(length), _) => EventKind::Set(Content::Long(length)),
            (None, Some(value)) => EventKind::Set(Content::Whole(value.to_vec())),
            (None, None) if *has_expired => EventKind::Ended,
            (None, None) => EventKind::Deleted,
        };
        Arc::new(Event { version: *version, key: key.to_vec(), what, place: *place })
    }
}

impl From<Recorded> for Entry {
    fn from(mut change: Recorded) -> Self {
        let long = change.value.take_if(|value| value.len() > MAX_INLINE_BYTES);
        Self { change, omitted_bytes: long.map(|value| value.len()) }
    }
}

const MAX_INLINE_BYTES: usize = 1024;
const MAX_ENTRIES: usize = 16_384;
/// Collecting more would stall the member. The watches then fetch their own changes, a few at a time.
const MAX_AT_ONCE: usize = 131_072;
