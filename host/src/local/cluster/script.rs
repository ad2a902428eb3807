//! `coracle cluster --script`: runs chistributed scripts on real nodes.

mod command;
mod comments;
mod names;
mod requests;
mod source;
mod state;

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use coracle::{NodeId, Server};

use super::{Cluster, ClusterArguments, Tally};
use crate::faults::{Fault, Order, Targets};
use crate::os::{Instant, thread};
use crate::text::print::{complain, print};
#[cfg(feature = "zeromq")]
pub use names::in_order;
use requests::{Reach, Requests};
use source::{Line, Source};
use state::{Request, State, Step};

/// Runs a script to its end.
///
/// The exit status is 0 even if answers are errors, since scripts provoke them. It is 1 if the
/// nodes fail, and 2 for an invalid line; a script file is checked before anything starts.
pub fn run(mut arguments: ClusterArguments, script: &Path) -> ExitCode {
    let opened = names(&arguments).and_then(|names| {
        let state = State::new(names);
        Source::open(script, &state).map(|source| (state, source))
    });
    let (state, source) = match opened {
        Ok(opened) => opened,
        Err(why) => {
            complain(why);
            return ExitCode::from(INVALID_SCRIPT);
        }
    };
    arguments.nodes = u8::try_from(state.names().len()).ok();
    let played = Player::new(&arguments, state).and_then(|mut player| {
        let played = player.play(source);
        player.requests.finish();
        player.cluster.tally().inspect(Tally::print);
        played
    });
    match played {
        Ok(status) => status,
        // The reader of our output has gone, which is not a failure.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            complain(format_args!("error: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// The node names from the configuration file, or `node-1` and so on.
fn names(arguments: &ClusterArguments) -> Result<Vec<String>, String> {
    match &arguments.config {
        Some(config) => names::read(config),
        None => Ok(names::defaults(arguments.nodes.map_or(DEFAULT_NODES, usize::from))),
    }
}

/// Executes a script.
struct Player {
    cluster: Cluster,
    state: State,
    requests: Requests,
}

impl Player {
    /// Forms the cluster, then stops the nodes until the script starts them. A formed cluster needs
    /// only a majority, and scripts need not start all nodes.
    fn new(arguments: &ClusterArguments, state: State) -> io::Result<Self> {
        let mut cluster = Cluster::launch(arguments)?;
        #[cfg(feature = "http")]
        {
            cluster.open_page(arguments)?;
            let refused = "refused: a script controls this cluster; nothing happened";
            cluster.stage.set_prompt(Box::new(move |_| Err(refused.to_owned())));
        }
        cluster.wait_for_all()?;
        for position in 0..state.names().len() {
            cluster.nodes.kill(position);
        }
        Ok(Self { cluster, state, requests: Requests::default() })
    }

    fn play(&mut self, mut source: Source) -> io::Result<ExitCode> {
        let mut status = ExitCode::SUCCESS;
        while let Some(Line { at, text }) = source.next()? {
            let step = text.and_then(|text| self.state.read(&text));
            match step {
                Ok(Some(Step::Quit)) => break,
                Ok(Some(Step::Print(text))) => print(&text)?,
                Ok(Some(step)) => {
                    if let Err(why) = self.execute(step) {
                        complain(format_args!("{at}{why}"));
                        status = ExitCode::FAILURE;
                    }
                }
                Ok(None) => {}
                Err(why) => {
                    complain(format_args!("{at}{why}; nothing happened"));
                    status = ExitCode::from(INVALID_SCRIPT);
                }
            }
        }
        Ok(status)
    }

    fn execute(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Start(position, waits) => self.start(position, waits)?,
            Step::Ask(position, request, waits) => {
                let reach = self.reach(position, &request);
                self.requests.ask(position, request, reach, waits);
            }
            Step::Pause(duration) => thread::sleep(duration),
            Step::Cut => {
                let positions = 0..self.state.names().len();
                positions.into_iter().try_for_each(|position| self.send_faults(position))?;
                self.show_partitions();
            }
            Step::Note(text) => complain(text),
            Step::Print(_) | Step::Quit => {}
        }
        Ok(())
    }

    fn start(&mut self, position: usize, waits: bool) -> Result<(), String> {
        let name = &self.state.names()[position];
        let started = self.cluster.nodes.start(position);
        started.map_err(|why| format!("{name} did not start: {why}"))?;
        self.send_faults(position)?;
        let deadline = Instant::now() + START_LIMIT;
        while waits && self.cluster.observer.status(position).is_err() {
            if Instant::now() >= deadline {
                let name = &self.state.names()[position];
                return Err(format!("{name} does not answer"));
            }
        }
        Ok(())
    }

    /// Tells a running node which peers it is cut off from.
    fn send_faults(&mut self, position: usize) -> Result<(), String> {
        if !self.cluster.nodes.is_running(position) {
            return Ok(());
        }
        let others = (0..self.state.names().len()).filter(|other| *other != position);
        let cut = others.filter(|other| !self.state.are_connected(position, *other));
        let cut: Vec<NodeId> = cut.map(|other| self.cluster.nodes.members()[other].id).collect();
        let mut orders = vec![Order::Heal];
        if !cut.is_empty() {
            let targets = Targets::Nodes(cut);
            orders.push(Order::Set { fault: Fault::Cut, targets, way: None });
        }
        orders.extend(self.cluster.network.random_orders());
        let result = self.cluster.nodes.order(position, &orders);
        result.map_err(|why| format!("{} {why}", self.state.names()[position]))
    }

    /// Shows browsers which nodes are connected, directly or through others.
    fn show_partitions(&mut self) {
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for position in 0..self.state.names().len() {
            let is_connected = |group: &Vec<usize>| {
                group.iter().any(|other| self.state.are_connected(position, *other))
            };
            let (connected, mut others): (Vec<_>, Vec<_>) =
                groups.into_iter().partition(is_connected);
            others.push(connected.into_iter().flatten().chain([position]).collect());
            groups = others;
        }
        let members = self.cluster.nodes.members();
        let ids =
            |group: Vec<usize>| group.into_iter().map(|position| members[position].id).collect();
        let groups: Vec<Vec<NodeId>> = groups.into_iter().map(ids).collect();
        let all = self.cluster.ids();
        // A single group is not a partition.
        if self.cluster.network.partition(groups, &all).is_err() {
            self.cluster.network.end_partition();
        }
        self.cluster.show();
    }

    /// The nodes that may answer a request to this one. It serves reads itself, and forwards writes
    /// to the leader if it can reach it.
    fn reach(&self, position: usize, request: &Request) -> Reach {
        let name = &self.state.names()[position];
        if !self.state.is_started(position) {
            return Reach::Nothing(format!("{name} is not started"));
        }
        if !self.cluster.nodes.is_running(position) {
            return Reach::Nothing(format!("{name} has ended by itself"));
        }
        let is_change = matches!(request, Request::Set { .. });
        let others = (0..self.state.names().len()).filter(|other| {
            *other != position
                && is_change
                && self.state.is_started(*other)
                && self.state.are_connected(position, *other)
        });
        let members = self.cluster.nodes.members();
        let server = |position: usize| {
            let member = members[position];
            Server { address: member.address, id: Some(member.id) }
        };
        Reach::Servers([position].into_iter().chain(others).map(server).collect())
    }
}

/// The exit status for an invalid line, as for wrong usage.
const INVALID_SCRIPT: u8 = 2;
const DEFAULT_NODES: usize = 3;
const START_LIMIT: Duration = Duration::from_secs(5);
