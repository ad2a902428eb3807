//! Results of a measurement, as text and as JSON.

use std::io;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::BenchArguments;
use super::durable::SyncFloor;
use super::statistics::{as_float, median};
use super::subject::Measured;
use crate::text::print::print;

/// A comparison of a cluster with the floor.
#[derive(Serialize)]
pub struct Comparison {
    nodes: u8,
    size_bytes: u16,
    inflight: u16,
    seconds: u32,
    loss: Option<String>,
    cluster: Figures,
    floor: Figures,
    /// The median ratio of the cluster's rate to the floor's, over adjacent turns.
    rate_ratio: f64,
    /// The ratio of the cluster's median latency to the floor's.
    latency_ratio: f64,
    /// The number of retried requests.
    repeated: u64,
    /// Storage costs, for a durable cluster.
    durable: Option<Durable>,
    #[serde(skip_serializing_if = "Option::is_none")]
    durable_floor: Option<DurableFloor>,
    /// Another system, if one was measured.
    #[serde(flatten)]
    beside: Option<Beside>,
}

#[derive(Serialize)]
struct Beside {
    beside: Figures,
    /// As `rate_ratio`, with the other system in place of the floor.
    beside_ratio: f64,
}

/// A comparison of a durable cluster with the append-and-sync loop.
#[derive(Serialize)]
pub struct Durable {
    leader_syncs_per_command: f64,
    /// Summed over all nodes.
    syncs_per_command: f64,
    /// The loop's latency for an append and sync.
    sync_p50_us: f64,
    sync_p90_us: f64,
    syncs_per_second: f64,
    /// Commands per sync of the loop: the median over adjacent turns.
    rate_ratio: f64,
    /// The ratio of the cluster's median latency to the loop's.
    latency_ratio: f64,
    /// The cluster's median latency above the floor's, as a multiple of the loop's.
    latency_above_floor: f64,
}

/// What the device allows when all processes sync to it, without Raft.
#[derive(Serialize)]
pub struct DurableFloor {
    /// Summed over all its processes.
    syncs_per_command: f64,
    /// Its median latency above the floor's, as a multiple of the loop's.
    latency_above_floor: f64,
    /// The median ratio of its rate to the floor's.
    rate_ratio: f64,
    /// The median ratio of the cluster's rate to its own.
    cluster_rate_ratio: f64,
}

/// The results of one subject.
#[derive(Serialize)]
struct Figures {
    operations: u64,
    operations_per_second: f64,
    slowest_turn: f64,
    fastest_turn: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    leader_datagrams_per_command: f64,
    leader_bytes_per_command: f64,
    leader_waits_per_command: f64,
    leader_calls_per_command: f64,
    all_calls_per_command: f64,
    processor_us_per_command: f64,
}

impl Comparison {
    /// Builds the report.
    pub fn new(
        arguments: &BenchArguments,
        inflight: u16,
        cluster: &Measured,
        floor: &Measured,
        repeated: u64,
    ) -> Self {
        let rate_ratio = ratio(&cluster.rates, &floor.rates);
        let (cluster, floor) = (Figures::of(cluster), Figures::of(floor));
        Self {
            nodes: arguments.nodes,
            size_bytes: arguments.size,
            inflight,
            seconds: arguments.seconds,
            loss: arguments.loss.map(|loss| loss.to_string()),
            rate_ratio,
            latency_ratio: cluster.p50_us / floor.p50_us,
            cluster,
            floor,
            repeated,
            durable: None,
            durable_floor: None,
            beside: None,
        }
    }

    /// Adds the storage costs of a durable cluster.
    pub fn with_durable(self, durable: Option<Durable>) -> Self {
        Self { durable, ..self }
    }

    /// Adds the results of the durable floor.
    pub fn with_durable_floor(self, durable_floor: Option<DurableFloor>) -> Self {
        Self { durable_floor, ..self }
    }

    /// Adds another system's results.
    pub fn beside(self, cluster: &Measured, other: &Measured) -> Self {
        let beside_ratio = ratio(&cluster.rates, &other.rates);
        Self { beside: Some(Beside { beside: Figures::of(other), beside_ratio }), ..self }
    }

    /// Prints it to standard output.
    ///
    /// # Errors
    /// If the output fails.
    pub fn print(&self) -> io::Result<()> {
        let Self { nodes, size_bytes, inflight, seconds, cluster, floor, .. } = self;
        let loss = self.loss.as_ref().map_or(String::new(), |loss| format!(", {loss} loss"));
        print(&format_args!(
            "{nodes} nodes, {size_bytes}-byte commands, {inflight} in flight{loss}, {seconds} s each"
        ))?;
        print(&format_args!("{:28}{:>12}{:>12}{:>8}", "", "cluster", "floor", "ratio"))?;
        row("operations per second", cluster, floor, 0, |it| it.operations_per_second)?;
        row("  in the slowest turn", cluster, floor, 0, |it| it.slowest_turn)?;
        row("  in the fastest turn", cluster, floor, 0, |it| it.fastest_turn)?;
        row("latency p50, us", cluster, floor, 1, |it| it.p50_us)?;
        row("latency p99, us", cluster, floor, 1, |it| it.p99_us)?;
        row("latency p99.9, us", cluster, floor, 1, |it| it.p999_us)?;
        row("leader datagrams/command", cluster, floor, 3, |it| it.leader_datagrams_per_command)?;
        row("leader bytes/command", cluster, floor, 1, |it| it.leader_bytes_per_command)?;
        row("leader waits/command", cluster, floor, 3, |it| it.leader_waits_per_command)?;
        row("leader system calls/command", cluster, floor, 3, |it| it.leader_calls_per_command)?;
        row("all system calls/command", cluster, floor, 3, |it| it.all_calls_per_command)?;
        row("processor us/command", cluster, floor, 2, |it| it.processor_us_per_command)?;
        print(&format_args!(
            "median of the ratios of neighbouring turns' rates: {:.3}; requests repeated: {}",
            self.rate_ratio, self.repeated
        ))?;
        let Some(durable) = &self.durable else { return Ok(()) };
        let Durable { leader_syncs_per_command, syncs_per_command, .. } = durable;
        let Durable { sync_p50_us, sync_p90_us, syncs_per_second, .. } = durable;
        print(&format_args!(
            "a loop of append and fdatasync: median {sync_p50_us:.1} us, p90 {sync_p90_us:.1} us, \
             {syncs_per_second:.0} per second"
        ))?;
        print(&format_args!(
            "leader syncs/command {leader_syncs_per_command:.3}, those of all nodes \
             {syncs_per_command:.3}"
        ))
    }

    /// Prints a row of the table of counts.
    fn print_counts(&self) -> io::Result<()> {
        let Some(durable) = &self.durable else { return Ok(()) };
        let Self { inflight, cluster, repeated, .. } = self;
        let Durable { leader_syncs_per_command, syncs_per_command, .. } = durable;
        print(&format_args!(
            "| {inflight} | {leader_syncs_per_command:.3} | {syncs_per_command:.3} | {:.2} | \
             {:.0} | {repeated} |",
            cluster.leader_datagrams_per_command, cluster.leader_bytes_per_command
        ))
    }

    /// Prints a row of the table of times.
    fn print_ratios(&self) -> io::Result<()> {
        let Some(durable) = &self.durable else { return Ok(()) };
        let Self { inflight, .. } = self;
        let Durable { rate_ratio, latency_ratio, latency_above_floor, .. } = durable;
        print(&format_args!(
            "| {inflight} | {rate_ratio:.2} | {latency_ratio:.2} | {latency_above_floor:.2} | \
             {:.2} | {:.2} |",
            self.rate_ratio, self.latency_ratio,
        ))
    }
}

impl Durable {
    /// Builds the comparison.
    pub fn new(cluster: &Measured, floor: &Measured, syncs: &SyncFloor) -> Self {
        let per_command = |count: u64| as_float(count) / as_float(cluster.finished.max(1));
        let [ours, theirs, sync_p50_us] =
            [&cluster.latencies, &floor.latencies, &syncs.latencies].map(|it| quantile(it, 0.5));
        Self {
            leader_syncs_per_command: per_command(cluster.leader.syncs),
            syncs_per_command: per_command(cluster.all.syncs),
            sync_p50_us,
            sync_p90_us: quantile(&syncs.latencies, 0.9),
            syncs_per_second: syncs.rate(),
            rate_ratio: ratio(&cluster.rates, &syncs.rates),
            latency_ratio: ours / sync_p50_us,
            latency_above_floor: (ours - theirs) / sync_p50_us,
        }
    }
}

impl DurableFloor {
    /// Builds the comparison from its `own` results, and their comparison with the loop.
    pub fn new(cluster: &Measured, floor: &Measured, own: &Measured, costs: &Durable) -> Self {
        Self {
            syncs_per_command: costs.syncs_per_command,
            latency_above_floor: costs.latency_above_floor,
            rate_ratio: ratio(&own.rates, &floor.rates),
            cluster_rate_ratio: ratio(&cluster.rates, &own.rates),
        }
    }
}

/// Prints the reports as JSON: an object, or an array for a durable cluster.
///
/// # Errors
/// If the output fails.
pub fn print_json(reports: &[Comparison]) -> io::Result<()> {
    match reports {
        [only] if only.durable.is_none() => print(&serde_json::to_string(only)?),
        all => print(&serde_json::to_string(all)?),
    }
}

/// Prints tables of counts and times for a durable cluster, and nothing otherwise.
///
/// # Errors
/// If the output fails.
pub fn print_tables(reports: &[Comparison]) -> io::Result<()> {
    if reports.iter().all(|report| report.durable.is_none()) {
        return Ok(());
    }
    print(&"")?;
    print(
        &"| in flight | leader syncs/command | all syncs/command | leader datagrams/command | leader bytes/command | requests repeated |",
    )?;
    print(&"|---:|---:|---:|---:|---:|---:|")?;
    reports.iter().try_for_each(Comparison::print_counts)?;
    print(&"")?;
    print(
        &"| in flight | rate / loop's rate | p50 / loop's p50 | p50 above the floor's / loop's p50 | rate / floor's rate | p50 / floor's p50 |",
    )?;
    print(&"|---:|---:|---:|---:|---:|---:|")?;
    reports.iter().try_for_each(Comparison::print_ratios)?;
    print_durable_floor(reports)
}

/// Prints the table of the durable floor, if that was measured.
fn print_durable_floor(reports: &[Comparison]) -> io::Result<()> {
    let rows = reports.iter().filter_map(|it| Some((it.inflight, it.durable_floor.as_ref()?)));
    for (position, (inflight, it)) in rows.enumerate() {
        if position == 0 {
            print(
                &"\n| in flight | durable floor: all syncs/command | its p50 above the floor's / loop's p50 | its rate / floor's rate | cluster's rate / its rate |",
            )?;
            print(&"|---:|---:|---:|---:|---:|")?;
        }
        print(&format_args!(
            "| {inflight} | {:.3} | {:.2} | {:.2} | {:.2} |",
            it.syncs_per_command, it.latency_above_floor, it.rate_ratio, it.cluster_rate_ratio
        ))?;
    }
    Ok(())
}

/// The median of the ratios of neighbouring turns.
fn ratio(ours: &[f64], theirs: &[f64]) -> f64 {
    let ratios: Vec<f64> = ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect();
    median(&ratios)
}

impl Figures {
    fn of(measured: &Measured) -> Self {
        let Measured { rates, latencies, finished, leader, all, .. } = measured;
        let [datagrams, processor] = measured.per_command();
        let per_command = |count: u64| as_float(count) / as_float((*finished).max(1));
        Self {
            operations: *finished,
            operations_per_second: measured.rate(),
            slowest_turn: rates.iter().copied().fold(f64::INFINITY, f64::min),
            fastest_turn: rates.iter().copied().fold(0.0, f64::max),
            p50_us: quantile(latencies, 0.5),
            p99_us: quantile(latencies, 0.99),
            p999_us: quantile(latencies, 0.999),
            leader_datagrams_per_command: datagrams,
            leader_bytes_per_command: per_command(leader.sent_bytes),
            leader_waits_per_command: per_command(leader.waits),
            leader_calls_per_command: per_command(leader.calls),
            all_calls_per_command: per_command(all.calls),
            processor_us_per_command: processor,
        }
    }
}

fn row(
    name: &str,
    cluster: &Figures,
    floor: &Figures,
    digits: usize,
    figure: impl Fn(&Figures) -> f64,
) -> io::Result<()> {
    let (ours, theirs) = (figure(cluster), figure(floor));
    let ratio = ours / theirs;
    print(&format_args!("{name:28}{ours:>12.digits$}{theirs:>12.digits$}{ratio:>8.3}"))
}

/// A quantile of the latencies, in microseconds.
pub fn quantile(latencies: &Histogram<u64>, quantile: f64) -> f64 {
    as_float(latencies.value_at_quantile(quantile)) / 1000.0
}
