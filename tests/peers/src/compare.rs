//! Runs `coracle bench` with raft-rs beside it, and prints what it measured.

use std::io;
use std::path::Path;
use std::process::Command;

use serde::Deserialize;

#[derive(Deserialize)]
struct Report {
    cluster: Figures,
    floor: Figures,
    beside: Figures,
    /// The cluster's rate divided by the floor's, as the median over neighbouring turns.
    rate_ratio: f64,
    /// The same ratio, relative to raft-rs.
    beside_ratio: f64,
}

#[derive(Deserialize)]
struct Figures {
    operations_per_second: f64,
    p50_us: f64,
    p99_us: f64,
    leader_calls_per_command: f64,
    processor_us_per_command: f64,
}

/// Measures each number of commands in flight for this long, and prints tables.
pub fn run(seconds: u32) -> io::Result<()> {
    println!(
        "| in flight | | commands/s | p50, us | p99, us | leader's calls/command | processor us/command |"
    );
    println!("|---:|---|---:|---:|---:|---:|---:|");
    let mut ratios = Vec::new();
    for in_flight in IN_FLIGHT {
        let report = measure(in_flight, seconds)?;
        let Report { cluster, floor, beside, rate_ratio, beside_ratio } = &report;
        for (name, it) in [("coracle", cluster), ("raft-rs", beside), ("no Raft", floor)] {
            println!(
                "| {in_flight} | {name} | {:.0} | {:.1} | {:.1} | {:.2} | {:.1} |",
                it.operations_per_second,
                it.p50_us,
                it.p99_us,
                it.leader_calls_per_command,
                it.processor_us_per_command
            );
        }
        ratios.push(format!(
            "| {in_flight} | {beside_ratio:.2} | {rate_ratio:.2} | {:.2} | {:.2} |",
            cluster.p50_us / beside.p50_us,
            cluster.p50_us / floor.p50_us
        ));
    }
    println!();
    println!("| in flight | rate by raft-rs | rate by no Raft | p50 by raft-rs | p50 by no Raft |");
    println!("|---:|---:|---:|---:|---:|");
    ratios.iter().for_each(|row| println!("{row}"));
    Ok(())
}

fn measure(in_flight: u16, seconds: u32) -> io::Result<Report> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut bench = Command::new("cargo");
    bench.current_dir(root).args(["run", "--locked", "--release", "--quiet"]);
    bench.args(["--package", "coracle-host", "--", "bench", "--json", "--beside"]);
    bench.arg(std::env::current_exe()?);
    bench.args(["--inflight", &in_flight.to_string(), "--seconds", &seconds.to_string()]);
    let output = bench.stderr(std::process::Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("coracle bench has failed: {}", output.status)));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

const IN_FLIGHT: [u16; 3] = [1, 64, 1024];
