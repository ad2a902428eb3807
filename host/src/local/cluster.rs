//! `coracle cluster`: node processes on this machine, which `prompt` drives.

mod actions;
mod arguments;
mod check;
mod children;
mod folder;
mod lead;
mod members;
mod network;
mod nodes;
mod script;
#[cfg(feature = "http")]
mod stage;
mod stepping;
mod table;
mod tally;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use coracle::{NodeId, RoleName, Server, Status};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use crate::os::{self, Instant, IsTerminal, thread};
use crate::settings::key;
use crate::system::platform::Terminal;
use crate::system::ports::free_ports;
use crate::system::signals::{self, ENDED_BY_SIGNAL};
use crate::text::print::print;

pub use actions::{Action, Link, NodeRef, refused};
pub use arguments::ClusterArguments;
pub use children::Children;
use folder::Folder;
use network::Network;
use nodes::{Nodes, PlacedNode, StartError};
#[cfg(feature = "zeromq")]
pub use script::in_order;
pub use script::run as run_script;
#[cfg(feature = "http")]
use stage::Stage;
pub use tally::Tally;

/// Starts a cluster, prints how to reach it, and returns it with its leader. Dropping it stops the
/// nodes.
///
/// # Errors
/// If the nodes do not start, or the output fails.
pub fn start(arguments: &ClusterArguments) -> io::Result<(Cluster, NodeId)> {
    let mut cluster = Cluster::launch(arguments)?;
    let members = cluster.nodes.members().iter();
    let addresses: Vec<SocketAddr> = members.map(|node| node.address).collect();
    let ports: Vec<String> = addresses.iter().map(|address| address.port().to_string()).collect();
    let plural = if ports.len() == 1 { "" } else { "s" };
    let (count, ports) = (ports.len(), ports.join(" "));
    print(&format_args!("starting {count} node{plural} on 127.0.0.1, port{plural} {ports}"))?;
    #[cfg(feature = "http")]
    cluster.open_page(arguments)?;
    let leader = cluster.wait_for_all()?;
    let servers: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
    let (program, servers) = (program(), servers.join(","));
    let key = key::file().map(|file| format!("--key-file {} ", quoted(file)));
    let key = key.unwrap_or_default();
    print(&format_args!("from another terminal: {program} client --servers {servers} {key}get"))?;
    Ok((cluster, leader))
}

/// The nodes, the network between them, and their clients.
pub struct Cluster {
    nodes: Nodes,
    network: Network,
    paused: Vec<NodeId>,
    /// Where the search for a free port begins.
    base_port: u16,
    /// The highest node id used so far.
    last: NodeId,
    /// The processes, shared so that they can be killed while this value is in use.
    children: Children,
    /// The state shown to browsers.
    #[cfg(feature = "http")]
    stage: Stage,
    #[cfg(feature = "http")]
    gateway: Option<coracle_http::Gateway>,
    /// The session for statuses and changes of the members.
    observer: Session,
    /// Whether the current action waits for the election that it may cause.
    awaits_leader: bool,
    generation: u64,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.forget_key();
    }
}

impl Cluster {
    /// Starts the nodes, which exit with this process.
    fn launch(arguments: &ClusterArguments) -> io::Result<Self> {
        let children = Children::default();
        end_on_signal(children.clone())?;
        if arguments.sealed && key::file().is_none() {
            children.seal(arguments)?;
        }
        #[cfg(feature = "http")]
        if let Some(address) = arguments.http.address() {
            // Refuse it before any node starts.
            arguments.http.settings("--http", address, None)?;
        }
        let nodes = start_nodes(arguments, &children)?;
        Self::new(nodes, arguments, &children)
    }

    fn new(nodes: Nodes, arguments: &ClusterArguments, children: &Children) -> io::Result<Self> {
        let observer = key::session(&servers(&nodes))?;
        let last = nodes.members().iter().map(|node| node.id).max().unwrap_or_default();
        let (network, paused) = (Network::with(arguments.faults), Vec::new());
        let cluster = Self {
            nodes,
            network,
            paused,
            base_port: arguments.base_port,
            last,
            children: children.clone(),
            #[cfg(feature = "http")]
            stage: Stage::new(children.clone()),
            #[cfg(feature = "http")]
            gateway: None,
            observer,
            awaits_leader: true,
            generation: 0,
        };
        cluster.show();
        Ok(cluster)
    }

    /// Starts the HTTP server if requested, and prints its address.
    #[cfg(feature = "http")]
    fn open_page(&mut self, arguments: &ClusterArguments) -> io::Result<()> {
        let stage = self.stage.clone();
        self.gateway = arguments.http.start(None, || std::sync::Arc::new(stage))?;
        self.gateway
            .as_ref()
            .map_or(Ok(()), |gateway| print(&format_args!("in a browser: {}", gateway.link())))
    }

    /// Publishes the current nodes, network and pace to browsers.
    fn show(&self) {
        #[cfg(feature = "http")]
        self.stage.show(self.nodes.members(), &self.paused, &self.network, self.nodes.pace());
    }

    /// Sets the handler of prompt lines from browsers.
    #[cfg(feature = "http")]
    pub fn set_prompt(
        &self,
        prompt: impl Fn(&str) -> Result<String, String> + Send + Sync + 'static,
    ) {
        self.stage.set_prompt(Box::new(prompt));
    }

    /// The processes.
    pub const fn children(&self) -> &Children {
        &self.children
    }

    /// The count of its datagrams, if it has options for faults.
    pub fn tally(&self) -> Option<Tally> {
        self.nodes.tally().cloned()
    }

    /// The current nodes, for clients.
    pub fn servers(&self) -> Vec<Server<SocketAddr>> {
        servers(&self.nodes)
    }

    /// Points the observer at the current nodes.
    fn reconnect(&mut self) -> io::Result<()> {
        self.observer = key::session(&self.servers())?;
        self.generation += 1;
        Ok(())
    }

    /// Changes whenever clients must start new sessions: after a change of the nodes, or a recovery.
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// The ids of all nodes.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.members().iter().map(|node| node.id).collect()
    }

    /// Waits until every member follows one leader. A node that was removed never will.
    fn wait_for_all(&mut self) -> io::Result<NodeId> {
        let limit = START_LIMIT + self.nodes.election_delay();
        let deadline = Instant::now() + limit;
        loop {
            let answers = self.answers();
            let listed = self.listed_by_leader(&answers).unwrap_or_default();
            let members = self.ids().into_iter().filter(|id| listed.contains(id));
            let status = |id| answers.iter().find(|(other, _)| *other == id)?.1;
            if let Some(leader) = common_leader(&members.map(status).collect::<Vec<_>>()) {
                return Ok(leader);
            }
            for position in 0..self.nodes.members().len() {
                if let Some(status) = self.nodes.ended(position).filter(|it| !it.success()) {
                    let id = self.nodes.members()[position].id;
                    return Err(io::Error::other(format!("node {id} exited ({status})")));
                }
            }
            if Instant::now() >= deadline {
                let limit = limit.as_secs();
                let faults = self.network.describe_faults();
                let faults: String = faults.iter().map(|fault| format!("; {fault}")).collect();
                let why = format!("the nodes elected no leader within {limit} s{faults}");
                return Err(io::Error::other(why));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// The ids in the member list of a node that says that it leads.
    fn listed_by_leader(&mut self, answers: &[lead::Answer]) -> Option<Vec<NodeId>> {
        let leads = |status: Status| status.role == RoleName::Leader;
        let (leader, _) = answers.iter().find(|(_, status)| status.is_some_and(leads))?;
        let position = self.ids().iter().position(|id| id == leader)?;
        let list = self.observer.members_at(position).ok()?;
        Some(list.members.iter().map(|it| it.member.id).collect())
    }
}

fn servers(nodes: &Nodes) -> Vec<Server<SocketAddr>> {
    let server = |node: &PlacedNode| Server { address: node.address, id: Some(node.id) };
    nodes.members().iter().map(server).collect()
}

fn common_leader(statuses: &[Option<Status>]) -> Option<NodeId> {
    let first = (*statuses.first()?)?;
    let leader = first.leader?;
    let agrees = |status: &Status| {
        status.epoch == first.epoch
            && status.leader == Some(leader)
            && status.role != RoleName::Blank
    };
    statuses.iter().all(|status| status.as_ref().is_some_and(agrees)).then_some(leader)
}

/// Starts nodes on the first free ports, retrying if another program takes one meanwhile.
fn start_nodes(arguments: &ClusterArguments, children: &Children) -> io::Result<Nodes> {
    let ids = folder::ids(arguments)?;
    let witness = folder::witness(arguments, &ids)?;
    let mut last = None;
    for attempt in 0..MAX_ATTEMPTS {
        let ports = free_ports(ids.len(), arguments.base_port, &[])?;
        let members = ids.iter().zip(&ports);
        let members = members.map(|(id, port)| PlacedNode { id: *id, address: port.address });
        children.keep(Folder::new(arguments)?);
        let tally = arguments.fault_seed().map(Tally::new);
        let mut nodes =
            Nodes::new(members.collect(), witness, arguments.election, tally, children.clone());
        match nodes.start_all(arguments.faults) {
            Ok(()) => return Ok(nodes),
            Err(StartError::InUse(address)) => last = Some(address),
            Err(why) => return Err(io::Error::other(format!("a node failed to start: {why}"))),
        }
        drop((nodes, ports));
        thread::sleep(backoff(attempt));
    }
    let taken = last.map_or_default(|address| format!(" (most recently {address})"));
    Err(io::Error::other(format!(
        "not started: in {MAX_ATTEMPTS} attempts other programs took one of the ports{taken}; \
         try again, or try another --base-port"
    )))
}

/// A backoff that differs between processes, so that two do not collide repeatedly.
fn backoff(attempt: u32) -> Duration {
    PAUSE_STEP * (attempt + 1) * (1 + os::process::id() % 7)
}

/// On a signal, kills the nodes, restores the terminal and exits.
fn end_on_signal(children: Children) -> io::Result<()> {
    let terminal = os::stdin().is_terminal().then(|| Terminal::save().ok()).flatten();
    let end = move || {
        children.end_all();
        children.forget_key();
        if let Some(terminal) = &terminal
            && let Err(error) = terminal.restore()
        {
            log::debug!("the terminal: {error}");
        }
        os::process::exit(ENDED_BY_SIGNAL);
    };
    signals::install(end, || ())
}

/// An absolute path, quoted for a shell.
fn quoted(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string();
    let is_plain = |character: char| character.is_alphanumeric() || PLAIN.contains(character);
    if path.chars().all(is_plain) { path } else { format!("'{}'", path.replace('\'', r"'\''")) }
}

/// The name by which this program was called, if it works from the current directory.
fn program() -> String {
    let called = os::env::args_os().next().unwrap_or_default().to_string_lossy().into_owned();
    let is_plain = |character: char| character.is_ascii_alphanumeric() || PLAIN.contains(character);
    if called.is_empty() || !called.chars().all(is_plain) { "coracle".to_owned() } else { called }
}

/// Punctuation of paths that the system's shells take literally.
const PLAIN: &str = if cfg!(windows) { r"/._-\:" } else { "/._-" };
const START_LIMIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_ATTEMPTS: u32 = 10;
const PAUSE_STEP: Duration = Duration::from_millis(10);
