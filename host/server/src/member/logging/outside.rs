//! Logs what a node outside any cluster is waiting for.

use coracle::internal::RaftInternals;
use coracle::{Counters, NodeId, RoleName, StateMachine, Storage, Ticks};
use log::{info, warn};

use crate::addressing::roster::Roster;
use crate::platform::HostNode;

/// What a node without a cluster has heard of the others.
#[derive(Default)]
pub struct Outside {
    /// When to log next which nodes this one waits for, while it is blank or unknown to the others.
    remind_at: Option<Ticks>,
    /// The peers that have answered since then. A blank node restarts its own list periodically.
    met: Vec<NodeId>,
    /// Since when all peers answer, and the node's longest retry interval.
    met_since: Option<Ticks>,
    interval: Ticks,
    /// The number of answers from unexpected ids that was last logged.
    other_ids: u32,
    /// Whether a node without storage has logged how a majority can form a cluster.
    is_storing_logged: bool,
    /// Whether only an operator adds it.
    waits: bool,
}

impl Outside {
    pub fn new(counters: &Counters, waits: bool) -> Self {
        Self { other_ids: counters.other_ids, waits, ..Self::default() }
    }

    /// Logs what has changed. Returns whether the node is outside any cluster.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) -> bool {
        let raft = node.raft();
        let waits = raft.role() == RoleName::Blank || raft.leader().is_none() && is_unnamed(node);
        if waits != self.remind_at.is_some() {
            self.remind_at = waits.then(|| now.plus(REMIND_INTERVAL));
            self.met_since = None;
        }
        if waits {
            self.meet(node);
            self.interval = self.interval.max(node.next_timeout().unwrap_or_default());
        }
        waits
    }

    /// Periodically logs what the node is waiting for.
    pub fn remind<M: StateMachine>(&mut self, node: &HostNode<M>, roster: &Roster, now: Ticks) {
        if self.remind_at.is_some_and(|at| at <= now) {
            self.remind_at = Some(now.plus(REMIND_INTERVAL));
            self.log_waiting(node, roster, now);
            self.met.clear();
            self.meet(node);
        }
    }

    /// When the next update is due.
    pub const fn deadline(&self) -> Option<Ticks> {
        self.remind_at
    }

    fn meet<M: StateMachine>(&mut self, node: &HostNode<M>) {
        for peer in node.raft().peers().filter(|peer| peer.has_answered) {
            if !self.met.contains(&peer.member.id) {
                self.met.push(peer.member.id);
            }
        }
    }

    /// Logs what a node outside any cluster is waiting for.
    fn log_waiting<M: StateMachine>(&mut self, node: &HostNode<M>, roster: &Roster, now: Ticks) {
        let raft = node.raft();
        if self.waits && raft.is_unlisted() && raft.role() != RoleName::Blank {
            return warn!(
                "this node hears no leader, and does not know that it was added: stop it if it was removed, \
                 and otherwise run `coracle member add` again"
            );
        }
        if raft.is_witness() && raft.role() != RoleName::Blank {
            return warn!(
                "this witness hears no leader; if it was removed, end it, or move its directory away to \
                 let it join again"
            );
        }
        if raft.role() != RoleName::Blank {
            return warn!(
                "this node hears no leader, and its log does not list it as a member; if it was removed, move \
                 its directory away to let it join again"
            );
        }
        if raft.next_timeout().is_none() {
            // It contacts no other node.
            let id = raft.member().id;
            return match self.waits {
                false => info!("Node {id} has asked to join, and waits for the leader"),
                true => info!("Node {id} waits until a cluster adds it: see `coracle member add`"),
            };
        }
        if raft.peers().next().is_none() {
            if raft.is_expected() {
                return warn!("{EXPECTED}");
            }
            return info!("Node {} listens for an existing cluster before it forms one", roster.id);
        }
        if raft.lacks_storage() {
            return warn!(
                "this node stores nothing, but other nodes of its cluster store their state: if it did so \
                 before, start it with its data directory again, since the cluster does not admit it \
                 without one"
            );
        }
        let other_ids = raft.counters().other_ids;
        let are_others = std::mem::replace(&mut self.other_ids, other_ids) != other_ids;
        let missing = raft.peers().filter(|peer| !self.met.contains(&peer.member.id));
        let missing: Vec<String> = missing.map(|peer| roster.name(peer.member.id)).collect();
        if !missing.is_empty() {
            self.met_since = None;
            if are_others {
                warn!("{OTHER_IDS}");
            }
            log_missing(node, &missing.join(" "));
            if !node.storage().is_durable() && !std::mem::replace(&mut self.is_storing_logged, true)
            {
                warn!("{STORING}");
            }
            return;
        }
        let since = *self.met_since.get_or_insert(now);
        if are_others {
            warn!("{OTHER_IDS}; to add this one to their cluster, let it join");
        } else if raft.is_expected() && now.since(since) >= MIN_JOINING_WAIT {
            warn!("{EXPECTED}");
        } else if now.since(since) < self.interval.times(JOINING_INTERVALS).max(MIN_JOINING_WAIT) {
            info!(
                "Node {} waits until the others admit it, or form a cluster with it: all of them answer",
                raft.member().id
            );
        } else {
            warn!(
                "all other nodes answer, but this one is in no cluster: if they have one, it is not a member \
                 (see `coracle member list`), and has to join; if one has halted (see `coracle status` of \
                 each), see `coracle recover`"
            );
        }
    }
}

/// Whether the log does not list this incarnation, because it is not added yet or was removed.
fn is_unnamed<M: StateMachine>(node: &HostNode<M>) -> bool {
    let raft = node.raft();
    raft.configuration().find(raft.member()).is_none()
}

/// Logs the peers that a blank node has not heard, and what happens once they answer.
fn log_missing<M: StateMachine>(node: &HostNode<M>, missing: &str) {
    if node.raft().is_first_start() {
        warn!(
            "waiting for {missing}: the cluster forms when a majority of all nodes is running, each in \
             its first start"
        );
    } else if node.storage().is_durable() {
        warn!(
            "waiting for {missing}: a new cluster forms when all nodes are running, or a majority in \
             a first start; if this node has lost its directory, it joins again when a majority of the \
             cluster is running"
        );
    } else {
        warn!("waiting for {missing}: the cluster forms when all nodes are running");
    }
}

const EXPECTED: &str = "this node holds no data, but an existing cluster has it as a member, so it starts no new \
    one. It joins when that cluster has a leader. To start an empty cluster instead, stop that one's nodes and \
    restart this one; if one has halted (see `coracle status` of each), see `coracle recover`";
const OTHER_IDS: &str = "another node was started with a different list of nodes";
const STORING: &str = "nodes that store nothing form a cluster only when all are running, since none can know what \
    another one has forgotten; to begin with a majority, start each with --data-dir DIRECTORY and --first-start";
const REMIND_INTERVAL: Ticks = Ticks(2_000_000);
/// How long a running cluster may take to replace a node's earlier incarnation. It must miss that
/// one for an election timeout, and then hear the new one again.
const JOINING_INTERVALS: u64 = 30;
const MIN_JOINING_WAIT: Ticks = Ticks(6_000_000);
