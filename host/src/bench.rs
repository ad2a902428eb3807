//! `coracle bench`: benchmarks a local cluster against a floor that exchanges the same datagrams
//! without Raft.

mod durable;
mod failover;
mod flood;
pub mod floor;
mod garbage;
mod interrupt;
mod load;
mod loss;
mod processes;
mod report;
mod sessions;
mod snapshot;
mod statistics;
mod subject;
mod watchers;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use coracle_server::internal::limits::{MAX_NODES, MAX_SESSIONS};
use indicatif::{ProgressBar, ProgressStyle};

use crate::faults::Probability;
use crate::text::timing::TimingArguments;
use durable::SyncFloor;
use report::{Comparison, Durable, DurableFloor};
use subject::{Cluster, Floor, Workload};

/// `coracle bench`.
#[derive(Args)]
pub struct BenchArguments {
    /// Number of nodes
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 3,
        value_parser = clap::value_parser!(u8).range(1..=MAX_NODES as i64)
    )]
    nodes: u8,
    /// Command size in bytes
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = 16,
        value_parser = clap::value_parser!(u16).range(8..=768)
    )]
    size: u16,
    /// Concurrent commands, each in its own session [default: 1; with --data-dir 1, 16 and 64 in
    /// turn]
    #[arg(
        long,
        value_name = "COUNT",
        value_parser = clap::value_parser!(u16).range(1..=MAX_IN_FLIGHT)
    )]
    inflight: Option<u16>,
    /// Seconds to measure the cluster, and again the floor
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=3600)
    )]
    seconds: u32,
    /// Share of datagrams between nodes to drop, such as 10%; the floor drops none
    #[arg(long, value_name = "P")]
    loss: Option<Probability>,
    /// Seed for choosing the dropped datagrams
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    seed: u64,
    /// Run durable nodes in this empty or missing directory, and compare with an append-and-sync
    /// loop; the files are removed afterwards
    #[arg(long, value_name = "DIR", conflicts_with_all = ["failover", "loss_curve"])]
    data_dir: Option<PathBuf>,
    /// With --data-dir, also compare with a floor whose processes sync every batch
    #[arg(long, requires = "data_dir", conflicts_with_all = ["beside", "failover", "loss_curve", "garbage", "snapshot", "watchers"])]
    durable_floor: bool,
    /// Measure failover: kill the leaders of this many clusters, and time the next write
    #[arg(long, value_name = "KILLS", conflicts_with_all = ["loss", "loss_curve"])]
    failover: Option<u16>,
    /// With --failover, first restart a follower from a temporary directory, so that the election
    /// needs a new handshake
    #[arg(long, requires = "failover")]
    restart: bool,
    /// Measure a flood: send the leader this many junk datagrams per second
    #[arg(
        long,
        value_name = "RATE",
        conflicts_with_all = ["loss_curve", "failover", "data_dir", "snapshot"],
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    garbage: Option<u32>,
    /// Measure throughput at 0, 1, 5, 10, 20 and 30 % loss, with 1, 16 and 64 commands in flight
    #[arg(long, conflicts_with_all = ["loss", "inflight"])]
    loss_curve: bool,
    /// Measure commands while this many new nodes, in turn, receive a 10 MB snapshot
    #[arg(
        long,
        value_name = "TRANSFERS",
        conflicts_with_all = ["loss", "loss_curve", "failover", "data_dir"],
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    snapshot: Option<u16>,
    /// Measure commands while this many clients watch keys that never change
    #[arg(
        long,
        value_name = "COUNT",
        conflicts_with_all = ["loss_curve", "failover", "data_dir", "snapshot", "garbage"],
        value_parser = clap::value_parser!(u16).range(1..=4096)
    )]
    watchers: Option<u16>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    /// Also measure another system, which must speak the floor's client protocol. It is started as
    /// `PROGRAM node PLACE COMMAND_BYTES ANSWER_BYTES PORTS..` for each place from 0
    #[arg(long, hide = true, value_name = "PROGRAM", requires = "json")]
    beside: Option<PathBuf>,
    /// Timeouts of the nodes.
    #[command(flatten)]
    timing: TimingArguments,
}

/// `coracle floor`.
#[derive(Args, Clone, Debug)]
pub struct FloorArguments {
    /// The UDP port of this process
    #[arg(long)]
    port: u16,
    /// The followers' ports, if this is the leader
    #[arg(long, num_args = 0..)]
    followers: Vec<u16>,
    /// Datagram sizes
    #[arg(long)]
    sizes: floor::Sizes,
    /// Sync every batch to a file in this directory
    #[arg(long)]
    data_dir: Option<PathBuf>,
}

impl BenchArguments {
    /// Validates the combination of arguments.
    ///
    /// # Errors
    /// If the timeouts are inconsistent.
    pub fn check(&self) -> Result<(), String> {
        self.timing.timing().map(|_| ())
    }
}

/// Runs the benchmark and prints the results.
///
/// # Errors
/// If a process cannot be started or fails unexpectedly.
pub fn run(arguments: &BenchArguments) -> io::Result<()> {
    if let Some(kills) = arguments.failover {
        return failover::run(arguments, kills);
    }
    if let Some(transfers) = arguments.snapshot {
        return snapshot::run(arguments, transfers);
    }
    if arguments.loss_curve {
        return loss::run(arguments);
    }
    if let Some(rate) = arguments.garbage {
        return garbage::run(arguments, rate);
    }
    if let Some(count) = arguments.watchers {
        return watchers::run(arguments, count);
    }
    if arguments.data_dir.is_some() {
        interrupt::install()?;
    }
    let counts = match (arguments.inflight, &arguments.data_dir) {
        (Some(inflight), _) => vec![inflight],
        (None, None) => vec![1],
        (None, Some(_)) => vec![1, 16, 64],
    };
    let mut cluster = Cluster::start(arguments, arguments.loss)?;
    let mut reports = Vec::with_capacity(counts.len());
    let progress = progress(u64::from(TURNS) * counts.len() as u64);
    for inflight in counts {
        let report = measure(arguments, &mut cluster, inflight, &progress)?;
        if !arguments.json {
            progress.suspend(|| report.print())?;
        }
        reports.push(report);
    }
    progress.finish_and_clear();
    cluster.end()?;
    if arguments.json { report::print_json(&reports) } else { report::print_tables(&reports) }
}

/// Alternates between the cluster, the floor and, for durable nodes, the sync loop.
fn measure(
    arguments: &BenchArguments,
    cluster: &mut Cluster,
    inflight: u16,
    progress: &ProgressBar,
) -> io::Result<Comparison> {
    let mut cluster_load = cluster.load(arguments, inflight)?;
    let sizes = cluster.sizes(&cluster_load.flow)?;
    let mut floor = Floor::start(arguments.nodes, sizes, None)?;
    let mut floor_load = floor.load(inflight, sizes)?;
    let other = if arguments.durable_floor {
        Some(Floor::start(arguments.nodes, sizes, arguments.data_dir.as_deref()))
    } else {
        arguments.beside.as_deref().map(|program| Floor::other(program, arguments, sizes))
    };
    let mut other = other.transpose()?;
    let beside = other.as_mut().map(|other| other.load(inflight, sizes));
    let mut beside = beside.transpose()?;
    let bytes = sizes.entry * usize::from(inflight) + RECORD_BYTES;
    let sync_floor = cluster.folder().map(|folder| SyncFloor::new(folder.path(), bytes));
    let mut sync_floor = sync_floor.transpose()?;
    let repeated = cluster_load.flow.repeated();
    let duration = Duration::from_secs(u64::from(arguments.seconds)) / TURNS;
    for _ in 0..TURNS {
        cluster.turn(&mut cluster_load, duration)?;
        floor.turn(&mut floor_load, duration)?;
        if let (Some(other), Some(beside)) = (&mut other, &mut beside) {
            other.turn(beside, duration)?;
        }
        if let Some(sync_floor) = &mut sync_floor {
            sync_floor.turn(duration)?;
        }
        progress.inc(1);
    }
    let repeated = cluster_load.flow.repeated() - repeated;
    let (cluster_load, floor_load) = (&cluster_load.measured, &floor_load.measured);
    let durable = |subject| {
        sync_floor.as_ref().map(|sync_floor| Durable::new(subject, floor_load, sync_floor))
    };
    let report = Comparison::new(arguments, inflight, cluster_load, floor_load, repeated)
        .with_durable(durable(cluster_load));
    Ok(match &beside {
        Some(Workload { measured, .. }) if arguments.durable_floor => report.with_durable_floor(
            durable(measured).map(|it| DurableFloor::new(cluster_load, floor_load, measured, &it)),
        ),
        Some(beside) => report.beside(cluster_load, &beside.measured),
        None => report,
    })
}

/// A progress bar on standard error, shown only on a terminal.
fn progress(steps: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("measuring [{bar:40}] {pos}/{len}, {eta} left");
    ProgressBar::new(steps).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Slightly below the session limit, because an evicted session fails its command.
const MAX_IN_FLIGHT: i64 = MAX_SESSIONS as i64 - 48;
/// Number of turns for each of the cluster and the floor.
const TURNS: u32 = 10;
/// Approximate overhead of a log record.
const RECORD_BYTES: usize = 64;
