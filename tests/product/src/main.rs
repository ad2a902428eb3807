//! `cargo run --release -p coracle-product -- --seeds 2000` plays 10,000 failovers, `--seed N --trace` tells one run,
//! and with `--keep-going` the first failure is not the last.

use std::process::ExitCode;
use std::time::Instant;

use coracle_product::locks::run::{Report, run};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let value = |name: &str| {
        let at = arguments.iter().position(|argument| argument == name)?;
        Some(arguments.get(at + 1)?.parse::<u64>().expect("a number"))
    };
    let is_traced = arguments.iter().any(|argument| argument == "--trace");
    let goes_on = arguments.iter().any(|argument| argument == "--keep-going");
    let (first, count) = match value("--seed") {
        Some(seed) => (seed, 1),
        None => (value("--start").unwrap_or(0), value("--seeds").unwrap_or(100)),
    };
    let began = Instant::now();
    let mut all = Report::default();
    let mut failed = 0;
    for seed in first..first + count {
        match run(seed, is_traced) {
            Ok(report) => all.add(report),
            Err(why) => {
                println!("seed {seed}: {why}");
                println!(
                    "replay it with: cargo run --release -p coracle-product -- --seed {seed} --trace"
                );
                failed += 1;
                if !goes_on {
                    return ExitCode::FAILURE;
                }
            }
        }
    }
    for (scene, times) in &all.times {
        let mut after: Vec<u64> = times.iter().filter_map(|time| *time).collect();
        after.sort_unstable();
        let seconds = |at: usize| after[at] as f64 / 1000.0;
        let name = format!("{scene:?}");
        if after.is_empty() {
            println!("{name:20} {:5} times, the command goes on", times.len());
        } else {
            let (least, median, most) =
                (seconds(0), seconds(after.len() / 2), seconds(after.len() - 1));
            println!(
                "{name:20} {:5} times, another command after {least:.1} to {most:.1} s, median {median:.1} s",
                times.len()
            );
        }
    }
    let counts = all.counts;
    println!(
        "{} failovers, {} locks, {} commands, {} events, {} clusters started anew, in {:.0} s",
        all.failovers(),
        counts.locks,
        counts.commands,
        counts.events,
        counts.restarts,
        began.elapsed().as_secs_f64()
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
