//! Measures how long writes fail after a leader is killed.

use std::io;
use std::time::Duration;

use coracle::Ticks;
use coracle_server::internal::{duration, patient_client};
use serde::Serialize;
use tempfile::TempDir;

use super::statistics::median;
use super::subject::{Cluster, Workload};
use super::{BenchArguments, progress};
use crate::text::print::print;

/// Times from the kill to the next completed write, in milliseconds.
#[derive(Serialize)]
struct Failovers {
    nodes: u8,
    heartbeat: Option<String>,
    election: Option<String>,
    restarted: bool,
    kills: usize,
    shortest_ms: f64,
    median_ms: f64,
    p90_ms: f64,
    longest_ms: f64,
    each_ms: Vec<f64>,
}

/// Kills leaders and prints the failover times. Each kill gets a new cluster, since the killed node
/// stored nothing.
///
/// # Errors
/// If a cluster fails to start or to recover.
pub fn run(arguments: &BenchArguments, kills: u16) -> io::Result<()> {
    if arguments.nodes < 3 {
        return Err(io::Error::other(
            "--failover needs 3 nodes or more: the cluster must survive its leader",
        ));
    }
    let progress = progress(u64::from(kills));
    let mut times_ms = Vec::with_capacity(usize::from(kills));
    for _ in 0..kills {
        times_ms.push(kill_one(arguments)?.as_secs_f64() * 1000.0);
        progress.inc(1);
    }
    progress.finish_and_clear();
    let mut sorted = times_ms.clone();
    sorted.sort_by(f64::total_cmp);
    let at = |position: usize| sorted.get(position).copied().unwrap_or_default();
    let last = sorted.len().saturating_sub(1);
    let failovers = Failovers {
        nodes: arguments.nodes,
        heartbeat: arguments.timing.heartbeat.map(duration::format),
        election: arguments.timing.election.map(|range| range.to_string()),
        restarted: arguments.restart,
        kills: times_ms.len(),
        shortest_ms: at(0),
        median_ms: median(&sorted),
        p90_ms: at(last * 9 / 10),
        longest_ms: at(last),
        each_ms: times_ms,
    };
    if arguments.json {
        return print(&serde_json::to_string(&failovers)?);
    }
    let Failovers { kills, shortest_ms, median_ms, p90_ms, longest_ms, .. } = failovers;
    print(&format_args!(
        "{kills} leaders killed; until the next write was done, in ms:\n\
         shortest {shortest_ms:.1}, median {median_ms:.1}, p90 {p90_ms:.1}, longest {longest_ms:.1}"
    ))
}

/// Times one failover. No command is in flight at the kill, so the old leader cannot answer one.
fn kill_one(arguments: &BenchArguments) -> io::Result<Duration> {
    let directory = arguments.restart.then(tempfile::tempdir).transpose()?;
    let directory = directory.as_ref().map(TempDir::path);
    let mut cluster = Cluster::start_in(arguments, None, directory)?;
    let client = patient_client(&cluster.servers(), RETRY_MIN, RETRY_MAX)?;
    let mut workload = Workload::of_clients(vec![client], arguments)?;
    cluster.turn(&mut workload, WARM_UP)?;
    cluster.find_leader()?;
    if arguments.restart {
        cluster.restart_follower()?;
    }
    cluster.processes.kill(cluster.leader)?;
    workload.once()
}

const WARM_UP: Duration = Duration::from_millis(50);
/// Far below an election timeout, so that the client's retries do not dominate the result.
const RETRY_MIN: Ticks = Ticks(1000);
const RETRY_MAX: Ticks = Ticks(4000);
