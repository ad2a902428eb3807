//! Makes the members of a new cluster store their initial state.
//!
//! Without a snapshot, each start replays the log onto whatever initial state the program has by
//! then. So the first leader logs a marker, and each member takes a snapshot once it has applied
//! that. An older cluster gets no marker: its members may have replayed its log onto a changed
//! state already, and a snapshot would make that permanent.

use coracle::internal::NodeInternals;
use coracle::{EntryKind, Index, RoleName, Term};
use log::debug;

use super::Replica;
use super::envelope::{Content, Envelope};
use crate::platform::HostNode;

#[derive(Default)]
pub struct Founding {
    /// The last term in which this member has led, and has logged the marker or found no need to.
    settled_in: Option<Term>,
}

impl Founding {
    /// Returns whether it has left the node something to do.
    pub fn update(&mut self, node: &mut HostNode<Replica>) -> bool {
        let (raft, replica) = (node.raft(), node.machine());
        if raft.base().index > Index::ZERO || replica.is_database() {
            return false;
        }
        if replica.is_founded() {
            // After a failure, the alarm `bad_snapshot` has the next attempts.
            let has_failed = replica.faults().snapshot.get().is_some();
            return !has_failed && !node.compact_now() && node.raft().base().index > Index::ZERO;
        }
        let term = raft.term();
        if raft.role() != RoleName::Leader || self.settled_in == Some(term) {
            return false;
        }
        if has_commands_before(node, term) {
            self.settled_in = Some(term);
            return false;
        }
        let marker = Envelope::new(Content::ShapeVerdict { shape: MARKER, refusal: None });
        let proposed = node.propose(&marker);
        let proposed =
            proposed.inspect_err(|why| debug!("the founding is not logged yet: {why:?}"));
        self.settled_in = proposed.is_ok().then_some(term);
        self.settled_in.is_some()
    }
}

/// Whether an earlier leader has logged anything for the service. Each member announces its build
/// as soon as it has a leader, so that is true of a cluster that has ever worked.
fn has_commands_before(node: &HostNode<Replica>, term: Term) -> bool {
    let entries = (1..).map_while(|index| node.raft().entry(Index(index)));
    let mut earlier = entries.take_while(|entry| entry.id.term < term);
    earlier.any(|entry| entry.kind == EntryKind::Command)
}

/// The marker lifts the refusal of this shape, which no command has.
pub const MARKER: u64 = u64::from_le_bytes(*b"founding");
