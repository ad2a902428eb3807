//! Keeps large appends that arrive after a gap, and replays them once it is filled.
//!
//! The core refuses such an append, and the leader resends everything from the gap on. Under steady
//! loss, a bulk transfer would then advance only to the next loss in each round trip. To the core, a
//! replay is just a delayed duplicate.

use std::collections::BTreeMap;

use coracle::internal::message::Message;
use coracle::internal::wire;
use coracle::{Dropped, Index, StateMachine, Term};

use super::log_dropped;
use crate::datagram::Endpoint;
use crate::datagram::seal::FastChecksum;
use crate::platform::HostNode;

#[derive(Default)]
pub struct Reorder {
    term: Term,
    /// By the index of the entry that precedes their first.
    early: BTreeMap<Index, Vec<u8>>,
}

impl Reorder {
    /// Passes a member's datagram to the node. Returns whether it is an append that came too early.
    #[inline]
    pub fn receive<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        from: Endpoint,
        datagram: &[u8],
    ) -> Result<bool, Dropped> {
        let last = node.raft().last().index;
        node.step(from, datagram)?;
        if datagram.len() >= LARGE_BYTES && node.raft().last().index == last {
            return Ok(self.keep(datagram, node.raft().term(), last));
        }
        if !self.early.is_empty() {
            self.replay(node, from);
        }
        Ok(false)
    }

    #[cold]
    fn keep(&mut self, datagram: &[u8], term: Term, last: Index) -> bool {
        if std::mem::replace(&mut self.term, term) != term {
            self.early.clear();
        }
        if let Ok((_, Message::Append(append))) = wire::decode(datagram, &FastChecksum)
            && append.term == term
            && append.prev.index > last
        {
            self.early.insert(append.prev.index, datagram.to_vec());
            if self.early.len() > MAX_KEPT {
                self.early.pop_last();
            }
            return true;
        }
        false
    }

    #[cold]
    fn replay<M: StateMachine>(&mut self, node: &mut HostNode<M>, from: Endpoint) {
        while let Some(datagram) = self.take_ready(node.raft().term(), node.raft().last().index) {
            if let Err(error) = node.step(from, &datagram) {
                log_dropped(from, error);
            }
        }
    }

    /// Removes the first append that a log ending at `last` can take.
    fn take_ready(&mut self, term: Term, last: Index) -> Option<Vec<u8>> {
        if self.term != term {
            self.early.clear();
        }
        let first = self.early.first_entry()?;
        (*first.key() <= last).then(|| first.remove())
    }
}

/// Smaller appends repeat earlier entries by themselves after a loss.
const LARGE_BYTES: usize = 600;
/// Enough for the default window.
const MAX_KEPT: usize = 4096;

#[cfg(test)]
mod tests {
    use coracle::EntryId;
    use coracle::internal::message::Append;
    use coracle::internal::wire::{Header, Route};

    use super::*;

    fn append(term: u64, prev: u64) -> Vec<u8> {
        let (term, commit) = (Term(term), Index::ZERO);
        let prev = EntryId { term, index: Index(prev) };
        let append =
            Append { term, prev, commit, replicated_on_all: commit, run: &[7; LARGE_BYTES] };
        let (header, mut buffer) = (Header { number: 1, route: Route::Tagged(1) }, [0; 1200]);
        let length = wire::encode(&header, &Message::Append(append), &FastChecksum, &mut buffer);
        buffer[..length.unwrap()].to_vec()
    }

    /// Offers appends of term 2 to a log that ends at index 10.
    fn keeping(prevs: impl IntoIterator<Item = u64>) -> Reorder {
        let mut reorder = Reorder::default();
        prevs.into_iter().for_each(|prev| _ = reorder.keep(&append(2, prev), Term(2), Index(10)));
        reorder
    }

    fn ready(reorder: &mut Reorder, term: u64, last: u64) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| reorder.take_ready(Term(term), Index(last))).collect()
    }

    #[test]
    fn appends_after_a_gap_are_replayed_once_and_in_order_when_it_is_filled() {
        let mut reorder = keeping([14, 12, 10, 11, 12, 3]);
        assert!(ready(&mut reorder, 2, 10).is_empty());
        assert_eq!(ready(&mut reorder, 2, 13), [append(2, 11), append(2, 12)]);
        assert_eq!(ready(&mut reorder, 2, 14), [append(2, 14)]);
    }

    #[test]
    fn appends_of_another_term_are_dropped() {
        assert!(ready(&mut keeping([11]), 3, 20).is_empty());
        let mut reorder = keeping([11]);
        reorder.keep(&append(2, 12), Term(3), Index(10));
        reorder.keep(&append(3, 13), Term(3), Index(10));
        assert_eq!(ready(&mut reorder, 3, 20), [append(3, 13)]);
    }

    #[test]
    fn at_the_limit_the_appends_farthest_from_the_gap_are_dropped() {
        let end = 11 + MAX_KEPT as u64;
        let mut reorder = keeping((12..end + 5).chain([11]));
        let nearest: Vec<_> = (11..end).map(|prev| append(2, prev)).collect();
        assert!(ready(&mut reorder, 2, end + 5) == nearest);
    }
}
