//! Commands of the prompt that change the members.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Change, NodeId, Part};
use coracle_server::Failure;
use coracle_server::address::server;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::limits::MAX_NODES;

use super::actions::refused;
use super::lead::Leadership;
use super::nodes::{PlacedNode, StartError};
use super::{Cluster, MAX_ATTEMPTS, NodeRef, POLL_INTERVAL};
use crate::operate::member::{self, Newcomer, PENDING_VOTE_NOTE};
use crate::os::{Instant, thread};
use crate::settings::key;
use crate::system::ports::free_ports;

impl Cluster {
    pub(super) fn show_members(&mut self) -> Result<String, String> {
        let list = self.observer.members();
        let list = list.map_err(|failure| format!("error: {}", failure.why()))?;
        member::check_source(&list, &self.observer).map_err(|why| format!("error: {why}"))?;
        Ok(member::list(&list, false))
    }

    /// Transfers leadership to this node, or to one that the leader chooses.
    pub(super) fn transfer(&mut self, to: Option<NodeRef>) -> Result<String, String> {
        let to = to.map(|node_ref| self.find(node_ref)).transpose()?.map(|(_, id)| id);
        let leader = self.observer.transfer(to).map_err(message)?;
        Ok(format!("node {leader} leads"))
    }

    /// Starts and adds a node, and waits until it has its role: voter if nodes are durable,
    /// otherwise learner.
    pub(super) fn join(&mut self) -> Result<String, String> {
        let lead = self.wait_for_leader();
        let Leadership::By { leader, .. } = lead else { return Err(refused(lead)) };
        if self.nodes.members().len() >= MAX_NODES {
            return Err(refused(format_args!("there are already {MAX_NODES} nodes")));
        }
        let part = if self.nodes.are_durable() { Part::Voter } else { Part::Learner };
        let (id, address) = self.start_another()?;
        self.network.admit(id, leader);
        let newcomer = self.reconnect().map_err(|why| why.to_string()).and_then(|()| {
            self.send_faults_to_all()?;
            let newcomer = Newcomer::meet_at(address, ANSWER_LIMIT);
            newcomer.map_err(|why| why.to_string())
        });
        let newcomer = match newcomer {
            Ok(newcomer) => newcomer,
            Err(why) => return Err(self.abandon_join(id, &why.to_string())),
        };
        match newcomer.add(&mut self.observer, part == Part::Voter) {
            Ok(_) => self.nodes.mark_added(id),
            Err(Failure::Refused(why)) => return Err(self.abandon_join(id, &why.to_string())),
            Err(failure @ Failure::Unknown(_)) => {
                return Err(format!("{failure}; node {id} is running and waiting to be added"));
            }
        }
        let version = newcomer.await_part(&mut self.observer, part, JOIN_LIMIT);
        let version = version.map_err(|why| {
            format!("failed in part: node {id} was added, but is not a {part} yet: {why}")
        })?;
        // If it were removed before it learns that it is a member, it would keep waiting to be
        // added.
        let (position, _) = self.find(NodeRef::Node(id))?;
        self.await_status(position, |status| status.commit >= version);
        Ok(format!("joined: node {id} at {address} is a {part} (version {version})"))
    }

    /// Re-adds a restarted learner that stored nothing. A failure here shows in its later status.
    pub(super) fn rejoin(&mut self, position: usize) {
        let PlacedNode { id, address } = self.nodes.members()[position];
        let newcomer = match Newcomer::meet_at(address, ANSWER_LIMIT) {
            Ok(newcomer) => newcomer,
            Err(why) => return log::warn!("node {id} was not added: {why}"),
        };
        match newcomer.add(&mut self.observer, false) {
            Ok(version) => {
                self.nodes.mark_added(id);
                self.await_status(position, |status| status.commit >= version);
            }
            Err(failure) => log::warn!("node {id} was not added: {failure}"),
        }
    }

    /// Starts a node on a free port, waiting to be added.
    fn start_another(&mut self) -> Result<(NodeId, SocketAddr), String> {
        let id = self.last.0.checked_add(1).map(NodeId);
        let id = id.ok_or_else(|| refused("there is no id left"))?;
        let mut taken: Vec<u16> =
            self.nodes.members().iter().map(|node| node.address.port()).collect();
        for _ in 0..MAX_ATTEMPTS {
            let ports = free_ports(1, self.base_port, &taken).map_err(refused)?;
            let address = ports.first().ok_or_else(|| refused("there is no free port"))?.address;
            let position = self.nodes.add(PlacedNode { id, address });
            let Err(why) = self.nodes.start(position) else {
                self.last = id;
                return Ok((id, address));
            };
            self.delete_node(position)?;
            match why {
                // Another program took the port first.
                StartError::InUse(_) => taken.push(address.port()),
                StartError::Other(why) => {
                    return Err(refused(format_args!("node {id} failed to start: {why}")));
                }
            }
        }
        Err(refused("other programs took every free port"))
    }

    /// Removes a node that could not be added, and returns the reason.
    fn abandon_join(&mut self, id: NodeId, why: &str) -> String {
        match self.discard(id) {
            Ok(()) => refused(format_args!("node {id} was not added: {why}")),
            Err(cleanup_error) => {
                format!("failed: node {id} was not added: {why}; {cleanup_error}")
            }
        }
    }

    /// Removes a member, waits for its node to exit, and cleans up.
    pub(super) fn remove(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.find(node_ref)?;
        let version = match self.observer.change_members(Change::Remove(id)) {
            Ok(version) => version,
            // Whatever this request's outcome, a node that is no longer a member can go.
            Err(failure) => match self.observer.members() {
                Ok(list)
                    if list.is_committed
                        && !list.members.is_empty()
                        && list.members.iter().all(|named| named.member.id != id) =>
                {
                    list.version
                }
                Ok(_) | Err(_) => return Err(message(failure)),
            },
        };
        let has_ended = self.await_end(position, id);
        let end = if has_ended { "has ended by itself" } else { "was ended" };
        let removed = format!("removed: node {id} (version {version}); it {end}");
        match self.discard(id) {
            Ok(()) => Ok(format!("{removed}; {}", self.lead())),
            Err(cleanup_error) => Err(format!("failed in part: {removed}; {cleanup_error}")),
        }
    }

    /// Waits for a node to exit, and returns whether it did in time. An inactive node is not waited
    /// for.
    pub(super) fn await_end(&mut self, position: usize, id: NodeId) -> bool {
        let deadline = Instant::now() + END_LIMIT + self.nodes.election_delay();
        while self.nodes.is_running(position) {
            if self.paused.contains(&id) || Instant::now() >= deadline {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        self.nodes.ended(position).is_some()
    }

    /// Forgets a node and deletes its data.
    fn discard(&mut self, id: NodeId) -> Result<(), String> {
        self.paused.retain(|paused| *paused != id);
        self.network.forget(id);
        let position = self.nodes.members().iter().position(|node| node.id == id);
        let cleared = position.map_or(Ok(()), |position| self.delete_node(position));
        self.reconnect().map_err(|why| why.to_string())?;
        self.send_faults_to_all()?;
        cleared
    }

    fn delete_node(&mut self, position: usize) -> Result<(), String> {
        self.nodes.forget(position).map_err(|why| why.to_string())
    }

    pub(super) fn promote(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (_, id) = self.find(node_ref)?;
        let version = self.change(Change::Promote(id))?;
        let then = if self.observer.waits_for_vote(id) { PENDING_VOTE_NOTE } else { "" };
        Ok(format!("promoted: node {id} {version}{then}"))
    }

    pub(super) fn demote(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (_, id) = self.find(node_ref)?;
        self.change(Change::Demote(id)).map(|version| format!("demoted: node {id} {version}"))
    }

    /// Starts a new cluster from one running node, after a majority lost its data.
    pub(super) fn recover(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.running(node_ref)?;
        if self.nodes.are_durable() {
            let why = "the nodes have data directories: restart those that are down";
            return Err(refused(why));
        }
        let has_leader = matches!(
            self.wait_for_leader(),
            Leadership::By { leader, .. } if leader == id || self.network.are_connected(leader, id)
        );
        if !has_leader {
            // The node refuses until its election timeout has passed.
            self.await_status(position, |status| status.leader.is_none());
        }
        let session = key::session(&[server(self.nodes.members()[position].address)]);
        let mut session = session.map_err(refused)?;
        session.limit(ANSWER_LIMIT + self.nodes.election_delay());
        let old_epoch = session.status(0).map_err(message)?.epoch;
        let (_, first) = session.found_alone(old_epoch).map_err(message)?;
        // The old cluster's sessions have ended.
        self.reconnect().map_err(|why| why.to_string())?;
        Ok(format!(
            "recovered: node {id} is a cluster of its own, with all entries before index {}; restart \
             the other nodes; {}",
            first.index,
            self.lead()
        ))
    }

    fn change(&mut self, change: Change) -> Result<String, String> {
        let version = self.observer.change_members(change).map_err(message)?;
        Ok(format!("(version {version})"))
    }
}

fn message(failure: Failure) -> String {
    failure.to_string()
}

/// How long a freshly started node may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// How long a new node may take to catch up.
const JOIN_LIMIT: Duration = Duration::from_secs(30);
/// Many times the usual delay until a node learns of its removal.
const END_LIMIT: Duration = Duration::from_secs(3);
