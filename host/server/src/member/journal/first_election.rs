//! Logs the formation of a cluster as the election of its first term.
//!
//! A blank node has no term to campaign in. It asks the others to form a cluster instead, and leads
//! term 1 if they accept its proposal.

use coracle::{NodeId, RoleName, StateMachine, Ticks, Timing};
use log::info;

use crate::platform::HostNode;
use crate::report::is_first_candidate;

/// The candidacy of a node that started blank.
pub struct FirstElection {
    timeout: Ticks,
    /// Since when no majority has answered.
    since: Option<Ticks>,
    /// Whether the candidacy is logged, or can no longer happen.
    is_over: bool,
}

impl FirstElection {
    /// Creates the state for a node that has not run yet.
    pub fn new<M: StateMachine>(node: &HostNode<M>, timing: Timing) -> Self {
        let is_over = node.raft().role() != RoleName::Blank;
        Self { timeout: timing.election_min, since: None, is_over }
    }

    /// Logs the candidacy once: after an election timeout without a majority, or before its victory.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        if self.is_over {
            return;
        }
        let raft = node.raft();
        let id = raft.member().id;
        if raft.role() != RoleName::Blank {
            self.is_over = true;
            if raft.role() == RoleName::Leader {
                tell(id);
            }
            return;
        }
        // A node that waits to be added has no timer, and one that a cluster expects forms none.
        let asks = raft.next_timeout().is_some() && !raft.is_expected();
        if !asks || !is_first_candidate(&raft.status()) {
            self.since = None;
        } else if now.since(*self.since.get_or_insert(now)) >= self.timeout {
            self.is_over = true;
            tell(id);
        }
    }
}

fn tell(id: NodeId) {
    info!("Node {id} election timeout, becoming candidate");
}
