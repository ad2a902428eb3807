//! All keys of a small store: the main table, and the reserve for locks.

use coracle::{BadSnapshot, Source};

use super::records::{Life, Record, Records, Size};
use crate::store::room::{SMALL_RESERVE_BYTES, SMALL_RESERVE_KEYS};
use crate::store::{KEY_OVERHEAD, LOCK_MARKER, LOCK_PREFIX, is_lock_key};

/// Two tables that act as one. A lock key goes into the reserve if it fits there.
pub(super) struct Keys<const BYTES: usize, const KEYS: usize> {
    main: Records<BYTES, KEYS>,
    reserve: Records<SMALL_RESERVE_BYTES, SMALL_RESERVE_KEYS>,
}

impl<const BYTES: usize, const KEYS: usize> Keys<BYTES, KEYS> {
    pub(super) const fn new() -> Self {
        Self { main: Records::new(), reserve: Records::new() }
    }

    pub(super) fn clear(&mut self) {
        self.main.clear();
        self.reserve.clear();
    }

    pub(super) fn size(&self) -> Size {
        self.main.size().plus(self.reserve.size())
    }

    /// The size of the lock keys, in either table.
    pub(super) fn lock_size(&self) -> Size {
        let range = self.main.range(LOCK_MARKER, true).take_while(|(key, ..)| is_lock_key(key));
        let sizes = range.map(|(key, _, value)| record_size(key.len(), value.len()));
        sizes.fold(self.reserve.size(), Size::plus)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<(&Record, &[u8])> {
        self.main.get(key).or_else(|| self.reserve.get(key))
    }

    /// The keys after `from` in order, starting with `from` itself if `is_included`.
    pub(super) fn range<'a>(
        &'a self,
        from: &[u8],
        is_included: bool,
    ) -> impl Iterator<Item = (&'a [u8], &'a Record, &'a [u8])> {
        let mut main = self.main.range(from, is_included).peekable();
        let mut reserve = self.reserve.range(from, is_included).peekable();
        core::iter::from_fn(move || {
            let is_first = |(key, ..): &(&[u8], _, _)| main.peek().is_none_or(|next| *key < next.0);
            // `next_if` links a panic at opt-level z.
            if reserve.peek().is_some_and(is_first) { reserve.next() } else { main.next() }
        })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Record, &[u8])> {
        self.range(&[], true)
    }

    /// The earliest deadline of a key, if it has passed.
    pub(super) fn first_ended(&mut self, now: u64) -> Option<u64> {
        self.main.first_ended(now).into_iter().chain(self.reserve.first_ended(now)).min()
    }

    /// The earliest deadline of a key.
    pub(super) fn first_deadline(&self) -> Option<u64> {
        self.main.first_deadline().into_iter().chain(self.reserve.first_deadline()).min()
    }

    /// Sets a key. The caller has checked that it fits.
    pub(super) fn set(&mut self, key: &[u8], value: &[u8], version: u64, life: Life) {
        if is_lock_key(key) {
            self.delete(key);
            if self.reserve_takes(key.len(), value.len()) {
                return self.reserve.set(key, value, version, life);
            }
        }
        self.main.set(key, value, version, life);
    }

    /// Deletes a key, and returns whether it existed.
    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        self.main.delete(key) || self.reserve.delete(key)
    }

    /// Deletes the visible keys with a prefix, and returns their number.
    pub(super) fn delete_prefix(&mut self, prefix: &[u8]) -> usize {
        self.main.delete_prefix(prefix).saturating_add(self.reserve.delete_prefix(prefix))
    }

    /// Deletes the first key with this lifetime, and returns whether there was one.
    pub(super) fn delete_first(&mut self, life: Life) -> bool {
        let first = self.iter().find(|(_, record, _)| record.life == life);
        let Some((key, ..)) = first else { return false };
        if self.reserve.get(key).is_some() {
            self.reserve.delete_first(life)
        } else {
            self.main.delete_first(life)
        }
    }

    /// Reads a key and its value from a snapshot. The key must sort after all others.
    pub(super) fn read<S: Source>(
        &mut self,
        source: &mut S,
        header: Header,
    ) -> Result<(), BadSnapshot> {
        // The start of the key decides which table gets it.
        let mut start = [0; LOCK_PREFIX.len()];
        let start = start.get_mut(..header.key_bytes.min(LOCK_PREFIX.len())).ok_or(BadSnapshot)?;
        source.read(start)?;
        let is_last =
            if is_lock_key(start) && self.reserve_takes(header.key_bytes, header.value_bytes) {
                self.reserve.read(start, source, header)?;
                self.reserve.last_key() > self.main.last_key()
            } else {
                self.main.read(start, source, header)?;
                self.main.last_key() > self.reserve.last_key()
            };
        if is_last { Ok(()) } else { Err(BadSnapshot) }
    }

    fn reserve_takes(&self, key_bytes: usize, value_bytes: usize) -> bool {
        self.reserve.size().plus(record_size(key_bytes, value_bytes)).is_within(RESERVE)
    }
}

/// The fields that precede a key and its value in a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) version: u64,
    pub(super) life: Life,
}

/// The size of one key, as a capacity counts it.
pub(super) const fn record_size(key_bytes: usize, value_bytes: usize) -> Size {
    Size { keys: 1, bytes: KEY_OVERHEAD.saturating_add(key_bytes).saturating_add(value_bytes) }
}

pub(super) const RESERVE: Size = Size { keys: SMALL_RESERVE_KEYS, bytes: SMALL_RESERVE_BYTES };
