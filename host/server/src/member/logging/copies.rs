//! Logs how many servers hold new commands while a witness stands in for missing ones.

use std::cmp::Reverse;

use coracle::StateMachine;
use log::warn;

use super::Name;
use crate::platform::HostNode;

/// The number of missing servers that was last logged.
#[derive(Default)]
pub struct Copies {
    gone: usize,
}

impl Copies {
    /// Logs a change. Only a leader with a witness knows the number.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, name: Name<'_>) {
        let raft = node.raft();
        let Some(copies) = raft.copies() else {
            self.gone = 0;
            return;
        };
        let voters = raft.configuration().members.iter().filter(|it| it.part.is_in_new_half());
        let servers = voters.filter(|it| !it.is_witness()).count();
        let gone = servers.saturating_sub(copies);
        let before = std::mem::replace(&mut self.gone, gone);
        if gone == before {
            return;
        }
        let id = raft.member().id;
        if gone < before {
            let rest = if gone == 0 { "all servers hold them" } else { "a server is back" };
            return warn!(
                "Node {id} still leads: new commands have {} again, since {rest}",
                some(copies)
            );
        }
        let least = usize::from(raft.status().least_copies);
        let consequence = match copies < least {
            true => format!(
                "it accepts no commands until another one is back, since {least} copies are required"
            ),
            false => format!("from now on new commands have {}, until it is back", some(copies)),
        };
        warn!("Node {id} takes {} for gone: {consequence}", names(node, name, gone));
    }
}

/// Names the missing servers: those with the shortest logs, and among them the longest silent.
fn names<M: StateMachine>(node: &HostNode<M>, name: Name<'_>, gone: usize) -> String {
    let configuration = node.raft().configuration();
    let peers = node.raft().peers().filter_map(|it| Some((configuration.find(it.member)?, it)));
    let mut servers: Vec<_> =
        peers.filter(|(it, _)| !it.is_witness() && it.part.is_in_new_half()).collect();
    servers.sort_by_key(|(_, it)| {
        (it.progress.map(|now| (now.matched, Reverse(now.silent_for))), it.member.id)
    });
    let names: Vec<String> = servers.iter().take(gone).map(|(member, _)| name(member)).collect();
    format!("node {}", names.join(" and node "))
}

fn some(copies: usize) -> String {
    format!("{copies} {}", if copies == 1 { "copy" } else { "copies" })
}
