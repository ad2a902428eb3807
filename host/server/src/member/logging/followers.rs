//! Logs the progress of a leader's followers, at level debug.

use coracle::{Index, NodeId, RoleName, StateMachine, Ticks};
use log::debug;

use crate::platform::HostNode;

/// The progress that was last logged.
#[derive(Default)]
pub struct Followers {
    logged: Vec<(NodeId, Index, Index)>,
    check_at: Ticks,
}

impl Followers {
    /// Logs, once a second, the followers that have advanced or fallen back.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        let raft = node.raft();
        if raft.role() != RoleName::Leader {
            *self = Self::default();
            return;
        }
        if now < self.check_at {
            return;
        }
        self.check_at = now.plus(CHECK_INTERVAL);
        let own = raft.member().id;
        for peer in raft.peers() {
            let Some(progress) = peer.progress else { continue };
            let state = (peer.member.id, progress.matched, progress.next);
            if self.logged.contains(&state) {
                continue;
            }
            self.logged.retain(|(id, ..)| *id != state.0);
            self.logged.push(state);
            let silence = std::time::Duration::from_micros(progress.silent_for.0).as_secs_f64();
            debug!(
                "Node {own} leader state - Node {}: matched {}, next {}, last heard {silence:.2}s ago",
                state.0, state.1, state.2
            );
        }
    }
}

const CHECK_INTERVAL: Ticks = Ticks(1_000_000);
