//! Tells the disk how much of the log stays in memory, beyond which it keeps a long log.

use coracle::{Part, StateMachine};

use crate::platform::HostNode;

/// Every member uses only as much of its log as the smallest voter has.
pub fn update<M: StateMachine>(node: &mut HostNode<M>, own_bytes: usize) {
    let members = node.raft().configuration().members.iter();
    let voters = members.filter(|it| !it.is_witness() && it.part != Part::Learner);
    let log_bytes = voters.map(|it| it.sizes.log.bytes()).fold(own_bytes, usize::min);
    node.storage_mut().allow_long_log(log_bytes);
}
