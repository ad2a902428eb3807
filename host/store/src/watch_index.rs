//! The index of watches that the feeds of this crate and of `coracle-etcd` share. Not a stable API.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Finds the watches of a key, at a cost that does not depend on unrelated ones.
#[derive(Debug)]
pub struct WatchIndex<T> {
    /// Grouped by key or prefix, and then identified by their address.
    groups: HashMap<Box<[u8]>, HashMap<usize, Watch<T>>>,
    /// The number of watched prefixes of each length.
    prefix_lengths: BTreeMap<usize, usize>,
    count: usize,
}

#[derive(Debug)]
struct Watch<T> {
    shared: Arc<T>,
    is_prefix: bool,
}

impl<T> WatchIndex<T> {
    /// Adds a watch of one key, or of all keys with a prefix. Adding it again changes nothing.
    pub fn insert(&mut self, key: &[u8], is_prefix: bool, watch: &Arc<T>) {
        let group = self.groups.entry(key.into()).or_default();
        let Entry::Vacant(place) = group.entry(Arc::as_ptr(watch).addr()) else { return };
        place.insert(Watch { shared: Arc::clone(watch), is_prefix });
        self.count += 1;
        if is_prefix {
            *self.prefix_lengths.entry(key.len()).or_default() += 1;
        }
    }

    /// Removes a watch, if it is there under this key.
    pub fn remove(&mut self, key: &[u8], watch: &Arc<T>) {
        let Some(group) = self.groups.get_mut(key) else { return };
        let Some(removed) = group.remove(&Arc::as_ptr(watch).addr()) else { return };
        if group.is_empty() {
            self.groups.remove(key);
        }
        self.count -= 1;
        if removed.is_prefix
            && let Some(count) = self.prefix_lengths.get_mut(&key.len())
        {
            *count -= 1;
            if *count == 0 {
                self.prefix_lengths.remove(&key.len());
            }
        }
    }

    /// The watches of this key and of its prefixes.
    pub fn matching<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Arc<T>> {
        let group = |key: &[u8]| self.groups.get(key).into_iter().flat_map(HashMap::values);
        let shorter = self.prefix_lengths.range(..key.len()).map(|(length, _)| &key[..*length]);
        let of_prefixes = shorter.flat_map(group).filter(|watch| watch.is_prefix);
        group(key).chain(of_prefixes).map(|watch| &watch.shared)
    }

    /// All watches, in no particular order.
    pub fn all(&self) -> impl Iterator<Item = &Arc<T>> {
        self.groups.values().flat_map(HashMap::values).map(|watch| &watch.shared)
    }

    /// The number of watches.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }
}

impl<T> Default for WatchIndex<T> {
    fn default() -> Self {
        Self { groups: HashMap::new(), prefix_lengths: BTreeMap::new(), count: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_matches_its_own_watches_and_those_of_its_prefixes() {
        let mut index = WatchIndex::default();
        let watches = ["", "*", "a", "a*", "ab", "ab*", "abc*", "b*"].map(Arc::new);
        watches.iter().for_each(|watch| index.insert(key(watch), watch.ends_with('*'), watch));
        assert_eq!(matching(&index, "ab"), ["*", "a*", "ab", "ab*"]);
        assert_eq!(matching(&index, ""), ["", "*"]);
        index.remove(b"b", &watches[7]);
        assert_eq!(matching(&index, "abcd"), ["*", "a*", "ab*", "abc*"]);
        watches.iter().for_each(|watch| index.remove(key(watch), watch));
        assert!(index.groups.is_empty() && index.prefix_lengths.is_empty());
    }

    #[test]
    fn adding_or_removing_a_watch_twice_leaves_the_others_alone() {
        let mut index = WatchIndex::default();
        let (stays, leaves) = (Arc::new("stays"), Arc::new("leaves"));
        for watch in [&stays, &leaves, &leaves] {
            index.insert(b"a", true, watch);
        }
        assert_eq!(index.count(), 2);
        index.remove(b"a", &leaves);
        index.remove(b"a", &leaves);
        assert_eq!((index.count(), matching(&index, "ab")), (1, vec!["stays"]));
    }

    fn key(name: &str) -> &[u8] {
        name.trim_end_matches('*').as_bytes()
    }

    fn matching(index: &WatchIndex<&'static str>, key: &str) -> Vec<&'static str> {
        let mut names: Vec<_> = index.matching(key.as_bytes()).map(|name| **name).collect();
        names.sort_unstable();
        names
    }
}
