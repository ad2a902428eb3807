//! Holds queries for changes on the server until there is one.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    iter,
    ops::Bound,
};

use coracle::StateMachine;
use coracle_machines::internal::is_listed;
use coracle_machines::store::{Answer, Query};
use coracle_server::Questions;

use crate::Store;
use crate::machine::{Key, map::Bytes};

/// Holds watch queries until a matching change happens.
///
/// Each change is looked up by its key and that key's prefixes, so its cost does not depend on the
/// number of unrelated watches. A query is removed once it is ready.
#[derive(Debug, Default)]
pub struct Watches {
    waiting: HashMap<u64, Watch>,
    /// The queries for single keys.
    keys: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The queries for prefixes.
    prefixes: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The first change of each query, and the query's number.
    begins: BTreeSet<(u64, u64)>,
    /// The next change to look at.
    next: u64,
    /// No snapshot of this node goes beyond this version.
    saved: u64,
}

/// A waiting query.
#[derive(Debug)]
struct Watch {
    key: Bytes,
    is_prefix: bool,
    begin: u64,
    /// The end of the history when the query arrived.
    kept: u64,
    /// The first version to report. A lagging member may still have to apply earlier ones.
    version: u64,
}

impl Questions<Store> for Watches {
    fn keep(&mut self, store: &Store, query: &Query<Key>, number: u64) -> bool {
        self.forget(number);
        let Query::Changes { key, is_prefix, from } = query else { return false };
        if from.skip == u32::MAX {
            // A cursor at the end of a version asks for an immediate answer.
            return false;
        }
        if from.version <= self.saved.min(store.version()) {
            // The answer moves the cursor to where a member that got that snapshot can continue.
            return false;
        }
        let has_no_changes = match store.query(query) {
            Answer::Changes { has_more, changes, .. } => !has_more && changes.is_empty(),
            _ => false,
        };
        let history = store.history();
        let (begin, kept) = (history.number_at(*from), history.end());
        if !has_no_changes {
            return false;
        }
        if self.waiting.is_empty() {
            self.next = kept;
        }
        let key = Bytes::from(key.as_ref());
        self.index(*is_prefix).entry(key.clone()).or_default().insert(number);
        self.begins.insert((begin, number));
        self.waiting.insert(
            number,
            Watch { key, is_prefix: *is_prefix, begin, kept, version: from.version },
        );
        true
    }

    fn on_snapshot(&mut self, store: &Store) {
        self.saved = store.version();
    }

    fn forget(&mut self, number: u64) {
        let Some(watch) = self.waiting.remove(&number) else { return };
        self.begins.remove(&(watch.begin, number));
        let index = self.index(watch.is_prefix);
        if let Some(numbers) = index.get_mut(&watch.key) {
            numbers.remove(&number);
            if numbers.is_empty() {
                index.remove(&watch.key);
            }
        }
    }

    fn look(&mut self, store: &Store, ready: &mut Vec<u64>) {
        let history = store.history();
        let earlier_count = ready.len();
        if self.next < history.first() && !self.waiting.is_empty() {
            // Changes left the history before they were matched.
            ready.extend(self.waiting.keys());
        } else if !self.waiting.is_empty() {
            for number in self.next..history.end() {
                let Some(change) = history.get(number) else { break };
                let found = self.matching(&change.key).flatten();
                let is_new = |question: &&u64| {
                    let watch = &self.waiting[*question];
                    watch.kept <= number && watch.version <= change.version
                };
                let before = ready.len();
                ready.extend(found.filter(is_new));
                // Otherwise each of an entry's many changes would find the same queries again.
                ready[before..].iter().for_each(|question| self.forget(*question));
            }
            // If a query's start left the history, its client would be told that it missed changes.
            // So answer it in time, and the client asks again from a later cursor.
            let old = self.begins.iter().take_while(|(begin, _)| *begin < history.recent());
            ready.extend(old.map(|(_, question)| *question));
        }
        self.next = history.end();
        let mut unique = ready.split_off(earlier_count);
        unique.sort_unstable();
        unique.dedup();
        for question in unique {
            self.forget(question);
            ready.push(question);
        }
    }
}

impl Watches {
    /// The queries that match a key.
    fn matching<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a BTreeSet<u64>> {
        self.keys.get(key).into_iter().chain(self.steps(key).flatten())
    }

    /// The queries for a key's prefixes, in at most one step per byte plus one.
    fn steps<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Option<&'a BTreeSet<u64>>> {
        let mut bound = Bound::Included(key);
        iter::from_fn(move || {
            // The greatest prefix up to here shares the most bytes with the key.
            let range = (Bound::Unbounded, bound);
            let (prefix, questions) = self.prefixes.range::<[u8], _>(range).next_back()?;
            let common = iter::zip(&**prefix, key).take_while(|(left, right)| left == right);
            let common = &key[..common.count()];
            let is_match = common.len() == prefix.len();
            bound = if is_match { Bound::Excluded(common) } else { Bound::Included(common) };
            Some((is_match && is_listed(key, prefix)).then_some(questions))
        })
    }

    const fn index(&mut self, is_prefix: bool) -> &mut BTreeMap<Bytes, BTreeSet<u64>> {
        if is_prefix { &mut self.prefixes } else { &mut self.keys }
    }
}

#[cfg(test)]
mod tests;
