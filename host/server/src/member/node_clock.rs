//! Decides how much of the time between two inputs counts for the node.

use coracle::{RoleName, StateMachine, Ticks};

use crate::platform::HostNode;

/// Which time counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeClock {
    /// None. Opening the node may have taken seconds, in which it heard nothing, and its predecessor
    /// may still have made promises.
    Stopped,
    /// The time until a timer expires, but not its lateness: a stalled node does not listen.
    Listening,
    /// All of it.
    Running,
}

impl NodeClock {
    /// The part of `elapsed` that counts.
    #[inline]
    pub fn count<M: StateMachine>(&mut self, node: &HostNode<M>, elapsed: Ticks) -> Ticks {
        if *self == Self::Running { elapsed } else { self.count_at_start(node, elapsed) }
    }

    #[cold]
    fn count_at_start<M: StateMachine>(&mut self, node: &HostNode<M>, elapsed: Ticks) -> Ticks {
        let is_blank = node.raft().role() == RoleName::Blank;
        let next = if is_blank { Self::Listening } else { Self::Running };
        match std::mem::replace(self, next) {
            Self::Stopped => Ticks(0),
            _ if is_blank => node.next_timeout().map_or(elapsed, |timeout| elapsed.min(timeout)),
            Self::Listening | Self::Running => elapsed,
        }
    }
}
