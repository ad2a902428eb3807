//! Keeps a member taking commands while its snapshots cannot be restored, so that one of them can
//! remove the cause.
//!
//! The log in memory then drops applied entries that only the disk keeps. A note in the directory
//! tells the next start to replay them, and goes once a snapshot covers them.

use coracle::internal::NodeInternals;
use coracle::{Index, Member, NodeId, RoleName, StateMachine};
use log::warn;

use crate::platform::HostNode;

#[derive(Default)]
pub struct Overflow {
    /// The end of the log when the member started.
    last_at_start: Option<Index>,
}

impl Overflow {
    /// `is_failing` says whether the last snapshot was discarded.
    pub fn update<M: StateMachine>(&mut self, node: &mut HostNode<M>, is_failing: bool) {
        let (base, applied) = (node.raft().base().index, node.raft().applied());
        if node.storage_mut().overflow(is_failing, base) {
            warn!(
                "Node {} lets its log grow on the disk until a snapshot succeeds",
                node.raft().member().id
            );
        }
        // The same state would fail again.
        let is_futile = is_failing && node.storage().has_tried_to_drop(applied);
        let is_due = is_failing || node.storage().has_overflow();
        // After a restart, an earlier state says nothing about the commands that follow it.
        let last = node.raft().last().index;
        let has_replayed =
            is_failing || applied >= last.min(*self.last_at_start.get_or_insert(last));
        if is_due && !is_futile && has_replayed && applied >= node.raft().commit() {
            node.compact_now();
        }
    }
}

/// Whether a leader would have no majority without this voter, unless it sent a snapshot.
pub fn is_indispensable<M: StateMachine>(node: &HostNode<M>, id: NodeId) -> bool {
    let raft = node.raft();
    let follows = |it: &&Member| {
        let progress =
            raft.peers().find(|peer| peer.member == it.member).and_then(|it| it.progress);
        it.member == raft.member()
            || it.is_witness()
            || progress.is_some_and(|it| it.matched >= raft.base().index)
    };
    let voters = raft.configuration().members.iter().filter(|it| it.part.is_in_new_half());
    let others = voters.clone().filter(|it| it.member.id != id);
    raft.role() == RoleName::Leader
        && (1..voters.count()).contains(&others.clone().count())
        && 2 * others.clone().filter(follows).count() <= others.count()
}
