//! Logs the formation of a cluster as the election of its first term.
//!
//! A blank node has no term to campaign in. It asks the others to form a cluster instead, and leads
//! term 1 if they accept its proposal.

use std::mem;

use coracle::internal::RaftInternals;
use coracle::{RoleName, StateMachine, Ticks, Timing};
use log::info;

use crate::platform::HostNode;
use crate::report::is_first_candidate;

/// The candidacy of a node that started blank.
pub struct FirstElection {
    timeout: Ticks,
    started: Option<Ticks>,
    /// Since when no majority has answered.
    since: Option<Ticks>,
    is_blank: bool,
    is_logged: bool,
}

impl FirstElection {
    /// Creates the state for a node that has not run yet.
    pub fn new<M: StateMachine>(node: &HostNode<M>, timing: Timing) -> Self {
        let is_blank = node.raft().role() == RoleName::Blank;
        Self {
            timeout: timing.election_min,
            started: None,
            since: None,
            is_blank,
            is_logged: false,
        }
    }

    /// Logs the candidacy once: after an election timeout without a majority, or before its victory.
    /// Returns whether the node was blank until now.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) -> bool {
        if !self.is_blank {
            return false;
        }
        let raft = node.raft();
        let (id, started) = (raft.member().id, *self.started.get_or_insert(now));
        self.is_blank = raft.role() == RoleName::Blank;
        // A node that waits to be added has no timer, and one that a cluster expects forms none.
        let asks = self.is_blank && raft.next_timeout().is_some() && !raft.is_expected();
        self.since =
            (asks && is_first_candidate(&raft.status())).then(|| self.since.unwrap_or(now));
        let has_timed_out = self.since.is_some_and(|since| now.since(since) >= self.timeout);
        if (has_timed_out || raft.role() == RoleName::Leader)
            && !mem::replace(&mut self.is_logged, true)
        {
            if now.since(started) < self.timeout {
                info!(
                    "Node {id} cuts its first election timeout short: a new cluster has no leader to wait for"
                );
            }
            info!("Node {id} election timeout, becoming candidate");
        }
        true
    }
}
