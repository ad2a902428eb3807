//! Decides whether a database belongs to the log and the snapshot that a start has found.

use coracle::{Incarnation, Index};
use coracle_disk::Recovered;
use serde::{Deserialize, Serialize};

use super::bookmarks::Mark;

/// The database's part of a snapshot, before any rows.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Head {
    /// The newest bookmark when the snapshot was taken. It was synced.
    pub mark: Mark,
    /// Whether rows follow. Otherwise the snapshot is a checkpoint.
    pub is_export: bool,
}

/// The state of the data directory at the start.
#[derive(Clone, Copy, Default)]
pub struct Directory {
    pub owner: Option<Incarnation>,
    /// The last entries of the snapshot and of the log.
    pub covered: Index,
    pub last: Index,
    /// Whether its database has synced a bookmark.
    pub is_used: bool,
}

/// Why a database cannot be used as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    Lost { needed: Index },
    Stale { last: Index, needed: Index },
    Foreign,
    BeyondLog { last: Index, log: Index },
    HalfRecovered,
}

impl Directory {
    pub fn of(recovered: &Recovered) -> Self {
        Self {
            owner: recovered.hard.map(|hard| hard.incarnation),
            covered: recovered.snapshot.as_ref().map_or(Index::ZERO, |kept| kept.applied.index),
            last: recovered.last.index,
            is_used: false,
        }
    }

    /// Compares the database's newest bookmark with the snapshot's head, where they exist.
    pub fn check(
        &self,
        newest: Option<Mark>,
        head: Option<Head>,
        is_recovering: bool,
    ) -> Result<(), Mismatch> {
        // An import that was interrupted leaves the old bookmarks, so only its own one counts.
        let needed = head.map(|Head { mark, is_export }| {
            if is_export && Some(mark.owner) != self.owner { self.covered } else { mark.last }
        });
        let Some(newest) = newest else {
            // Without a snapshot, the whole log would run again on whatever data is left.
            let needed = needed.or(self.is_used.then_some(self.last));
            return needed.map_or(Ok(()), |needed| Err(Mismatch::Lost { needed }));
        };
        // After a recovery the member has a new incarnation, which has written nothing yet.
        if head.is_some_and(|head| !head.is_export && head.mark == newest) {
            return Ok(());
        }
        let last = newest.last;
        match needed {
            _ if Some(newest.owner) != self.owner => Err(Mismatch::Foreign),
            _ if newest.is_recovery && !is_recovering => Err(Mismatch::HalfRecovered),
            Some(needed) if last < needed => Err(Mismatch::Stale { last, needed }),
            _ if last > self.last => Err(Mismatch::BeyondLog { last, log: self.last }),
            _ => Ok(()),
        }
    }
}

impl Mismatch {
    /// Whether importing the snapshot again makes the database fit.
    pub const fn is_fixed_by_import(self) -> bool {
        matches!(self, Self::Lost { .. } | Self::Stale { .. } | Self::Foreign)
    }

    /// The problem and its remedy, as the end of a sentence about the database.
    pub fn describe(self, is_recovering: bool) -> String {
        let problem = match self {
            Self::Lost { needed } => {
                format!(
                    "is empty, but the log needs its commands up to index {needed}, so its files or \
                     its bookmarks were deleted"
                )
            }
            Self::Stale { last, needed } => format!(
                "ends at index {last}, but the log needs its commands up to index {needed}, so it \
                 is an earlier copy, or has lost a synced transaction"
            ),
            Self::Foreign => {
                "was written by another member, or for an earlier directory".to_owned()
            }
            Self::BeyondLog { last, log } => format!(
                "ends at index {last}, after the log's end at index {log}, so the log is an earlier copy"
            ),
            Self::HalfRecovered => {
                return "is in the middle of a recovery: run `database::recover` again".to_owned();
            }
        };
        format!("{problem}. {}", if is_recovering { RECOVERY_REMEDY } else { REMEDY })
    }
}

pub const REMEDY: &str = "Put the right files back, or move the member's whole directory away and \
    start it again: it then gets the data from its cluster";

const RECOVERY_REMEDY: &str =
    "Put the right files back, recover another member instead, or restore a backup";

#[cfg(test)]
mod tests {
    use super::*;

    const US: Incarnation = Incarnation(7);
    const OTHER: Incarnation = Incarnation(8);
    const DIRECTORY: Directory =
        Directory { owner: Some(US), covered: Index(20), last: Index(30), is_used: true };

    fn mark(owner: Incarnation, last: u64) -> Mark {
        Mark { owner, last: Index(last), ..Mark::default() }
    }

    fn check(newest: Option<Mark>, mark: Mark, is_export: bool) -> Result<(), Mismatch> {
        DIRECTORY.check(newest, Some(Head { mark, is_export }), false)
    }

    #[test]
    fn a_database_must_lie_between_its_checkpoint_and_the_end_of_the_log() {
        let stale = Mismatch::Stale { last: Index(17), needed: Index(18) };
        let beyond = Mismatch::BeyondLog { last: Index(31), log: Index(30) };
        for (last, expected) in [(17, Err(stale)), (18, Ok(())), (30, Ok(())), (31, Err(beyond))] {
            assert_eq!(check(Some(mark(US, last)), mark(US, 18), false), expected);
        }
        assert_eq!(check(None, mark(US, 18), false), Err(Mismatch::Lost { needed: Index(18) }));
        assert_eq!(check(Some(mark(OTHER, 25)), mark(US, 18), false), Err(Mismatch::Foreign));
    }

    /// The follower may have lacked only entries without commands.
    #[test]
    fn a_leaders_export_counts_as_imported_only_after_a_bookmark_at_its_last_entry() {
        let stale = Mismatch::Stale { last: Index(18), needed: Index(20) };
        assert_eq!(check(Some(mark(US, 18)), mark(OTHER, 18), true), Err(stale));
        assert_eq!(check(Some(mark(OTHER, 18)), mark(OTHER, 18), true), Err(Mismatch::Foreign));
        assert_eq!(check(Some(mark(US, 20)), mark(OTHER, 18), true), Ok(()));
        assert_eq!(check(Some(mark(US, 18)), mark(US, 18), true), Ok(()));
    }

    #[test]
    fn only_a_recovery_accepts_what_an_unfinished_one_has_executed() {
        let executed = Mark { is_recovery: true, ..mark(US, 30) };
        let head = Some(Head { mark: mark(US, 18), is_export: false });
        assert_eq!(DIRECTORY.check(Some(executed), head, false), Err(Mismatch::HalfRecovered));
        assert_eq!(DIRECTORY.check(Some(executed), head, true), Ok(()));
        let finished = Mark { owner: OTHER, ..executed };
        assert_eq!(check(Some(finished), finished, false), Ok(()));
    }
}
