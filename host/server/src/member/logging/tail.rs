//! Logs the entries that are appended, and those that a new leader replaces.

use coracle::{EntryId, Index, NodeId, RoleName, StateMachine, Term};
use log::{Level, debug, info, log_enabled};

use crate::platform::HostNode;
use crate::text::entries::{Describe, content};

/// The uncommitted part of the log at the last update.
pub struct Tail {
    last: EntryId,
    commit: Index,
    /// The first index of each term. The last pair has the term of the last entry.
    terms: Vec<(Index, Term)>,
}

/// Entries that were replaced.
#[derive(Debug, PartialEq, Eq)]
struct Replaced {
    first: EntryId,
    last: EntryId,
}

impl Tail {
    /// Captures the current log.
    pub fn of<M: StateMachine>(node: &HostNode<M>) -> Self {
        // A witness commits nothing, and its log starts at the last entry that it has seen.
        let (last, commit) =
            (node.raft().last(), node.raft().commit().max(node.raft().base().index));
        let mut tail =
            Self { last: EntryId { index: commit, term: Term(0) }, commit, terms: Vec::new() };
        tail.extend((commit.next(), last), |index| node.raft().term_at(index));
        tail
    }

    /// Logs the changes since the last update.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, describe: Describe) {
        let raft = node.raft();
        let (last, before) = (raft.last(), self.last);
        if last != before {
            let term_at = |index| raft.term_at(index);
            let replaced = self.replaced(last, term_at);
            if let Some(replaced) = &replaced {
                let by = term_at(replaced.first.index).unwrap_or(last.term);
                log_replaced(raft.member().id, replaced, (by, raft.leader()));
                self.cut(replaced.first.index);
            }
            let first = self.last.index.max(raft.base().index).next();
            self.extend((first, last), term_at);
            if log_enabled!(Level::Debug) {
                log_appended(node, (first, last.index), describe);
            }
        }
        self.commit = raft.commit();
    }

    /// Finds the replaced entries. An equal term at an index implies equal logs up to there
    /// (section 5.3).
    fn replaced(&self, last: EntryId, term_at: impl Fn(Index) -> Option<Term>) -> Option<Replaced> {
        let is_kept = self.last.index <= last.index
            && term_at(self.last.index).is_none_or(|term| term == self.last.term);
        if is_kept {
            return None;
        }
        let mut index = self.commit.next();
        while index <= self.last.index {
            let (before, now) = (self.term_at(index)?, term_at(index));
            // The terms of compacted entries are unknown.
            if now.is_some_and(|now| now != before) || index > last.index {
                return Some(Replaced { first: EntryId { index, term: before }, last: self.last });
            }
            index = index.next();
        }
        None
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        self.terms.iter().rfind(|(first, _)| *first <= index).map(|(_, term)| *term)
    }

    /// Forgets the entries from this index on.
    fn cut(&mut self, from: Index) {
        self.terms.retain(|(first, _)| *first < from);
        let index = Index(from.0.saturating_sub(1));
        self.last = EntryId { index, term: self.term_at(index).unwrap_or_default() };
    }

    /// Records the entries from `first` to `last`.
    fn extend(&mut self, (first, last): (Index, EntryId), term_at: impl Fn(Index) -> Option<Term>) {
        if self.terms.last().is_none_or(|(_, term)| *term != last.term) {
            // Of the terms before the commit index, only the last can still be looked up.
            let done = self.terms.iter().rposition(|(first, _)| *first <= self.commit);
            self.terms.drain(..done.unwrap_or(0));
            let mut index = first;
            while index <= last.index {
                if let Some(term) = term_at(index)
                    && self.terms.last().is_none_or(|(_, before)| *before != term)
                {
                    self.terms.push((index, term));
                }
                index = index.next();
            }
        }
        self.last = last;
    }
}

fn log_replaced(own: NodeId, replaced: &Replaced, (by, leader): (Term, Option<NodeId>)) {
    let Replaced { first, last } = replaced;
    let (entries, new) = if first.index == last.index {
        (format!("entry at index {}", first.index), "that")
    } else {
        (format!("entries at index {} to {}", first.index, last.index), "those")
    };
    let terms = if first.term == last.term {
        format!("term {}", first.term)
    } else {
        format!("terms {} to {}", first.term, last.term)
    };
    let from_leader =
        leader.map_or_else(String::new, |leader| format!(" from the leader, Node {leader}"));
    info!(
        "Node {own} replaces the uncommitted {entries} of {terms} with {new} of term {by}{from_leader}"
    );
}

fn log_appended<M: StateMachine>(
    node: &HostNode<M>,
    (first, last): (Index, Index),
    describe: Describe,
) {
    let id = node.raft().member().id;
    if matches!(node.raft().role(), RoleName::PreCandidate | RoleName::Candidate) {
        debug!("Node {id} is lent entries by a voter that refuses it without them");
    }
    let mut index = first;
    for _ in 0..MAX_LINES {
        let Some(entry) = node.raft().entry(index).filter(|_| index <= last) else { return };
        let (term, what) = (entry.id.term, content(Some(entry), describe));
        debug!("Node {id} appending log entry at index {index}, term {term}: {what}");
        index = index.next();
    }
    if index <= last {
        debug!("Node {id} appending log entries at index {index} to {last}");
    }
}

/// The limit for one batch of entries.
const MAX_LINES: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    const fn id(index: u64, term: u64) -> EntryId {
        EntryId { index: Index(index), term: Term(term) }
    }

    /// Looks up the terms of a log that begins at index 1.
    fn of(log: &[u64]) -> impl Fn(Index) -> Option<Term> {
        let place = |index: Index| usize::try_from(index.0).unwrap().checked_sub(1);
        move |index| log.get(place(index)?).copied().map(Term)
    }

    fn last(log: &[u64]) -> EntryId {
        id(log.len().try_into().unwrap(), log.last().copied().unwrap_or(0))
    }

    fn tail(log: &[u64], commit: u64) -> Tail {
        let mut tail = Tail { last: id(0, 0), commit: Index(0), terms: Vec::new() };
        for length in 1..=log.len() {
            tail.extend((tail.last.index.next(), last(&log[..length])), of(&log[..length]));
        }
        tail.commit = Index(commit);
        tail
    }

    #[test]
    fn only_what_differs_is_replaced() {
        let before = [1, 1, 2, 2, 3];
        for (now, commit, first) in [
            (&[1, 1, 2, 2, 3][..], 2, None),
            (&[1, 1, 2, 2, 3, 3, 4], 2, None),
            (&[1, 1, 2, 2, 4], 2, Some(id(5, 3))),
            (&[1, 1, 2, 4, 4, 4], 2, Some(id(4, 2))),
            (&[1, 1, 4], 2, Some(id(3, 2))),
            (&[1, 4], 1, Some(id(2, 1))),
        ] {
            let mut tail = tail(&before, commit);
            let replaced = tail.replaced(last(now), of(now));
            let expected = first.map(|first| Replaced { first, last: id(5, 3) });
            assert_eq!(replaced, expected, "{now:?}");
            if let Some(replaced) = replaced {
                tail.cut(replaced.first.index);
            }
            tail.extend((tail.last.index.next(), last(now)), of(now));
            assert_eq!(tail.last, last(now));
            for index in (commit + 1..=last(now).index.0).map(Index) {
                assert_eq!(tail.term_at(index), of(now)(index), "{now:?} at {index}");
            }
        }
    }
}
