//! Keeps large appends that arrive after a gap, and replays them once it is filled.
//!
//! The core refuses such an append, and the leader resends everything from the gap on. Under steady
//! loss, a bulk transfer would then advance only to the next loss in each round trip. To the core, a
//! replay is just a delayed duplicate.

use std::collections::BTreeMap;

use coracle::message::Message;
use coracle::{Dropped, Index, StateMachine, Term, wire};

use super::log_dropped;
use crate::platform::HostNode;
use crate::seal::FastChecksum;
use crate::socket::Endpoint;

#[derive(Default)]
pub struct Reorder {
    term: Term,
    /// By the index of the entry that precedes their first.
    early: BTreeMap<Index, Vec<u8>>,
}

impl Reorder {
    /// Passes a member's datagram to the node.
    #[inline]
    pub fn receive<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        from: Endpoint,
        datagram: &[u8],
    ) -> Result<(), Dropped> {
        let last = node.raft().last().index;
        node.receive(from, datagram)?;
        if datagram.len() >= LARGE_BYTES && node.raft().last().index == last {
            self.keep(datagram, node.raft().term(), last);
        } else if !self.early.is_empty() {
            self.replay(node, from);
        }
        Ok(())
    }

    #[cold]
    fn keep(&mut self, datagram: &[u8], term: Term, last: Index) {
        if std::mem::replace(&mut self.term, term) != term {
            self.early.clear();
        }
        if let Ok((_, Message::Append(append))) = wire::decode(datagram, &FastChecksum)
            && append.term == term
            && append.prev.index > last
        {
            self.early.insert(append.prev.index, datagram.to_vec());
            if self.early.len() > MOST_KEPT {
                self.early.pop_last();
            }
        }
    }

    #[cold]
    fn replay<M: StateMachine>(&mut self, node: &mut HostNode<M>, from: Endpoint) {
        if self.term != node.raft().term() {
            self.early.clear();
        }
        while let Some(first) = self.early.first_entry()
            && *first.key() <= node.raft().last().index
        {
            if let Err(error) = node.receive(from, &first.remove()) {
                log_dropped(from, error);
            }
        }
    }
}

/// Smaller appends repeat earlier entries by themselves after a loss.
const LARGE_BYTES: usize = 600;
/// Enough for a window of 1 MiB.
const MOST_KEPT: usize = 1024;
