//! Commands of the prompt that act on nodes and on the network between them.

use std::time::Duration;

use coracle::{NodeId, RoleName, Status};
use coracle_server::MemberList;
use coracle_server::internal::SessionInternals;

use super::lead::{Answer, Leadership, Voters};
use super::network::{list, shown};
use super::nodes::OrderFailure;
use super::{Cluster, POLL_INTERVAL};
use crate::faults::{Delay, Order, Pace, Probability};
use crate::os::{Instant, thread};

/// A prompt command.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Kill a node.
    Kill(NodeRef),
    /// Stop a node gracefully.
    Stop(NodeRef),
    /// Restart a node, killing it first if it is running.
    Restart(NodeRef),
    /// Freeze a node without its knowledge.
    Pause(NodeRef),
    /// Let a frozen node continue.
    Resume(NodeRef),
    /// Cut groups of nodes off from each other.
    Partition(Vec<Vec<NodeRef>>),
    /// Cut a single link.
    Cut(Link),
    /// Restore a link that was cut.
    Mend(Link),
    /// Drop datagrams between nodes.
    Loss(Probability),
    /// Duplicate datagrams between nodes.
    Duplicate(Probability),
    /// Delay datagrams between nodes.
    Delay(Delay),
    /// End all network faults.
    Heal,
    /// Change the speed of the nodes' clocks.
    Pace(Pace),
    /// Check for one leader that a majority follows.
    Check,
    /// Check that no node leads.
    ExpectNoLeader,
    /// Show the members.
    Members,
    /// Transfer leadership to this node, or to one that the leader chooses.
    Transfer(Option<NodeRef>),
    /// Start one more node, and add it to the cluster.
    Join,
    /// Remove a member.
    Remove(NodeRef),
    /// Give a learner a vote.
    Promote(NodeRef),
    /// Remove a voter's vote.
    Demote(NodeRef),
    /// Start a new cluster from one survivor.
    Recover(NodeRef),
}

/// The link between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The sender.
    pub from: NodeRef,
    /// The receiver.
    pub to: NodeRef,
    /// Whether the opposite direction is left alone.
    pub is_one_way: bool,
}

/// A reference to a node at the prompt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRef {
    /// The leader.
    Leader,
    /// The node with this id.
    Node(NodeId),
}

impl Action {
    /// Whether it starts or ends a fault.
    pub const fn is_fault(&self) -> bool {
        match self {
            Self::Kill(_)
            | Self::Stop(_)
            | Self::Restart(_)
            | Self::Pause(_)
            | Self::Resume(_)
            | Self::Partition(_)
            | Self::Cut(_)
            | Self::Mend(_)
            | Self::Loss(_)
            | Self::Duplicate(_)
            | Self::Delay(_)
            | Self::Heal
            | Self::Pace(_) => true,
            Self::Check
            | Self::ExpectNoLeader
            | Self::Members
            | Self::Transfer(_)
            | Self::Join
            | Self::Remove(_)
            | Self::Promote(_)
            | Self::Demote(_)
            | Self::Recover(_) => false,
        }
    }
}

impl Cluster {
    /// Runs an action and describes the result.
    ///
    /// # Errors
    /// A description, if it failed or completed only in part.
    pub fn act(&mut self, action: Action) -> Result<String, String> {
        // The slow pace is for acting during an election, not after it.
        if action.is_fault() && self.nodes.pace() != Pace::Normal {
            return self.act_at_once(action);
        }
        self.dispatch(action)
    }

    /// Like [`act`](Self::act), but does not wait for a leader.
    ///
    /// # Errors
    /// As [`act`](Self::act).
    pub fn act_at_once(&mut self, action: Action) -> Result<String, String> {
        self.awaits_leader = false;
        let result = self.dispatch(action);
        self.awaits_leader = true;
        result
    }

    fn dispatch(&mut self, action: Action) -> Result<String, String> {
        match action {
            Action::Join | Action::Recover(_) if self.nodes.pace() != Pace::Normal => {
                Err(refused("that would take too long at this pace: try pace normal first"))
            }
            Action::Kill(node_ref) => self.kill(node_ref),
            Action::Stop(node_ref) => self.stop(node_ref),
            Action::Restart(node_ref) => self.restart(node_ref),
            Action::Pause(node_ref) => self.pause(node_ref),
            Action::Resume(node_ref) => self.resume(node_ref),
            Action::Partition(groups) => self.partition(groups),
            Action::Cut(link) => self.set_link(link, true),
            Action::Mend(link) => self.set_link(link, false),
            Action::Loss(loss) => {
                self.network.loss = loss;
                self.apply_faults("datagrams between nodes are no longer dropped")
            }
            Action::Duplicate(duplicate) => {
                self.network.duplicate = duplicate;
                self.apply_faults("datagrams between nodes are no longer duplicated")
            }
            Action::Delay(delay) => {
                self.network.delay = delay;
                self.apply_faults("datagrams between nodes are no longer delayed")
            }
            Action::Heal => self.heal(),
            Action::Pace(pace) => self.set_pace(pace),
            Action::Check => self.check(),
            Action::ExpectNoLeader => self.expect_no_leader(),
            Action::Members => self.show_members(),
            Action::Transfer(to) => self.transfer(to),
            Action::Join => self.join(),
            Action::Remove(node_ref) => self.remove(node_ref),
            Action::Promote(node_ref) => self.promote(node_ref),
            Action::Demote(node_ref) => self.demote(node_ref),
            Action::Recover(node_ref) => self.recover(node_ref),
        }
    }

    fn kill(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.running(node_ref)?;
        self.nodes.kill(position);
        self.paused.retain(|paused| *paused != id);
        self.show();
        Ok(format!("killed node {id}{}", self.leader_suffix()))
    }

    /// Stops a node as a signal would, so a leader hands over first. A paused node is resumed for
    /// that.
    fn stop(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.running(node_ref)?;
        self.nodes.order(position, &[Order::Leave]).map_err(|why| order_failed(id, &why))?;
        self.paused.retain(|paused| *paused != id);
        let has_ended = self.await_end(position, id);
        self.nodes.kill(position);
        self.show();
        let late = if has_ended { "" } else { ", which did not exit in time and was killed" };
        Ok(format!("stopped node {id}{late}{}", self.leader_suffix()))
    }

    fn restart(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.find(node_ref)?;
        self.check_member(position, id).map_err(refused)?;
        self.nodes.kill(position);
        self.paused.retain(|paused| *paused != id);
        let must_rejoin = self.nodes.must_rejoin(id);
        if let Err(why) = self.nodes.start(position) {
            return Err(format!("failed: node {id} did not restart, and is down: {why}"));
        }
        self.send_faults([position])?;
        if !self.awaits_leader && !must_rejoin {
            return Ok(format!("restarted node {id}"));
        }
        // Only a leader can add it again.
        self.awaits_leader = true;
        let mut status = self.await_status(position, |_| true);
        let lead = self.wait_for_leader();
        if matches!(lead, Leadership::By { .. }) {
            if must_rejoin {
                self.rejoin(position);
            }
            status = self.await_status(position, |status| status.role != RoleName::Blank);
        } else {
            status = self.observer.status(position).ok().or(status);
        }
        self.check_member(position, id).map_err(|why| format!("failed: {why}"))?;
        let state = match status.map(|status| status.role) {
            None => "it does not answer yet",
            Some(RoleName::Blank) => "it is blank, and has not joined yet",
            Some(_) => "it takes part",
        };
        Ok(format!("restarted node {id}: {state}; {lead}"))
    }

    fn pause(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.running(node_ref)?;
        if self.paused.contains(&id) {
            return Err(refused(format_args!("node {id} is already paused")));
        }
        let confirmed = self.nodes.order(position, &[Order::Pause]);
        // An unconfirmed pause may still take effect, so `resume` must remain possible.
        if matches!(confirmed, Ok(()) | Err(OrderFailure::Silent)) {
            self.paused.push(id);
            self.show();
        }
        confirmed.map_err(|why| order_failed(id, &why))?;
        Ok(format!("paused node {id}: it does nothing until resume {id}{}", self.leader_suffix()))
    }

    fn resume(&mut self, node_ref: NodeRef) -> Result<String, String> {
        let (position, id) = self.running(node_ref)?;
        if !self.paused.contains(&id) {
            return Err(refused(format_args!("node {id} is not paused")));
        }
        self.nodes.order(position, &[Order::Resume]).map_err(|why| order_failed(id, &why))?;
        self.paused.retain(|paused| *paused != id);
        self.show();
        Ok(format!("resumed node {id}{}", self.leader_suffix()))
    }

    fn partition(&mut self, groups: Vec<Vec<NodeRef>>) -> Result<String, String> {
        let mut resolve = |node_ref| self.find(node_ref).map(|(_, id)| id);
        let groups = groups.into_iter().map(|group| group.into_iter().map(&mut resolve).collect());
        let groups = groups.collect::<Result<Vec<Vec<NodeId>>, String>>()?;
        let all = self.ids();
        self.network.partition(groups, &all).map_err(refused)?;
        self.send_faults_to_all()?;
        Ok(format!("cut: {}{}", shown(self.network.groups()), self.leader_suffix()))
    }

    fn set_link(&mut self, link: Link, is_cut: bool) -> Result<String, String> {
        let ((_, from), (_, to)) = (self.find(link.from)?, self.find(link.to)?);
        if from == to {
            return Err(refused(format_args!("node {from} has no link to itself")));
        }
        if !is_cut {
            self.network.check_mendable(from, to, link.is_one_way).map_err(refused)?;
        }
        self.network.set_link(from, to, is_cut);
        if !link.is_one_way {
            self.network.set_link(to, from, is_cut);
        }
        self.send_faults_to_all()?;
        let cuts = self.network.cut_links();
        let cuts =
            if cuts.is_empty() { "no single link is cut".to_owned() } else { cuts.join("; ") };
        Ok(format!("{cuts}{}", self.leader_suffix()))
    }

    fn apply_faults(&mut self, without_faults: &str) -> Result<String, String> {
        self.send_faults_to_all()?;
        let faults = self.network.describe_faults();
        Ok(if faults.is_empty() { without_faults.to_owned() } else { faults.join("\n") })
    }

    fn heal(&mut self) -> Result<String, String> {
        self.network.heal();
        self.send_faults_to_all()?;
        let mut healed = "healed: nothing is cut, lost, doubled or delayed".to_owned();
        if !self.paused.is_empty() {
            healed.push_str(&format!("; still paused: {}", list(&self.paused)));
        }
        let is_down = |position: &usize| !self.nodes.is_running(*position);
        let down = (0..self.nodes.members().len()).filter(is_down);
        let down: Vec<NodeId> = down.map(|position| self.nodes.members()[position].id).collect();
        if !down.is_empty() {
            healed.push_str(&format!("; still down: {}", list(&down)));
        }
        Ok(format!("{healed}{}", self.leader_suffix()))
    }

    /// Sends the current network faults to all running nodes.
    pub(super) fn send_faults_to_all(&mut self) -> Result<(), String> {
        let running = (0..self.nodes.members().len()).filter(|at| self.nodes.is_running(*at));
        let running: Vec<usize> = running.collect();
        self.send_faults(running)
    }

    fn send_faults(&mut self, positions: impl IntoIterator<Item = usize>) -> Result<(), String> {
        self.show();
        let members = self.nodes.members().to_vec();
        let all = self.ids();
        let mut failures = Vec::new();
        for position in positions {
            let id = members[position].id;
            // It does not know nodes that were started after it.
            let others = members.iter().filter(|other| other.id != id);
            let mut orders: Vec<Order> =
                others.map(|other| Order::Meet(other.id, other.address)).collect();
            orders.extend(self.network.orders(id, &all));
            if let Err(why) = self.nodes.order(position, &orders) {
                failures.push(format!("node {id} {why}"));
            }
        }
        if failures.is_empty() {
            return Ok(());
        }
        Err(format!("failed in part: {}; all other nodes applied the change", failures.join(", ")))
    }

    pub(super) fn running(&mut self, node_ref: NodeRef) -> Result<(usize, NodeId), String> {
        let (position, id) = self.find(node_ref)?;
        if self.nodes.is_running(position) {
            return Ok((position, id));
        }
        self.check_member(position, id).map_err(refused)?;
        Err(refused(format_args!("node {id} is down; restart {id} starts it")))
    }

    fn check_member(&self, position: usize, id: NodeId) -> Result<(), String> {
        if self.nodes.is_removed(position) {
            return Err(format!("node {id} is {}", no_member(id)));
        }
        Ok(())
    }

    pub(super) fn find(&mut self, node_ref: NodeRef) -> Result<(usize, NodeId), String> {
        let id = match node_ref {
            NodeRef::Node(id) => id,
            NodeRef::Leader => match self.wait_for_leader() {
                Leadership::By { leader, .. } => leader,
                lead @ (Leadership::Nobody | Leadership::Impossible { .. }) => {
                    return Err(refused(lead));
                }
            },
        };
        let position = self.nodes.members().iter().position(|node| node.id == id);
        position.map(|position| (position, id)).ok_or_else(|| {
            refused(format_args!("there is no node {id}; there are {}", list(&self.ids())))
        })
    }

    /// Describes the leader, waiting up to a few seconds for one.
    pub(super) fn lead(&mut self) -> String {
        self.wait_for_leader().to_string()
    }

    /// The end of a fault's answer: the leader, unless the fault is not to wait for one.
    fn leader_suffix(&mut self) -> String {
        if self.awaits_leader { format!("; {}", self.lead()) } else { String::new() }
    }

    /// The time by which an election that is due now should be over.
    pub(super) fn election_deadline(&self) -> Instant {
        if !self.awaits_leader {
            return Instant::now();
        }
        Instant::now() + ELECTION_LIMIT + self.nodes.election_delay()
    }

    pub(super) fn wait_for_leader(&mut self) -> Leadership {
        let deadline = self.election_deadline();
        loop {
            let answers = self.answers();
            let voters = self.voters(&answers);
            let lead = Leadership::of(&answers, &voters, &self.network);
            if lead != Leadership::Nobody || Instant::now() >= deadline {
                return lead;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// The statuses of the active nodes.
    pub(super) fn answers(&mut self) -> Vec<Answer> {
        let members = self.nodes.members().to_vec();
        let mut answers = Vec::with_capacity(members.len());
        for (position, member) in members.iter().enumerate() {
            if self.nodes.is_running(position) && !self.paused.contains(&member.id) {
                answers.push((member.id, self.observer.status(position).ok()));
            }
        }
        answers
    }

    /// The voters of the latest configuration that any of these nodes knows.
    fn voters(&mut self, answers: &[Answer]) -> Voters {
        let mut latest: Option<MemberList> = None;
        for (position, member) in self.nodes.members().iter().enumerate() {
            let knows = |(id, status): &Answer| {
                *id == member.id && status.is_some_and(|it| it.role != RoleName::Blank)
            };
            if answers.iter().any(knows)
                && let Ok(list) = self.observer.members_at(position)
                && !list.members.is_empty()
                && latest.as_ref().is_none_or(|latest| latest.version < list.version)
            {
                latest = Some(list);
            }
        }
        latest.map_or_else(
            || Voters::before_formation(&self.ids()),
            |latest| Voters::of(&latest.members),
        )
    }

    /// Polls a node for up to a few seconds until its status is as wanted, and returns the last
    /// status that it sent.
    pub(super) fn await_status(
        &mut self,
        position: usize,
        is_wanted: impl Fn(&Status) -> bool,
    ) -> Option<Status> {
        let (deadline, mut last) = (self.election_deadline(), None);
        loop {
            last = self.observer.status(position).ok().or(last);
            let is_over = !self.nodes.is_running(position) || Instant::now() >= deadline;
            if is_over || last.as_ref().is_some_and(&is_wanted) {
                return last;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Describes a node whose removal the prompt has not seen.
pub(super) fn no_member(id: NodeId) -> String {
    format!("no longer a member: remove {id} deletes it")
}

pub(super) fn order_failed(id: NodeId, why: &OrderFailure) -> String {
    match why {
        OrderFailure::Silent => format!("failed: node {id} {why}"),
        OrderFailure::Ended | OrderFailure::Rejected(_) => refused(format_args!("node {id} {why}")),
    }
}

/// The answer to a command that has had no effect.
pub fn refused(why: impl std::fmt::Display) -> String {
    format!("refused: {why}; nothing happened")
}

/// Many times the default election timeout.
const ELECTION_LIMIT: Duration = Duration::from_secs(3);
