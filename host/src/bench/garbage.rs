//! Measures the rate of a cluster whose leader is flooded with garbage.

use std::io;
use std::time::Duration;

use serde::Serialize;

use super::flood::{Flood, Garbage};
use super::report::quantile;
use super::sessions::Sessions;
use super::statistics::median;
use super::subject::{Cluster, Workload};
use super::{BenchArguments, TURNS, progress};
use crate::text::print::print;

/// The result for one kind of garbage.
#[derive(Serialize)]
struct Row {
    garbage: &'static str,
    /// Junk datagrams sent per second: the median of the turns.
    garbage_per_second: f64,
    inflight: u16,
    operations_per_second: f64,
    /// The median percentage of the unflooded rate, turn by turn.
    left_percent: f64,
    p50_us: f64,
    p99_us: f64,
    requests_repeated: u64,
    elections: u64,
}

/// The load that runs during one kind of garbage.
struct Flooded {
    name: &'static str,
    load: Workload<Sessions>,
    /// Junk datagrams sent per second in each turn.
    sent: Vec<f64>,
    elections: u64,
}

/// Alternates between no garbage and each kind, and prints a table.
///
/// # Errors
/// If the cluster does not start, a command fails, or garbage cannot be sent.
pub fn run(arguments: &BenchArguments, rate: u32) -> io::Result<()> {
    let progress = progress(u64::from(TURNS));
    let inflight = arguments.inflight.unwrap_or(1);
    let mut cluster = Cluster::start(arguments, arguments.loss)?;
    let load = |name| {
        let load = cluster.load(arguments, inflight)?;
        Ok(Flooded { name, load, sent: Vec::new(), elections: 0 })
    };
    let mut all = KINDS.map(load).into_iter().collect::<io::Result<Vec<Flooded>>>()?;
    let duration = Duration::from_secs(u64::from(arguments.seconds)) / TURNS;
    for _ in 0..TURNS {
        for flooded in &mut all {
            flooded.turn(&mut cluster, duration, rate, arguments.seed)?;
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    print_all(&rows(&all, inflight), arguments.json)
}

impl Flooded {
    fn turn(
        &mut self,
        cluster: &mut Cluster,
        duration: Duration,
        rate: u32,
        seed: u64,
    ) -> io::Result<()> {
        cluster.find_leader()?;
        let status = cluster.leader_status()?;
        let garbage = match self.name {
            RANDOM => Some(Garbage::Random),
            COPIED => Some(Garbage::Copied(self.load.front())),
            _ => None,
        };
        let servers = cluster.servers();
        let to = servers.get(cluster.leader).ok_or(io::ErrorKind::NotFound)?.address;
        let flood = garbage.map(|garbage| Flood::start(to, rate, garbage, seed)).transpose()?;
        cluster.turn(&mut self.load, duration)?;
        self.sent.push(flood.map_or(Ok(0.0), Flood::end)?);
        cluster.find_leader()?;
        let term = cluster.leader_status()?.term;
        self.elections += term.0.saturating_sub(status.term.0);
        Ok(())
    }
}

fn rows(all: &[Flooded], inflight: u16) -> Vec<Row> {
    let Some(baseline) = all.first().map(|it| &it.load.measured.rates) else { return Vec::new() };
    let row = |flooded: &Flooded| {
        let Flooded { name, load, sent, elections } = flooded;
        let pairs = load.measured.rates.iter().zip(baseline);
        let percentages: Vec<f64> = pairs.map(|(ours, theirs)| 100.0 * ours / theirs).collect();
        Row {
            garbage: name,
            garbage_per_second: median(sent),
            inflight,
            operations_per_second: load.measured.rate(),
            left_percent: median(&percentages),
            p50_us: quantile(&load.measured.latencies, 0.5),
            p99_us: quantile(&load.measured.latencies, 0.99),
            requests_repeated: load.flow.repeated(),
            elections: *elections,
        }
    };
    all.iter().map(row).collect()
}

fn print_all(rows: &[Row], is_json: bool) -> io::Result<()> {
    if is_json {
        return print(&serde_json::to_string(rows)?);
    }
    print(
        &"| garbage | garbage/s | in flight | commands/s | left | p50, us | p99, us | requests repeated | elections |",
    )?;
    print(&"|---|---:|---:|---:|---:|---:|---:|---:|---:|")?;
    for row in rows {
        let Row { garbage, garbage_per_second, inflight, operations_per_second, .. } = row;
        let Row { left_percent, p50_us, p99_us, requests_repeated, elections, .. } = row;
        print(&format_args!(
            "| {garbage} | {garbage_per_second:.0} | {inflight} | {operations_per_second:.0} | \
             {left_percent:.0} % | {p50_us:.0} | {p99_us:.0} | {requests_repeated} | {elections} |"
        ))?;
    }
    Ok(())
}

const RANDOM: &str = "random bytes";
const COPIED: &str = "copied fronts";
/// The first is the baseline.
const KINDS: [&str; 3] = ["none", RANDOM, COPIED];
