//! Warns of nodes that were started without the storage that they had: what they have stored is still
//! there, and no other message says so.

use coracle::{MemberId, RoleName, StateMachine};
use log::warn;

use crate::platform::HostNode;
use crate::roster::Roster;

/// The nodes that were told of, each in its latest incarnation.
#[derive(Default)]
pub struct Forgetful(Vec<MemberId>);

impl Forgetful {
    /// Looks whether there is another one.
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
                    "node {name} came back without its storage, and is not taken in, in the place of its \
                     incarnation that stores its state: start it with its data directory again, or \
                     see `coracle member replace`"
                ),
                RoleName::Blank => warn!(
                    "node {name} came back without its storage, and no new cluster is formed with it: start \
                     it with its data directory again; to begin an empty cluster, stop all nodes first"
                ),
                // What these can do about it is told with their condition.
                RoleName::Follower | RoleName::PreCandidate | RoleName::Candidate => {}
            }
        }
    }
}

/// The nodes that could come back with what they have stored, as people know them.
pub fn names<M: StateMachine>(node: &HostNode<M>, roster: &Roster) -> Option<String> {
    let names: Vec<String> = node.raft().forgetful().map(|it| roster.name(it.id)).collect();
    (!names.is_empty()).then(|| names.join(" "))
}
