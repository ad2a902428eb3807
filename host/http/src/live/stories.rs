//! Narrates events in sentences.

mod elections;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Display;

use coracle::{NodeId, RoleName, Status};
use serde::Serialize;

use crate::scene::{Fate, Scene};
use crate::sightings::observation::Observation;
use crate::sightings::portrait::{Cell, Portrait};
use elections::{Elections, State};

/// A sentence, as it appears in the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Story {
    at_us: u64,
    /// The node that it is about, if any.
    node: Option<u32>,
    text: String,
}

/// The context needed for further stories.
#[derive(Default)]
pub struct Stories {
    pending: Vec<Story>,
    elections: Elections,
    /// The nodes' states in time order, held until the datagrams before them have been seen.
    states: VecDeque<(NodeId, State)>,
    leader_terms: HashMap<NodeId, u64>,
    /// The nodes that do not answer.
    silent: HashSet<NodeId>,
}

impl Stories {
    /// Removes and returns the stories up to this time, in order.
    pub fn take(&mut self, until_us: u64) -> Vec<Story> {
        self.enter_states(until_us);
        self.pending.extend(self.elections.take());
        self.pending.sort_by_key(|story| story.at_us);
        let ready = self.pending.partition_point(|story| story.at_us <= until_us);
        self.pending.drain(..ready).skip(ready.saturating_sub(MAX_BATCH)).collect()
    }

    /// Discards state that has gone stale while nobody was observing.
    pub fn resume(&mut self, since_us: u64) {
        self.elections.resume(since_us);
        self.states.clear();
        self.leader_terms.clear();
        self.silent.clear();
    }

    /// Records whether the nodes' clocks are slowed down.
    pub const fn set_slow(&mut self, is_slow: bool, now_us: u64) {
        if is_slow {
            self.elections.on_slow(now_us);
        }
    }

    /// Records a node's state.
    pub fn portray(&mut self, id: NodeId, portrait: &Portrait) {
        let Portrait { at_us, timer, .. } = *portrait;
        let position = self.states.partition_point(|(_, state)| state.at_us <= at_us);
        self.states
            .insert(position, (id, State { at_us, outline: portrait.outline.clone(), timer }));
    }

    fn enter_states(&mut self, until_us: u64) {
        while let Some((id, state)) = self.states.pop_front_if(|(_, it)| it.at_us <= until_us) {
            self.elections.on_state(id, state);
        }
    }

    /// Records the entries that a node has discarded in favour of its leader's.
    pub fn discard(&mut self, id: NodeId, entries: &[Cell], leader: Option<u32>, at_us: u64) {
        let which = match entries {
            [] => return,
            [Cell { index, command: Some(command), .. }] => format!("entry {index} ({command})"),
            [Cell { index, .. }] => format!("entry {index}"),
            [first, .., last] => format!("entries {} to {}", first.index, last.index),
        };
        let leader = leader.map_or_else(|| "the leader".to_owned(), |id| format!("node {id}"));
        let text =
            format!("node {id} discards its uncommitted {which} to match the log of {leader}");
        self.tell(at_us, Some(id), text);
    }

    fn tell(&mut self, at_us: u64, node: Option<NodeId>, text: String) {
        self.pending.push(Story { at_us, node: node.map(|id| id.0), text });
    }

    /// Records a datagram. Calls must be in time order.
    pub fn on_datagram(&mut self, own: NodeId, other: Option<NodeId>, observation: &Observation) {
        self.enter_states(observation.at_us);
        if let Some(other) = other {
            self.elections.on_datagram(own, other, observation);
        }
    }

    /// Records that a node has not answered a poll.
    pub fn on_silence(&mut self, id: NodeId, at_us: u64) {
        if self.silent.insert(id) {
            self.elections.forget(id);
            let text = format!("node {id} is down or cut off: it does not answer");
            self.tell(at_us, Some(id), text);
        }
    }

    /// Records a node's status.
    pub fn on_status(&mut self, id: NodeId, status: &Status, at_us: u64) {
        if self.silent.remove(&id) {
            self.tell(at_us, Some(id), format!("node {id} answers again"));
        }
        if status.role == RoleName::Leader {
            self.leader_terms.insert(id, status.term.0);
        } else if let Some(term) = self.leader_terms.remove(&id)
            // A restarted node has never led.
            && status.counters.leaderships > 0
        {
            let text = if status.term.0 == term {
                format!("node {id} steps down in term {term}: it has not heard from a majority")
            } else {
                format!("node {id} steps down: it has learned of term {}", status.term)
            };
            self.tell(at_us, Some(id), text);
        }
    }

    /// Reports the differences between two scenes.
    pub fn change(&mut self, before: &Scene, now: &Scene, at_us: u64) {
        for node in &now.nodes {
            let known = before.nodes.iter().find(|known| known.id == node.id);
            if known.is_none_or(|known| known.process != node.process) {
                self.leader_terms.remove(&node.id);
                self.elections.forget(node.id);
            }
            let has_restarted = known.is_some_and(|known| known.process != node.process);
            let text = match (known.map(|known| known.fate), node.fate) {
                (None, _) if before.nodes.is_empty() => continue,
                (None, _) => "joins",
                (Some(Fate::Running | Fate::Paused), Fate::Running) if has_restarted => {
                    "has restarted"
                }
                (Some(before), now) if before == now => continue,
                (Some(Fate::Paused), Fate::Running) => "resumes",
                (_, Fate::Running) => "has restarted",
                (_, Fate::Paused) => "is paused",
                (_, Fate::Ended) => "is down",
                (_, Fate::Unknown) => continue,
            };
            self.tell(at_us, Some(node.id), format!("node {} {text}", node.id));
        }
        let gone = |id: &NodeId| now.nodes.iter().all(|node| node.id != *id);
        for id in before.nodes.iter().map(|node| node.id).filter(gone) {
            self.tell(at_us, Some(id), format!("node {id} has left the cluster"));
        }
        if before.groups != now.groups {
            let groups: Vec<String> = now.groups.iter().map(|group| list(group)).collect();
            let text = if groups.is_empty() {
                "the partition has ended".to_owned()
            } else {
                format!("the network is partitioned: {}", groups.join(" | "))
            };
            self.tell(at_us, None, text);
        }
        for line in now.weather.iter().filter(|line| !before.weather.contains(line)) {
            self.tell(at_us, None, line.clone());
        }
        if now.weather.is_empty() && !before.weather.is_empty() {
            self.tell(
                at_us,
                None,
                "no link is cut, and no datagram is lost, duplicated or delayed".to_owned(),
            );
        }
    }
}

fn list(ids: &[impl Display]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The maximum number of stories in one batch. Nobody would read more.
const MAX_BATCH: usize = 20;

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::scene::Actor;

    fn texts(stories: &mut Stories) -> Vec<String> {
        stories.take(u64::MAX).into_iter().map(|story| story.text).collect()
    }

    #[test]
    fn a_silence_is_told_once_in_each_observation() {
        let mut stories = Stories::default();
        for since_us in [0, 10] {
            stories.resume(since_us);
            stories.on_silence(NodeId(2), since_us + 1);
            stories.on_silence(NodeId(2), since_us + 2);
            assert_eq!(texts(&mut stories), ["node 2 is down or cut off: it does not answer"]);
        }
    }

    #[test]
    fn what_is_done_to_nodes_and_to_the_network_is_told() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let actor = |(id, fate): (u32, &Fate)| {
            let process = u32::from(*fate != Fate::Ended);
            Actor { id: NodeId(id), address, fate: *fate, process }
        };
        let scene = |fates: &[Fate], groups: &[&[u32]]| Scene {
            nodes: (1..).zip(fates).map(actor).collect(),
            groups: groups.iter().map(|ids| ids.iter().copied().map(NodeId).collect()).collect(),
            ..Scene::default()
        };
        let mut stories = Stories::default();
        let scenes = [
            Scene::default(),
            scene(&[Fate::Running, Fate::Running], &[]),
            scene(&[Fate::Paused, Fate::Ended], &[&[1], &[2]]),
            scene(&[Fate::Running, Fate::Running, Fate::Running], &[]),
            scene(&[Fate::Running], &[]),
        ];
        scenes.windows(2).for_each(|two| stories.change(&two[0], &two[1], 5));
        let mut restarted = scenes[4].clone();
        restarted.nodes[0].process = 9;
        stories.change(&scenes[4], &restarted, 6);
        assert_eq!(
            texts(&mut stories),
            [
                "node 1 is paused",
                "node 2 is down",
                "the network is partitioned: 1 | 2",
                "node 1 resumes",
                "node 2 has restarted",
                "node 3 joins",
                "the partition has ended",
                "node 2 has left the cluster",
                "node 3 has left the cluster",
                "node 1 has restarted",
            ]
        );
    }
}
