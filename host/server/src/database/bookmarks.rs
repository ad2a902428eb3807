//! The contents of bookmarks, and the choice of their keys.
//!
//! A bookmark is needed until a stored snapshot covers its commands. A later transaction then
//! overwrites it, or deletes it if it has the highest key.

use std::collections::{BTreeSet, VecDeque};

use coracle::{EntryId, Incarnation, Index, Term};
use serde::{Deserialize, Serialize};

use super::batch::Bookmark;
use super::trail::Trail;
use crate::guards::probe::append;
use crate::service::Reply;

/// The state of the database after a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The [`VERSION`](super::Database::VERSION) of the build that wrote it.
    pub version: u32,
    /// The member that the database belongs to.
    pub owner: Incarnation,
    /// Counts the transactions.
    pub sequence: u64,
    /// The database holds the commands up to this entry.
    pub last: Index,
    /// Whether a recovery wrote it, which also executes commands that were never committed.
    pub is_recovery: bool,
}

pub type Responses = Vec<(EntryId, Reply)>;

/// What a database's table of bookmarks holds.
#[derive(Default)]
pub struct Bookmarks {
    pub newest: Option<Mark>,
    /// The trail of the newest bookmark, or the one to store in the next.
    pub trail: Trail,
    /// The keys that are needed, oldest first, each with its last entry.
    used: VecDeque<(Index, u32)>,
    free: BTreeSet<u32>,
    /// No key from this one on has been used.
    unused: u32,
}

impl Bookmarks {
    /// Decodes the stored bookmarks. Those of `owner` after entry `covered` are needed, and their
    /// responses are returned in order.
    pub fn read(
        stored: Vec<Vec<u8>>,
        owner: Option<Incarnation>,
        covered: Index,
    ) -> Result<(Self, Responses), String> {
        let (mut table, mut needed, mut keys) = (Self::default(), Vec::new(), BTreeSet::new());
        for bytes in stored {
            let (key, mark, responses) = decode(&bytes)?;
            if !keys.insert(key) {
                return Err(
                    "it has two bookmarks with one key: `apply` must replace the old one".into()
                );
            }
            table.unused = table.unused.max(key.saturating_add(1));
            if table.newest.is_none_or(|newest| mark.sequence > newest.sequence) {
                table.newest = Some(mark);
                table.trail = match responses.last() {
                    Some(&(TRAIL, Reply::Applied(ref bytes))) => {
                        postcard::from_bytes(bytes).map_err(|_| DAMAGED)?
                    }
                    Some(_) | None => Trail::default(),
                };
            }
            if Some(mark.owner) == owner && mark.last > covered {
                needed.push((mark, key, responses));
            } else {
                table.free.insert(key);
            }
        }
        needed.sort_by_key(|(mark, ..)| mark.sequence);
        table.used = needed.iter().map(|(mark, key, _)| (mark.last, *key)).collect();
        let responses = needed.into_iter().flat_map(|(.., responses)| responses);
        Ok((table, responses.filter(|(entry, _)| entry.index > covered).collect()))
    }

    /// Frees the keys of the bookmarks up to entry `covered`.
    pub fn release(&mut self, covered: Index) {
        while let Some((_, key)) = self.used.pop_front_if(|(last, _)| *last <= covered) {
            self.free.insert(key);
        }
    }

    /// Creates the next bookmark. The lowest key is reused first, so that the highest become free.
    pub fn add(&mut self, mark: Mark, responses: &Responses) -> Bookmark {
        let key = self.free.pop_first().unwrap_or(self.unused);
        self.unused = self.unused.max(key.saturating_add(1));
        self.used.push_back((mark.last, key));
        self.newest = Some(mark);
        let end = self.unused;
        let lowest = end.saturating_sub(MAX_DELETED).max(KEPT_KEYS);
        while self.unused > lowest && self.free.remove(&(self.unused - 1)) {
            self.unused -= 1;
        }
        let trail = (TRAIL, Reply::Applied(append(Vec::new(), &self.trail)));
        let contents = (key, mark, Vec::from_iter(responses.iter().chain([&trail])));
        let length = postcard::serialized_size(&contents);
        let mut bytes = Vec::with_capacity(1 + length.expect("our types have known lengths"));
        bytes.push(FORMAT);
        let bytes = append(bytes, &contents);
        Bookmark { key, bytes, obsolete: self.unused..end }
    }
}

fn decode(bytes: &[u8]) -> Result<(u32, Mark, Responses), String> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => match postcard::take_from_bytes(rest) {
            Ok((bookmark, [])) => Ok(bookmark),
            Ok(_) | Err(_) => Err(DAMAGED.to_owned()),
        },
        Some(_) => Err(format!("{DAMAGED}, or a later version of coracle wrote it")),
        None => Err(DAMAGED.to_owned()),
    }
}

const FORMAT: u8 = 1;
/// The trail is stored as the response to this entry, whose index no command has.
const TRAIL: EntryId = EntryId { term: Term(0), index: Index::ZERO };
const DAMAGED: &str = "one of its bookmarks is damaged, or `bookmarks` returns other data";
/// Overwriting these costs less than deleting and inserting them.
const KEPT_KEYS: u32 = 16;
/// The most that one transaction deletes.
const MAX_DELETED: u32 = 4096;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_table_shrinks_after_a_long_time_without_a_checkpoint() {
        let (mut bookmarks, mut table, mut covered) = (Bookmarks::default(), BTreeMap::new(), 0);
        for last in 1..=10_100 {
            if last > 10_000 && last % 10 == 0 {
                covered = last - 3;
            }
            bookmarks.release(Index(covered));
            let mark = Mark { sequence: last, last: Index(last), ..Mark::default() };
            let bookmark = bookmarks.add(mark, &Vec::new());
            table.insert(bookmark.key(), (last, bookmark.bytes().to_vec()));
            bookmark.obsolete().for_each(|key| assert!(table.remove(&key).unwrap().0 <= covered));
            if last == 10_025 {
                let stored = table.values().map(|(_, bytes)| bytes.clone()).collect();
                bookmarks = Bookmarks::read(stored, Some(mark.owner), Index(covered)).unwrap().0;
            }
        }
        assert_eq!(table.len(), KEPT_KEYS as usize);
        assert_eq!(table.values().filter(|(last, _)| *last > covered).count(), 3);
    }
}
