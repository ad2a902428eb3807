//! The two subjects of a measurement: a cluster and the floor.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle::internal::message::{Append, AppendOutcome, AppendReply, Message};
use coracle::internal::wire::{Header, Route, encode};
use coracle::{RoleName, Server, Status};
use coracle_server::internal::address::loopback;
use coracle_server::internal::limits::{DATAGRAM_BYTES, MAX_SESSIONS};
use coracle_server::internal::{Counted, FastChecksum, HostClient, client, duration};
use coracle_server::servers_on;
use hdrhistogram::Histogram;

use super::BenchArguments;
use super::durable::Folder;
use super::floor::{FloorFlow, Sizes};
use super::load::{Flow, Front, Load, histogram};
use super::processes::{Processes, free_ports};
use super::sessions::Sessions;
use super::statistics::{as_float, median, per_second};
use crate::faults::Probability;
use crate::settings::key;

/// A cluster of node processes.
pub struct Cluster {
    /// The processes, in the order of their ports.
    pub processes: Processes,
    ports: Vec<u16>,
    /// The leader's position.
    pub leader: usize,
    /// The nodes' data, removed after they stop.
    folder: Option<Folder>,
}

/// Processes that exchange a cluster's datagrams without running Raft.
pub struct Floor {
    processes: Processes,
    leader: SocketAddr,
}

/// A load and its results.
pub struct Workload<F> {
    load: Load,
    /// The workload.
    pub flow: F,
    /// The results of all turns.
    pub measured: Measured,
}

/// The results of several turns.
#[derive(Clone)]
pub struct Measured {
    /// Operations per second in each turn.
    pub rates: Vec<f64>,
    /// Operation latencies, in nanoseconds.
    pub latencies: Histogram<u64>,
    /// The number of operations.
    pub finished: u64,
    /// The CPU time of all processes except the client.
    pub processor: Duration,
    /// The leader's counters.
    pub leader: Counted,
    /// The counters of all processes.
    pub all: Counted,
}

impl Cluster {
    /// Starts the nodes, durable if a directory is given, and waits for a leader.
    ///
    /// # Errors
    /// If they do not start, or the directory is unusable; it is then unchanged.
    pub fn start(arguments: &BenchArguments, loss: Option<Probability>) -> io::Result<Self> {
        Self::start_in(arguments, loss, arguments.data_dir.as_deref())
    }

    /// Like `start`, with an explicit directory.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn start_in(
        arguments: &BenchArguments,
        loss: Option<Probability>,
        directory: Option<&Path>,
    ) -> io::Result<Self> {
        let folder = directory.map(Folder::take).transpose()?;
        let ports = free_ports(usize::from(arguments.nodes))?;
        let node = |(position, port): (usize, &u16)| {
            let mut line = vec!["node".to_owned(), "--counted".to_owned()];
            line.extend(["--my_port".to_owned(), port.to_string()]);
            line.extend(["--profile".to_owned(), arguments.timing.profile.to_string()]);
            if let Some(duration) = arguments.timing.heartbeat {
                line.extend(["--heartbeat".to_owned(), duration::format(duration)]);
            }
            if let Some(range) = arguments.timing.election {
                line.extend(["--election".to_owned(), range.to_string()]);
            }
            if let Some(loss) = loss {
                let seed = arguments.seed.wrapping_add(position as u64);
                line.extend(["--loss".to_owned(), loss.to_string()]);
                line.extend(["--fault-seed".to_owned(), seed.to_string()]);
            }
            if arguments.inflight.is_some_and(|inflight| inflight > DEFAULT_MAX_IN_FLIGHT) {
                line.extend(["--sessions".to_owned(), MAX_SESSIONS.to_string()]);
            }
            if let Some(folder) = &folder {
                let data_dir = folder.of(position).display().to_string();
                line.extend(["--data-dir".to_owned(), data_dir]);
            }
            line.push("--other_ports".to_owned());
            line.extend(ports.iter().filter(|other| *other != port).map(u16::to_string));
            line
        };
        let lines: Vec<Vec<String>> = ports.iter().enumerate().map(node).collect();
        let processes = Processes::start(&lines)?;
        let mut cluster = Self { processes, ports, leader: 0, folder };
        cluster.find_leader()?;
        Ok(cluster)
    }

    /// Opens `inflight` sessions, and warms up.
    ///
    /// # Errors
    /// If the cluster does not serve.
    pub fn load(
        &mut self,
        arguments: &BenchArguments,
        inflight: u16,
    ) -> io::Result<Workload<Sessions>> {
        let clients = (0..inflight).map(|_| client(&self.servers()));
        let clients: io::Result<Vec<_>> = clients.collect();
        let mut workload = Workload::of_clients(clients?, arguments)?;
        self.turn(&mut workload, WARM_UP)?;
        workload.measured = Measured::new()?;
        self.find_leader()?;
        Ok(workload)
    }

    /// Runs the load for `duration`.
    ///
    /// # Errors
    /// If a command fails.
    pub fn turn(
        &mut self,
        workload: &mut Workload<Sessions>,
        duration: Duration,
    ) -> io::Result<()> {
        workload.turn(&mut self.processes, duration)
    }

    /// The nodes' data directory, if they are durable.
    pub const fn folder(&self) -> Option<&Folder> {
        self.folder.as_ref()
    }

    /// Stops all nodes and removes their data.
    ///
    /// # Errors
    /// If some data cannot be removed.
    pub fn end(self) -> io::Result<()> {
        let Self { processes, folder, .. } = self;
        drop(processes);
        folder.map_or(Ok(()), Folder::clear)
    }

    /// The nodes' addresses, for clients.
    pub fn servers(&self) -> Vec<Server<SocketAddr>> {
        servers_on(&self.ports)
    }

    /// The datagram sizes that these sessions' commands produce.
    ///
    /// # Errors
    /// If the leader does not report its status.
    pub fn sizes(&mut self, sessions: &Sessions) -> io::Result<Sizes> {
        let status = self.leader_status()?;
        let entries = status.last.index.0.saturating_sub(status.base.index.0).max(1);
        let entry = u64::from(status.log_bytes).div_ceil(entries);
        let append = Message::Append(Append {
            term: status.term,
            prev: status.last,
            commit: status.commit,
            replicated_on_all: status.commit,
            run: &[],
        });
        let outcome = AppendOutcome::Matched(status.last.index);
        let answer = AppendReply { term: status.term, echo: status.last.index.0, outcome };
        let header = Header { number: 1, route: Route::Tagged(0) };
        let mut buffer = vec![0; usize::from(DATAGRAM_BYTES)];
        let mut length = |message: &Message<'_>| {
            let length = encode(&header, message, &FastChecksum, &mut buffer);
            length.ok_or_else(|| io::Error::other("an empty datagram does not fit"))
        };
        Ok(Sizes {
            request: sessions.request_bytes,
            reply: sessions.reply_bytes,
            append: length(&append)?,
            entry: usize::try_from(entry).unwrap_or(usize::MAX),
            answer: length(&Message::AppendReply(answer))?,
            longest: usize::from(DATAGRAM_BYTES),
        })
    }

    /// The leader's status, which a snapshot or a flood may delay.
    ///
    /// # Errors
    /// If it does not answer.
    pub fn leader_status(&self) -> io::Result<Status> {
        let mut session = key::session(&self.servers())?;
        session.limit(STATUS_LIMIT);
        session.status(self.leader).map_err(|why| io::Error::other(why.to_string()))
    }

    /// Kills and restarts a follower, so that it has since spoken only to the leader.
    ///
    /// # Errors
    /// If it does not come back.
    pub fn restart_follower(&mut self) -> io::Result<()> {
        let leader = self.leader_status()?;
        let position = usize::from(self.leader == 0);
        self.processes.restart(position)?;
        let deadline = Instant::now() + START_LIMIT;
        // On a busy machine the leader may change meanwhile.
        let follows = |status: Status| status.leader.is_some() && status.commit >= leader.commit;
        let mut session = key::session(&self.servers())?;
        while !session.status(position).is_ok_and(follows) {
            if Instant::now() >= deadline {
                return Err(io::Error::other("a restarted node did not rejoin"));
            }
            thread::sleep(POLL_INTERVAL);
        }
        self.find_leader()
    }

    /// Waits for a leader and records its position.
    ///
    /// # Errors
    /// On a timeout.
    pub fn find_leader(&mut self) -> io::Result<()> {
        let mut session = key::session(&self.servers())?;
        let deadline = Instant::now() + START_LIMIT;
        while Instant::now() < deadline {
            let mut leads = |position: &usize| {
                session.status(*position).is_ok_and(|status| status.role == RoleName::Leader)
            };
            if let Some(leader) = (0..self.ports.len()).find(|position| leads(position)) {
                self.leader = leader;
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(io::Error::other(format!("no leader was elected within {} s", START_LIMIT.as_secs())))
    }
}

impl Floor {
    /// Starts one process for each node of a cluster, durable if a directory is given.
    ///
    /// # Errors
    /// If they do not start.
    pub fn start(nodes: u8, sizes: Sizes, directory: Option<&Path>) -> io::Result<Self> {
        let ports = free_ports(usize::from(nodes))?;
        let followers: Vec<String> = ports.iter().skip(1).map(u16::to_string).collect();
        let process = |(position, port): (usize, &u16)| {
            let mut line = vec!["floor".to_owned(), "--port".to_owned(), port.to_string()];
            line.extend(directory.map(|path| format!("--data-dir={}", path.display())));
            line.extend(["--sizes".to_owned(), sizes.to_string(), "--followers".to_owned()]);
            line.extend(followers.iter().filter(|_| position == 0).cloned());
            line
        };
        let lines: Vec<Vec<String>> = ports.iter().enumerate().map(process).collect();
        Self::of(Processes::start(&lines)?, &ports)
    }

    /// Starts another system that replicates commands and speaks the floor's client protocol.
    ///
    /// # Errors
    /// If they do not start.
    pub fn other(program: &Path, arguments: &BenchArguments, sizes: Sizes) -> io::Result<Self> {
        let ports = free_ports(usize::from(arguments.nodes))?;
        let numbers = [usize::from(arguments.size), sizes.reply];
        let numbers = numbers.into_iter().chain(ports.iter().copied().map(usize::from));
        let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
        let line =
            |position: usize| [&["node".to_owned(), position.to_string()], &*numbers].concat();
        let lines: Vec<Vec<String>> = (0..ports.len()).map(line).collect();
        Self::of(Processes::start_program(program, &lines)?, &ports)
    }

    fn of(mut processes: Processes, ports: &[u16]) -> io::Result<Self> {
        // A process that answers has bound its socket.
        processes.all_counters()?;
        let leader = ports.first().copied().map(loopback);
        Ok(Self { processes, leader: leader.ok_or(io::ErrorKind::NotFound)? })
    }

    /// A load of `inflight` requests, warmed up.
    ///
    /// # Errors
    /// If it stalls.
    pub fn load(&mut self, inflight: u16, sizes: Sizes) -> io::Result<Workload<FloorFlow>> {
        let flow = FloorFlow::new(self.leader, usize::from(inflight), sizes.request);
        let mut workload = Workload::new(flow, Load::plain()?)?;
        self.turn(&mut workload, WARM_UP)?;
        workload.measured = Measured::new()?;
        Ok(workload)
    }

    /// Runs the load for `duration`.
    ///
    /// # Errors
    /// If it stalls.
    pub fn turn(
        &mut self,
        workload: &mut Workload<FloorFlow>,
        duration: Duration,
    ) -> io::Result<()> {
        workload.turn(&mut self.processes, duration)
    }
}

impl Workload<Sessions> {
    /// Creates sessions for these clients, without sending anything.
    ///
    /// # Errors
    /// If no command has that size.
    #[allow(clippy::vec_box, reason = "a client is too large to move")]
    pub fn of_clients(
        clients: Vec<Box<HostClient>>,
        arguments: &BenchArguments,
    ) -> io::Result<Self> {
        Self::new(Sessions::new(clients, usize::from(arguments.size))?, Load::new()?)
    }
}

impl<F: Flow> Workload<F> {
    /// Runs one operation per slot, and returns the time until all have completed.
    ///
    /// # Errors
    /// If one fails.
    pub fn once(&mut self) -> io::Result<Duration> {
        Ok(self.load.run(&mut self.flow, Duration::ZERO)?.duration)
    }

    /// The header of the last request sent.
    pub const fn front(&self) -> Front {
        self.load.front()
    }

    fn new(flow: F, load: Load) -> io::Result<Self> {
        Ok(Self { load, flow, measured: Measured::new()? })
    }

    fn turn(&mut self, processes: &mut Processes, duration: Duration) -> io::Result<()> {
        let (counters_before, processor) = (processes.all_counters()?, processes.cpu_time()?);
        let slice = self.load.run(&mut self.flow, duration)?;
        let measured = &mut self.measured;
        measured.processor += processes.cpu_time()?.saturating_sub(processor);
        let after = processes.all_counters()?;
        let since = after.iter().zip(&counters_before).map(|(after, before)| after.since(before));
        let sum = since.clone().fold(Counted::default(), |sum, since| sum.plus(&since));
        measured.all = measured.all.plus(&sum);
        // Leaders may change, so take the process that sent most in this turn.
        let leader = since.max_by_key(|since| since.sent).unwrap_or_default();
        measured.leader = measured.leader.plus(&leader);
        measured.finished += slice.finished;
        measured.rates.push(per_second(slice.finished, slice.duration));
        measured.latencies.add(&slice.latencies).map_err(io::Error::other)
    }
}

impl Measured {
    fn new() -> io::Result<Self> {
        Ok(Self {
            rates: Vec::new(),
            latencies: histogram()?,
            finished: 0,
            processor: Duration::ZERO,
            leader: Counted::default(),
            all: Counted::default(),
        })
    }

    /// The median of the turns' rates.
    pub fn rate(&self) -> f64 {
        median(&self.rates)
    }

    /// The leader's datagrams and the CPU microseconds, per operation.
    pub fn per_command(&self) -> [f64; 2] {
        let finished = as_float(self.finished.max(1));
        [as_float(self.leader.sent) / finished, self.processor.as_secs_f64() * 1e6 / finished]
    }
}

/// Slightly below a node's default session limit.
const DEFAULT_MAX_IN_FLIGHT: u16 = 1024 - 48;
const WARM_UP: Duration = Duration::from_millis(200);
const START_LIMIT: Duration = Duration::from_secs(20);
const STATUS_LIMIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
