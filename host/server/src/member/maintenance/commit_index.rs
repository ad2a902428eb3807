//! Stores the commit index, which Raft itself may forget at a restart.
//!
//! It is how a node knows that it must keep its entries, if a server that was restored from an earlier
//! copy is elected without them. Storing it takes two syncs, so that happens in a pause, and seldom.

use coracle::internal::{NodeInternals, RaftInternals};
use coracle::{Index, StateMachine, Ticks};

use crate::platform::HostNode;

pub struct CommitIndex {
    heartbeat: Ticks,
    unstored: Option<Unstored>,
    /// When the rate limit of one write per `INTERVAL` has recovered from all earlier writes.
    refilled_at: Ticks,
    deadline: Option<Ticks>,
}

struct Unstored {
    since: Ticks,
    /// The last entry and the commit index, and when either has last changed.
    position: (Index, Index),
    moved_at: Ticks,
}

impl CommitIndex {
    pub const fn new(heartbeat: Ticks) -> Self {
        Self { heartbeat, unstored: None, refilled_at: Ticks(0), deadline: None }
    }

    pub fn update<M: StateMachine>(&mut self, node: &mut HostNode<M>, now: Ticks) {
        if !is_unstored(node) {
            (self.unstored, self.deadline) = (None, None);
            return;
        }
        let position = (node.raft().last().index, node.raft().commit());
        let unstored =
            self.unstored.get_or_insert(Unstored { since: now, position, moved_at: now });
        if unstored.position != position {
            (unstored.position, unstored.moved_at) = (position, now);
        }
        let write_time = node.raft().storage_latency();
        let mut wanted = unstored.moved_at.plus(QUIET.max(write_time.times(QUIET_WRITES)));
        // A slow disk would delay the next entries for so long that the leader gives this node up.
        if write_time.times(2) <= self.heartbeat {
            wanted = wanted.min(unstored.since.plus(INTERVAL));
        }
        let due = wanted.max(self.refilled_at.since(INTERVAL.times(BURST - 1)));
        self.deadline = Some(due);
        if due <= now {
            node.store_commit();
            *self = Self {
                refilled_at: self.refilled_at.max(now).plus(INTERVAL),
                ..Self::new(self.heartbeat)
            };
        }
    }

    pub const fn deadline(&self) -> Option<Ticks> {
        self.deadline
    }
}

/// Whether a node with a directory has a commit index that is not in it.
pub fn is_unstored<M: StateMachine>(node: &HostNode<M>) -> bool {
    node.storage().has_directory() && node.has_unstored_commit()
}

/// The shortest pause that is used for the write, as a time and as a multiple of the disk's write time.
const QUIET: Ticks = Ticks(1_000_000);
const QUIET_WRITES: u64 = 10;
/// The time between writes under steady load, and their least average distance.
const INTERVAL: Ticks = Ticks(10_000_000);
/// How many writes may follow each other more closely.
const BURST: u64 = 3;
