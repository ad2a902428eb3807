//! Keeps a member taking commands while its snapshots cannot be restored, so that one of them can
//! remove the cause.
//!
//! The log in memory then drops applied entries that only the disk keeps. A note in the directory
//! tells the next start to replay them, and goes once a snapshot covers them.

use coracle::StateMachine;
use log::warn;

use crate::platform::HostNode;

/// `is_needed` says whether the last snapshot was discarded, and the log may outgrow the memory.
pub fn update<M: StateMachine>(node: &mut HostNode<M>, is_needed: bool) {
    let base = node.raft().base().index;
    if node.storage_mut().overflow(is_needed, base) {
        warn!(
            "Node {} lets its log grow on the disk until a snapshot succeeds",
            node.raft().member().id
        );
    }
    if node.storage().has_overflow() {
        node.compact_now();
    }
}
