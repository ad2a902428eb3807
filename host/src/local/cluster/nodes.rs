//! The node processes of a local cluster: starts them, gives them orders, and ends them.

use std::fmt;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;

use coracle::{EntryId, NodeId};

use super::children::{Children, Input};
use super::tally::Tally;
use crate::faults::{Counts, NodeReply, Order, Pace, RandomFaults, SLOWDOWN, to_line};
use crate::os::process::{ChildStdout, Command, Stdio};
use crate::os::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use crate::os::{self, Instant, thread};
use crate::settings::key;
use crate::text::timing::DurationRange;

/// A member of the cluster, with its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedNode {
    /// Its id.
    pub id: NodeId,
    /// Its address.
    pub address: SocketAddr,
}

/// The node processes. They stop when this is dropped or this process dies, since a node exits when
/// its standard input closes.
pub struct Nodes {
    members: Vec<PlacedNode>,
    /// The founding members.
    founders: Vec<NodeId>,
    /// The witness, if there is one.
    witness: Option<NodeId>,
    /// The election timeout, unless it is the default.
    election: Option<DurationRange>,
    pace: Pace,
    /// Present if the cluster has options for faults.
    tally: Option<Tally>,
    /// Nodes that have not been added yet.
    waiting: Vec<NodeId>,
    /// A link to each member's process, unless we killed it.
    links: Vec<Option<Link>>,
    children: Children,
}

/// The connection to a process.
struct Link {
    input: Input,
    replies: Receiver<String>,
    /// Whether it was sent an order to stop, which it may obey late.
    is_leaving: bool,
}

/// The reason a node did not start.
#[derive(Debug)]
pub enum StartError {
    /// Another program has its address.
    InUse(SocketAddr),
    /// Any other failure.
    Other(String),
}

/// The reason an order was not confirmed.
#[derive(Debug, PartialEq, Eq)]
pub enum OrderFailure {
    /// The node is not running.
    Ended,
    /// It did not answer in time, and may still obey.
    Silent,
    /// It refused, for this reason.
    Rejected(String),
}

impl Nodes {
    /// Registers these members without starting them.
    pub fn new(
        members: Vec<PlacedNode>,
        witness: Option<NodeId>,
        election: Option<DurationRange>,
        tally: Option<Tally>,
        children: Children,
    ) -> Self {
        let links = members.iter().map(|_| None).collect();
        let founders = members.iter().map(|member| member.id).collect();
        let (pace, waiting) = (Pace::Normal, Vec::new());
        Self { members, founders, witness, election, pace, tally, waiting, links, children }
    }

    /// All members, running or not.
    pub fn members(&self) -> &[PlacedNode] {
        &self.members
    }

    /// The count of their datagrams, if the cluster has options for faults.
    pub const fn tally(&self) -> Option<&Tally> {
        self.tally.as_ref()
    }

    /// The extra time that `--election` and the pace need for two rounds of voting.
    pub fn election_delay(&self) -> Duration {
        let longest = self.election.map(|range| range.max);
        match self.pace {
            Pace::Normal => 2 * longest.unwrap_or_default(),
            Pace::Slow => 2 * SLOWDOWN * longest.unwrap_or(DEFAULT_ELECTION_MAX),
            // No wait would be long enough.
            Pace::Frozen => Duration::ZERO,
        }
    }

    /// The pace of all nodes.
    pub const fn pace(&self) -> Pace {
        self.pace
    }

    /// Changes the pace of all nodes, and of those that start later. Returns the running nodes that
    /// did not confirm it.
    pub fn set_pace(&mut self, pace: Pace) -> Vec<(NodeId, OrderFailure)> {
        self.pace = pace;
        let line = to_line(&[Order::Pace(pace)]);
        // Notify all before awaiting any, or a fast node would find a slow leader silent.
        let notified =
            |position: &usize| self.links[*position].as_ref().is_some_and(|link| link.send(&line));
        let notified: Vec<usize> = (0..self.links.len()).filter(notified).collect();
        let failure = |position: usize| {
            let failure = self.links[position].as_ref()?.await_reply(&line).err()?;
            (failure != OrderFailure::Ended).then(|| (self.members[position].id, failure))
        };
        notified.into_iter().filter_map(failure).collect()
    }

    /// Whether the nodes have data directories.
    pub fn are_durable(&self) -> bool {
        self.children.are_durable()
    }

    /// Registers a node that will wait to be added, without starting it. Returns its position.
    pub fn add(&mut self, member: PlacedNode) -> usize {
        self.members.push(member);
        self.waiting.push(member.id);
        self.links.push(None);
        self.members.len() - 1
    }

    /// Whether this node must wait to be added after a restart, because it stores nothing and is
    /// not a founder.
    pub fn must_rejoin(&mut self, id: NodeId) -> bool {
        let must_rejoin = !self.are_durable() && !self.founders.contains(&id);
        if must_rejoin && !self.waiting.contains(&id) {
            self.waiting.push(id);
        }
        must_rejoin
    }

    /// Marks a node as added.
    pub fn mark_added(&mut self, id: NodeId) {
        self.waiting.retain(|waiting| *waiting != id);
    }

    /// Kills a node if it is running, and deletes its data. Later nodes move up one position.
    ///
    /// # Errors
    /// If some of its data remains.
    pub fn forget(&mut self, position: usize) -> io::Result<()> {
        self.kill(position);
        self.links.remove(position);
        let id = self.members.remove(position).id;
        self.mark_added(id);
        self.children.remove_folder(id)
    }

    /// Starts all nodes, with these faults from their first datagram on.
    ///
    /// # Errors
    /// If one does not start. The others may be running.
    pub fn start_all(&mut self, faults: RandomFaults) -> Result<(), StartError> {
        (0..self.members.len()).try_for_each(|position| self.spawn(position, faults))?;
        (0..self.members.len()).try_for_each(|position| self.await_listening(position))
    }

    /// Starts a node that is not running, without faults.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start(&mut self, position: usize) -> Result<(), StartError> {
        self.spawn(position, RandomFaults::default())?;
        self.await_listening(position)
    }

    fn spawn(&mut self, position: usize, faults: RandomFaults) -> Result<(), StartError> {
        let member = self.members[position];
        let failed = |error: io::Error| StartError::Other(error.to_string());
        let mut command = Command::new(os::env::current_exe().map_err(failed)?);
        command.arg("node").args(self.arguments(member)).arg("--controlled");
        command.args(faults.options());
        if let Some(tally) = &self.tally {
            command.args(["--count-faults", "--fault-seed", &tally.seed.to_string()]);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.args(["--log", os::log_level().as_str()]);
        command.envs(key::variables());
        let mut child = command.spawn().map_err(failed)?;
        let (input, output) = (child.stdin.take(), child.stdout.take());
        let input = input.map(Input::new);
        self.children.add(member.id, child, input.clone());
        let (Some(input), Some(output)) = (input, output) else {
            return Err(StartError::Other("it has no input or output".to_owned()));
        };
        let on_counts = self.tally.as_ref().map(Tally::add_process);
        let replies = forward_output(output, member.id, self.children.clone(), on_counts);
        let link = self.links[position].insert(Link { input, replies, is_leaving: false });
        // The node reads this before its first round. If it has ended, `await_listening` reports
        // that.
        if self.pace != Pace::Normal {
            link.send(&to_line(&[Order::Pace(self.pace)]));
        }
        Ok(())
    }

    fn arguments(&self, PlacedNode { id, address }: PlacedNode) -> Vec<String> {
        let own = [("--id", id.to_string()), ("--listen", address.to_string())];
        let folder = self.children.folder_of(id).map(|folder| ("--data-dir", folder));
        let memory = folder.is_none().then(|| "--memory".to_owned());
        // A node without stored data must present the id list that it first started with.
        let is_volatile_founder = folder.is_none() && self.founders.contains(&id);
        let is_peer =
            |other: &&PlacedNode| !is_volatile_founder || self.founders.contains(&other.id);
        let others = self.members.iter().filter(|other| other.id != id).filter(is_peer);
        let others = others.map(|other| ("--peer", format!("{}={}", other.id, other.address)));
        let election = self.election.map(|it| ("--election", it.to_string()));
        let all = own.into_iter().chain(others).chain(folder).chain(election);
        let all = all.flat_map(|(name, value)| [name.to_owned(), value]);
        let wait_flag = self.waiting.contains(&id).then(|| "--wait-to-be-added".to_owned());
        let is_witness = (self.witness == Some(id)).then(|| "--witness".to_owned());
        all.chain(memory).chain(wait_flag).chain(is_witness).collect()
    }

    fn await_listening(&mut self, position: usize) -> Result<(), StartError> {
        let address = self.members[position].address;
        let replies =
            self.links[position].as_ref().map(|link| link.replies.recv_timeout(REPLY_LIMIT));
        let error = match replies {
            Some(Ok(line)) => match NodeReply::parse(&line) {
                Some(NodeReply::Listening) => return Ok(()),
                Some(NodeReply::InUse) => StartError::InUse(address),
                Some(NodeReply::Applied(_) | NodeReply::Appended(_) | NodeReply::Rejected(_))
                | None => StartError::Other(format!("it printed {line:?}")),
            },
            Some(Err(RecvTimeoutError::Timeout)) => {
                StartError::Other(format!("it printed nothing for {} s", REPLY_LIMIT.as_secs()))
            }
            Some(Err(RecvTimeoutError::Disconnected)) | None => {
                StartError::Other("it has ended".to_owned())
            }
        };
        self.kill(position);
        Err(error)
    }

    /// Kills a node.
    pub fn kill(&mut self, position: usize) {
        self.links[position] = None;
        self.children.end(self.members[position].id);
    }

    /// Whether the node's process is running.
    pub fn is_running(&self, position: usize) -> bool {
        self.links[position].is_some() && self.ended(position).is_none()
    }

    /// The exit status of a process that ended by itself.
    pub fn ended(&self, position: usize) -> Option<ExitStatus> {
        self.children.ended(self.members[position].id)
    }

    /// Whether the node has exited because it was removed. Nothing else makes it exit successfully
    /// without an order.
    pub fn is_removed(&self, position: usize) -> bool {
        self.links[position].as_ref().is_some_and(|link| !link.is_leaving)
            && self.ended(position).is_some_and(|status| status.success())
    }

    /// Sends orders that a node applies all or none, and waits for its confirmation.
    ///
    /// # Errors
    /// If they are not confirmed.
    pub fn order(&mut self, position: usize, orders: &[Order]) -> Result<(), OrderFailure> {
        self.ask(position, orders).map(drop)
    }

    /// Has a node append an encoded command to its log, and returns the entry.
    ///
    /// # Errors
    /// If it does not lead, or does not answer.
    pub fn propose(&mut self, position: usize, command: Vec<u8>) -> Result<EntryId, OrderFailure> {
        self.ask(position, &[Order::Propose(command)])?.ok_or(OrderFailure::Silent)
    }

    fn ask(&mut self, position: usize, orders: &[Order]) -> Result<Option<EntryId>, OrderFailure> {
        let link = self.links[position].as_mut().ok_or(OrderFailure::Ended)?;
        let line = to_line(orders);
        if !link.send(&line) {
            return Err(OrderFailure::Ended);
        }
        link.is_leaving |= orders.contains(&Order::Leave);
        link.await_reply(&line)
    }
}

impl Link {
    /// Sends a line of orders. Returns false if the process has ended.
    fn send(&self, line: &str) -> bool {
        self.input.write(line).is_ok()
    }

    /// Waits for the reply to this line. The reply to a proposal carries an entry id.
    fn await_reply(&self, line: &str) -> Result<Option<EntryId>, OrderFailure> {
        let deadline = Instant::now() + REPLY_LIMIT;
        let mut appended = None;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let answer = self.replies.recv_timeout(remaining).map_err(|error| match error {
                RecvTimeoutError::Timeout => OrderFailure::Silent,
                RecvTimeoutError::Disconnected => OrderFailure::Ended,
            })?;
            match NodeReply::parse(&answer) {
                Some(NodeReply::Applied(applied)) if applied == line => return Ok(appended),
                Some(NodeReply::Appended(entry)) => appended = Some(entry),
                Some(NodeReply::Rejected(why)) => {
                    return Err(OrderFailure::Rejected(why.to_owned()));
                }
                // A late answer to an earlier order.
                Some(NodeReply::Applied(_) | NodeReply::Listening | NodeReply::InUse) | None => {}
            }
        }
    }
}

impl Nodes {
    /// See [`Children::forget_key`].
    pub fn forget_key(&self) {
        self.children.forget_key();
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.children.end_all();
    }
}

/// Forwards a node's output until it exits.
fn forward_output(
    output: ChildStdout,
    id: NodeId,
    children: Children,
    on_counts: Option<impl Fn(Counts) + Send + 'static>,
) -> Receiver<String> {
    let (sender, replies) = channel();
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            if let Some((on_counts, counts)) = on_counts.as_ref().zip(Counts::from_line(&line)) {
                on_counts(counts);
            } else if !children.take_report(id, &line) && sender.send(line).is_err() {
                return;
            }
        }
    });
    replies
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InUse(address) => write!(f, "{address} is in use"),
            Self::Other(why) => f.write_str(why),
        }
    }
}

impl fmt::Display for OrderFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended => f.write_str("has ended"),
            Self::Silent => {
                let limit = REPLY_LIMIT.as_secs();
                write!(f, "did not confirm the order within {limit} s and may still apply it")
            }
            Self::Rejected(why) => write!(f, "rejected the order ({why})"),
        }
    }
}

const DEFAULT_ELECTION_MAX: Duration = Duration::from_millis(300);
/// How long a node may take to reply. It may be reading its stored data, or waiting for a sync.
const REPLY_LIMIT: Duration = Duration::from_secs(5);
