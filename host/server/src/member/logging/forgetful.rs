//! Warns of nodes that were restarted without their storage. Their data still exists, which no
//! other message mentions.

use coracle::internal::RaftInternals;
use coracle::{MemberId, RoleName, StateMachine};
use log::warn;

use crate::addressing::roster::Roster;
use crate::platform::HostNode;

/// The latest incarnation of each node that was logged.
#[derive(Default)]
pub struct Forgetful(Vec<MemberId>);

impl Forgetful {
    /// Warns of any new such node.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, roster: &Roster) {
        let raft = node.raft();
        for member in raft.forgetful() {
            if self.0.contains(&member) {
                continue;
            }
            self.0.retain(|told| told.id != member.id);
            self.0.push(member);
            let name = roster.name(member.id);
            match raft.role() {
                RoleName::Leader => warn!(
                    "node {name} came back without its storage, and cannot replace its durable \
                     incarnation: start it with its data directory again, or \
                     see `coracle member replace`"
                ),
                RoleName::Blank => warn!(
                    "node {name} came back without its storage, and no new cluster is formed with it: start \
                     it with its data directory again; to start an empty cluster, stop all nodes first"
                ),
                // The message about their condition has the remedy.
                RoleName::Follower | RoleName::PreCandidate | RoleName::Candidate => {}
            }
        }
    }
}

/// Names the nodes that could return with their stored data.
pub fn names<M: StateMachine>(node: &HostNode<M>, roster: &Roster) -> Option<String> {
    let names: Vec<String> = node.raft().forgetful().map(|it| roster.name(it.id)).collect();
    (!names.is_empty()).then(|| names.join(" "))
}
