//! Measures commands while a new node gets a snapshot, and before.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use coracle::{Change, Index, NodeId};
use coracle_machines::MAX_VALUE_BYTES;
use coracle_machines::store::Command;
use coracle_server::internal::address::loopback;
use coracle_server::internal::client;
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::servers_on;
use hdrhistogram::Histogram;
use serde::Serialize;

use super::load::{Flow, Load, Slice, Wire, histogram};
use super::processes::{Processes, free_ports};
use super::report::quantile;
use super::sessions::Sessions;
use super::statistics::{median, per_second};
use super::subject::Cluster;
use super::{BenchArguments, progress};
use crate::settings::key;
use crate::text::print::print;

/// Command performance with and without a snapshot transfer.
#[derive(Serialize)]
struct SnapshotFigures {
    nodes: u8,
    size_bytes: u16,
    inflight: u16,
    /// The total size of the values.
    state_bytes: usize,
    transfers: usize,
    /// From a node's start until it has the snapshot.
    median_transfer_ms: f64,
    /// The chunks sent, and the heartbeat rounds during that time.
    chunks: u32,
    heartbeats: u32,
    idle: Figures,
    sending: Figures,
    p50_ratio: f64,
    p99_ratio: f64,
}

/// Rate and latencies.
#[derive(Serialize)]
struct Figures {
    operations: u64,
    operations_per_second: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    longest_us: f64,
}

/// A cluster with a large state, and a load of small commands.
struct Bench<'a> {
    arguments: &'a BenchArguments,
    cluster: Cluster,
    load: Load,
    sessions: Sessions,
    idle: Totals,
    sending: Totals,
    transfer_times_ms: Vec<f64>,
    chunks: u32,
    heartbeats: u32,
}

/// Accumulated results.
struct Totals {
    latencies: Histogram<u64>,
    finished: u64,
    duration: Duration,
}

/// Alternates idle periods with new nodes joining, and prints the latencies of both.
///
/// # Errors
/// If a node does not start or catch up, the leader changes, or a command fails.
pub fn run(arguments: &BenchArguments, transfers: u16) -> io::Result<()> {
    let progress = progress(u64::from(transfers));
    let mut bench = Bench::new(arguments)?;
    let idle = Duration::from_secs(u64::from(arguments.seconds)) / u32::from(transfers.max(1));
    for _ in 0..transfers {
        bench.idle_for(idle)?;
        bench.transfer()?;
        progress.inc(1);
    }
    progress.finish_and_clear();
    bench.report().print(arguments.json)
}

impl<'a> Bench<'a> {
    fn new(arguments: &'a BenchArguments) -> io::Result<Self> {
        let mut cluster = Cluster::start(arguments, None)?;
        let mut load = Load::new()?;
        let sessions = |count: u16| {
            let clients = (0..count).map(|_| client(&cluster.servers()));
            Sessions::new(clients.collect::<io::Result<_>>()?, usize::from(arguments.size))
        };
        let mut filling = Filling { sessions: sessions(FILLERS)?, next: 0 };
        // A leader keeps old entries for a lagging follower, and would send those instead of a
        // snapshot.
        while filling.next < KEYS || cluster.leader_status()?.base.index == Index::ZERO {
            load.run(&mut filling, SLICE)?;
        }
        let mut sessions = sessions(arguments.inflight.unwrap_or(1))?;
        load.run(&mut sessions, WARM_UP)?;
        cluster.find_leader()?;
        let (idle, sending) = (Totals::new()?, Totals::new()?);
        let transfer_times_ms = Vec::new();
        Ok(Self {
            arguments,
            cluster,
            load,
            sessions,
            idle,
            sending,
            transfer_times_ms,
            chunks: 0,
            heartbeats: 0,
        })
    }

    fn idle_for(&mut self, duration: Duration) -> io::Result<()> {
        let start = Instant::now();
        while start.elapsed() < duration {
            let slice = self.load.run(&mut self.sessions, SLICE)?;
            self.idle.add(&slice)?;
        }
        Ok(())
    }

    /// Starts a node, applies load until it has the snapshot, and removes it. Only slices in which
    /// chunks were sent count.
    fn transfer(&mut self) -> io::Result<()> {
        let ports = free_ports(1)?;
        let port = *ports.first().ok_or(io::ErrorKind::NotFound)?;
        let initial = self.cluster.leader_status()?;
        let start = Instant::now();
        let learner_process = Processes::start(&[self.learner_arguments(port)])?;
        let mut learner_session = key::session(&servers_on(&ports))?;
        // It does not answer while restoring the state.
        learner_session.limit(SILENCE_LIMIT);
        let (mut before, mut last_chunk) = (initial, start);
        loop {
            let slice = self.load.run(&mut self.sessions, SLICE)?;
            let status = self.cluster.leader_status()?;
            if status.term != initial.term {
                return Err(io::Error::other(
                    "another leader was elected during a transfer, so there are no figures: try a \
                     longer --election",
                ));
            }
            let sent = status.counters.chunks_sent.saturating_sub(before.counters.chunks_sent);
            if sent > 0 {
                last_chunk = Instant::now();
                self.sending.add(&slice)?;
                self.chunks = self.chunks.saturating_add(sent);
                let heartbeats =
                    status.counters.heartbeats.saturating_sub(before.counters.heartbeats);
                self.heartbeats = self.heartbeats.saturating_add(heartbeats);
            }
            before = status;
            // The learner may not be listening before the first chunk is sent.
            if status.counters.chunks_sent > initial.counters.chunks_sent {
                let learner =
                    learner_session.status(0).map_err(|why| io::Error::other(why.to_string()))?;
                if learner.counters.snapshots_installed > 0 {
                    break;
                }
            }
            // Allow a slow transfer, but not one that stalls or keeps restarting.
            let total = status.counters.chunks_sent.saturating_sub(initial.counters.chunks_sent);
            if last_chunk.elapsed() > SILENCE_LIMIT || total > MAX_CHUNKS {
                return Err(io::Error::other(format!(
                    "the new node did not get the snapshot: {total} chunks were sent in {} s",
                    start.elapsed().as_secs()
                )));
            }
        }
        self.transfer_times_ms.push(start.elapsed().as_secs_f64() * 1000.0);
        let mut operator = key::session(&self.cluster.servers())?;
        operator.limit(SILENCE_LIMIT);
        let removed = operator.change_members(Change::Remove(NodeId(u32::from(port))));
        removed.map_err(|why| io::Error::other(why.to_string()))?;
        drop(learner_process);
        Ok(())
    }

    fn learner_arguments(&self, port: u16) -> Vec<String> {
        let servers = self.cluster.servers();
        let servers: Vec<String> = servers.iter().map(|it| it.address.to_string()).collect();
        let mut line = ["node", "--counted", "--learner", "--memory"].map(str::to_owned).to_vec();
        line.extend(["--id".to_owned(), port.to_string()]);
        line.extend(["--listen".to_owned(), loopback(port).to_string()]);
        line.extend(["--join".to_owned(), servers.join(",")]);
        line
    }

    fn report(&self) -> SnapshotFigures {
        let (idle, sending) = (self.idle.figures(), self.sending.figures());
        SnapshotFigures {
            nodes: self.arguments.nodes,
            size_bytes: self.arguments.size,
            inflight: self.arguments.inflight.unwrap_or(1),
            state_bytes: KEYS * MAX_VALUE_BYTES,
            transfers: self.transfer_times_ms.len(),
            median_transfer_ms: median(&self.transfer_times_ms),
            chunks: self.chunks,
            heartbeats: self.heartbeats,
            p50_ratio: sending.p50_us / idle.p50_us,
            p99_ratio: sending.p99_us / idle.p99_us,
            idle,
            sending,
        }
    }
}

impl Totals {
    fn new() -> io::Result<Self> {
        Ok(Self { latencies: histogram()?, finished: 0, duration: Duration::ZERO })
    }

    fn add(&mut self, slice: &Slice) -> io::Result<()> {
        self.finished += slice.finished;
        self.duration += slice.duration;
        self.latencies.add(&slice.latencies).map_err(io::Error::other)
    }

    fn figures(&self) -> Figures {
        let at = |part| quantile(&self.latencies, part);
        Figures {
            operations: self.finished,
            operations_per_second: per_second(self.finished, self.duration),
            p50_us: at(0.5),
            p99_us: at(0.99),
            p999_us: at(0.999),
            longest_us: at(1.0),
        }
    }
}

impl SnapshotFigures {
    fn print(&self, is_json: bool) -> io::Result<()> {
        if is_json {
            return print(&serde_json::to_string(self)?);
        }
        let Self { nodes, size_bytes, inflight, state_bytes, transfers, .. } = self;
        let Self { median_transfer_ms, chunks, heartbeats, idle, sending, .. } = self;
        print(&format_args!(
            "{nodes} nodes, {size_bytes}-byte commands, {inflight} in flight; {transfers} new nodes got \
             {state_bytes} bytes each,\nin {median_transfer_ms:.0} ms from the start of their \
             process (median); {chunks} chunks in {heartbeats} heartbeats"
        ))?;
        print(&format_args!("{:24}{:>14}{:>14}{:>8}", "", "idle", "transferring", "ratio"))?;
        let row = |name: &str, take: fn(&Figures) -> f64| {
            let (idle, sending) = (take(idle), take(sending));
            let ratio = sending / idle;
            print(&format_args!("{name:24}{idle:>14.0}{sending:>14.0}{ratio:>8.2}"))
        };
        row("operations per second", |it| it.operations_per_second)?;
        row("latency p50, us", |it| it.p50_us)?;
        row("latency p99, us", |it| it.p99_us)?;
        row("latency p99.9, us", |it| it.p999_us)?;
        row("longest, us", |it| it.longest_us)
    }
}

/// Sessions that fill the store with maximum-size values.
struct Filling {
    sessions: Sessions,
    /// The number of writes started.
    next: usize,
}

impl Flow for Filling {
    fn slots(&self) -> usize {
        self.sessions.slots()
    }

    fn start(&mut self, slot: usize, wire: &Wire) -> io::Result<()> {
        let key = u64::try_from(self.next % KEYS).unwrap_or_default().to_le_bytes();
        self.next += 1;
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        let command = Command::Set { key: &key, value: &[b'v'; MAX_VALUE_BYTES] };
        let bytes = postcard::to_slice(&command, &mut buffer).map_err(io::Error::other)?;
        self.sessions.set_command(slot, bytes);
        self.sessions.start(slot, wire)
    }

    fn receive(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        wire: &Wire,
    ) -> io::Result<Option<usize>> {
        self.sessions.receive(from, datagram, wire)
    }

    fn tick(&mut self, wire: &Wire) -> io::Result<()> {
        self.sessions.tick(wire)
    }
}

/// 10 MB of values. That is over half the log, so it is compacted and new nodes need a snapshot.
const KEYS: usize = 10_000_000_usize.div_ceil(MAX_VALUE_BYTES);
const FILLERS: u16 = 64;
const SLICE: Duration = Duration::from_millis(50);
const WARM_UP: Duration = Duration::from_millis(200);
/// The longest wait for an answer, or for the next chunk.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// About ten times as many as the state needs.
const MAX_CHUNKS: u32 = 100_000;
