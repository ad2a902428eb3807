//! The history's index by key.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use crate::machine::map::Bytes;

/// The numbers of each key's changes.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyIndex(BTreeMap<Bytes, Numbers>);

/// Ascending, and never empty.
#[derive(Clone, Debug)]
pub(super) enum Numbers {
    One(u64),
    #[expect(clippy::box_collection, reason = "halves the size for keys that changed once")]
    Many(Box<VecDeque<u64>>),
}

impl KeyIndex {
    /// Adds the newest change. Returns the index's copy of the key, for all its changes to share,
    /// and the key's previous change.
    pub(super) fn push(&mut self, key: Bytes, number: u64) -> (Bytes, Option<u64>) {
        match self.0.entry(key) {
            Entry::Vacant(place) => (place.insert_entry(Numbers::One(number)).key().clone(), None),
            Entry::Occupied(mut place) => (place.key().clone(), place.get_mut().push(number)),
        }
    }

    /// Removes a key's oldest change, and returns its next one.
    pub(super) fn pop(&mut self, key: &Bytes) -> Option<u64> {
        let Entry::Occupied(mut place) = self.0.entry(key.clone()) else { return None };
        let next = place.get_mut().pop();
        if next.is_none() {
            place.remove();
        }
        next
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Numbers> {
        self.0.get(key)
    }

    /// The keys from this one on, in order.
    pub(super) fn keys_from(&self, key: &[u8]) -> impl Iterator<Item = (&[u8], &Numbers)> {
        let range = self.0.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        range.map(|(key, numbers)| (&**key, numbers))
    }
}

impl Numbers {
    /// Returns the previous newest number.
    fn push(&mut self, number: u64) -> Option<u64> {
        let previous = self.slices().into_iter().flatten().next_back().copied();
        match self {
            Self::One(first) => *self = Self::Many(Box::new([*first, number].into())),
            Self::Many(all) => {
                if all.len() == all.capacity() {
                    // A ring touches all its memory, so doubling would waste half of it.
                    all.reserve_exact(all.len() / 8 + 2);
                }
                all.push_back(number);
            }
        }
        previous
    }

    /// Drops the oldest number, and returns the next. If there is none, the caller drops `self`.
    fn pop(&mut self) -> Option<u64> {
        let Self::Many(all) = self else { return None };
        all.pop_front();
        if all.capacity() / 4 > all.len() {
            all.shrink_to(2 * all.len());
        }
        all.front().copied()
    }

    /// The numbers from this one on.
    pub(super) fn since(&self, from: u64) -> impl Iterator<Item = u64> {
        let later = self.slices().map(|part| &part[part.partition_point(|it| *it < from)..]);
        later.into_iter().flatten().copied()
    }

    pub(super) fn last_before(&self, end: u64) -> Option<u64> {
        let earlier = self.slices().map(|part| &part[..part.partition_point(|it| *it < end)]);
        earlier.into_iter().flatten().next_back().copied()
    }

    fn slices(&self) -> [&[u64]; 2] {
        match self {
            Self::One(number) => [std::slice::from_ref(number), &[]],
            Self::Many(all) => all.as_slices().into(),
        }
    }
}
