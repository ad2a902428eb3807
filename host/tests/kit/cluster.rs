//! A cluster of `coracle node` processes: its options, and starting and killing its nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::{Index, IndexMut};
use std::path::PathBuf;
use std::thread;

use super::{Folder, Process, Signal, free_port, loopback};

/// Nodes on the loopback interface. `cluster[index]` is the latest process of node `index + 1`.
#[derive(Default)]
pub struct Cluster {
    // Declared first, so that the processes end before their directories are removed.
    processes: BTreeMap<usize, Process>,
    pub ports: Vec<u16>,
    /// The HTTP address of each node, if they serve HTTP.
    pub web: Vec<SocketAddr>,
    /// The address at which the others reach each node, if there is a relay between them.
    pub advertised: Vec<SocketAddr>,
    pub folder: Folder,
    founders: usize,
    witness: Option<usize>,
    extra: Vec<String>,
    is_durable: bool,
    is_legacy: bool,
    is_service: bool,
}

impl Cluster {
    /// Forms a [legacy](Self::legacy) cluster of three nodes that store nothing.
    pub fn trio(extra: &[&str]) -> Self {
        Self::of(3).legacy().with(extra).form()
    }

    /// Like `trio`, but leadership moves only by a transfer, however slow the machine is.
    pub fn steady(extra: &[&str]) -> Self {
        Self::trio(&[STEADY, extra].concat())
    }

    /// Describes a cluster of nodes that list each other as peers. None is started yet.
    pub fn of(founders: usize) -> Self {
        let mut cluster = Self::default().spare(founders);
        cluster.founders = founders;
        cluster.ports.sort_unstable();
        cluster
    }

    /// Reserves addresses for nodes that are added later.
    pub fn spare(mut self, count: usize) -> Self {
        self.ports.extend((0..count).map(|_| free_port()));
        self
    }

    /// Gives each node a data directory.
    pub fn durable(mut self) -> Self {
        self.is_durable = true;
        self
    }

    /// Uses `-m` and `-o`, so that each node's id is its port.
    pub fn legacy(mut self) -> Self {
        self.is_legacy = true;
        self
    }

    pub fn no_console(mut self) -> Self {
        self.is_service = true;
        self
    }

    /// Makes the last founder a witness.
    pub fn witness(mut self) -> Self {
        self.witness = Some(self.founders - 1);
        self
    }

    pub fn http(mut self) -> Self {
        self.web = self.ports.iter().map(|_| loopback(free_port())).collect();
        self
    }

    /// Sets the extra arguments of all nodes but the witness, from their next start on.
    pub fn with(mut self, extra: &[&str]) -> Self {
        self.extra = extra.iter().map(ToString::to_string).collect();
        self
    }

    /// Starts the founders, and waits until they agree on a leader.
    #[track_caller]
    pub fn form(mut self) -> Self {
        self.start_all();
        self.leader();
        self
    }

    /// Starts every founder that is not running.
    pub fn start_all(&mut self) {
        let running = self.running();
        (0..self.founders).filter(|it| !running.contains(it)).for_each(|it| self.start(it));
    }

    pub fn start(&mut self, index: usize) {
        self.start_with(index, &[]);
    }

    /// Like `start`, with more arguments for this start only.
    pub fn start_with(&mut self, index: usize, more: &[&str]) {
        self.adopt(index, self.spawn(index, more));
    }

    /// Starts three nodes, each with its key file.
    pub fn start_with_keys(&mut self, files: [Option<&str>; 3]) {
        for (index, file) in files.into_iter().enumerate() {
            self.start_with(index, &file.map_or(Vec::new(), |file| vec!["--key-file", file]));
        }
    }

    /// Like `start`, but runs another version of the program.
    pub fn start_as(&mut self, index: usize, program: &str) {
        self.adopt(index, Process::start_program(program, &self.arguments(index)));
    }

    /// Starts a node whose process the caller owns.
    pub fn spawn(&self, index: usize, more: &[&str]) -> Process {
        let mut arguments = self.arguments(index);
        arguments.extend(more.iter().map(ToString::to_string));
        Process::start(&arguments)
    }

    /// Takes over a process that the caller has started for this node.
    pub fn adopt(&mut self, index: usize, process: Process) {
        let previous = self.processes.insert(index, process);
        assert!(previous.is_none_or(|mut it| !it.is_running()), "index {index} was running");
    }

    /// Returns a node's command line.
    pub fn arguments(&self, index: usize) -> Vec<String> {
        let mut words = self.arguments_without_peers(index);
        let peers = (0..self.founders).filter(|peer| index < self.founders && *peer != index);
        if self.is_legacy {
            words.push("-o".to_owned());
            words.extend(peers.map(|peer| self.ports[peer].to_string()));
        } else {
            for peer in peers {
                let address = self.advertised.get(peer).copied().unwrap_or(self.address(peer));
                words.extend(["--peer".to_owned(), format!("{}={address}", self.id(peer))]);
            }
        }
        words
    }

    pub fn arguments_without_peers(&self, index: usize) -> Vec<String> {
        let options = [
            (if self.is_legacy { "-m" } else { "--id" }, Some(self.id(index).to_string())),
            ("--listen", (!self.is_legacy).then(|| self.server(index))),
            ("--advertise", self.advertised.get(index).map(ToString::to_string)),
            ("--http", self.web.get(index).map(ToString::to_string)),
            ("--data-dir", self.is_durable.then(|| self.data(index).display().to_string())),
        ];
        let mut words = vec!["node".to_owned()];
        for (name, value) in options {
            words.extend(value.into_iter().flat_map(|value| [name.to_owned(), value]));
        }
        words.extend(self.is_service.then(|| "--no-console".to_owned()));
        if self.witness == Some(index) {
            words.push("--witness".to_owned());
        } else {
            words.extend_from_slice(&self.extra);
        }
        words
    }

    /// Kills all nodes at once, as a power cut would.
    pub fn kill_all(&mut self) {
        self.signal(&self.running(), Signal::KILL);
        self.processes.values_mut().for_each(Process::kill);
    }

    pub fn signal(&self, indexes: &[usize], signal: Signal) {
        indexes.iter().for_each(|index| self[*index].signal(signal));
    }

    /// Returns the latest process of every node that was ever started.
    pub fn processes(&self) -> impl Iterator<Item = &Process> {
        self.processes.values()
    }

    /// Returns the indexes of the nodes that the test has started, and has not seen exit.
    pub fn running(&self) -> Vec<usize> {
        self.processes.keys().copied().filter(|index| !self[*index].is_reaped).collect()
    }

    pub fn id(&self, index: usize) -> usize {
        if self.is_legacy { self.ports[index].into() } else { index + 1 }
    }

    pub fn address(&self, index: usize) -> SocketAddr {
        loopback(self.ports[index])
    }

    /// Returns a node's address, as `--server` takes it.
    pub fn server(&self, index: usize) -> String {
        self.address(index).to_string()
    }

    /// Returns all addresses, as `--servers` takes them.
    pub fn servers(&self) -> String {
        (0..self.ports.len()).map(|index| self.server(index)).collect::<Vec<_>>().join(",")
    }

    /// Returns the path of a node's data directory.
    pub fn data(&self, index: usize) -> PathBuf {
        self.folder.join(&(index + 1).to_string()).into()
    }
}

impl Index<usize> for Cluster {
    type Output = Process;

    fn index(&self, index: usize) -> &Process {
        &self.processes[&index]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, index: usize) -> &mut Process {
        self.processes.get_mut(&index).expect("the node was started")
    }
}

/// Prints the nodes' logs if the test has failed.
impl Drop for Cluster {
    fn drop(&mut self) {
        for (index, node) in self.processes.iter().filter(|_| thread::panicking()) {
            println!("-- node {} at {}:\n{}", self.id(*index), self.server(*index), node.errors());
        }
    }
}

/// Reserves the ports that `coracle cluster` counts up through, and returns its `--base-port`.
pub fn base_port() -> String {
    super::free_range(12).to_string()
}

/// Election timeouts beyond any deadline. A new cluster elects its first leader without one.
pub const STEADY: &[&str] = &["--election", "60s..90s"];
/// Election timeouts that a dead or blocked leader exceeds, but not one on a busy machine.
pub const CALM: &[&str] = &["--election", "1500ms..2s"];
