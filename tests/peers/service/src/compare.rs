//! Runs the sides in rounds, and prints their rates and ratios.

use std::env::current_exe;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::ValueEnum;

use crate::Result;
use crate::load::{Load, Outcome, Side};

/// What to compare under each load.
pub struct Plan {
    /// All that the storage allows, if it is empty.
    pub sides: Vec<Side>,
    pub directory: Option<PathBuf>,
    pub rounds: u32,
    pub earlier: Option<PathBuf>,
}

/// The turns of one side of one build.
struct Series {
    side: Side,
    is_earlier: bool,
    rates: Vec<f64>,
    failed: u64,
}

impl Plan {
    pub fn run(&self, loads: &[Load]) -> Result<()> {
        let storage = if self.directory.is_some() { "with disks" } else { "in memory" };
        println!("Median of {} turns (lowest to highest), {storage}:\n", self.rounds);
        println!("| bytes | clients | side | per second | by openraft | by earlier | failed |");
        println!("|--:|--:|---|--:|--:|--:|--:|");
        for load in loads {
            print_rows(*load, &self.measure(*load)?);
        }
        Ok(())
    }

    fn measure(&self, load: Load) -> Result<Vec<Series>> {
        let (mut all, own) = (self.series(), current_exe()?);
        let count = all.len();
        for round in 0..self.rounds as usize {
            // Each round starts with another side.
            for index in (0..count).map(|turn| (turn + round) % count) {
                let series = &mut all[index];
                let program = self.earlier.as_ref().filter(|_| series.is_earlier).unwrap_or(&own);
                let outcome = self.turn(program, series.side, load).map_err(|error| {
                    format!("the turn of {} in {}: {error}", series.side, program.display())
                })?;
                series.rates.push(outcome.rate);
                series.failed += outcome.failed;
            }
        }
        Ok(all)
    }

    fn series(&self) -> Vec<Series> {
        let is_chosen = |side: &Side| match self.sides[..] {
            [] => *side != Side::Database || self.directory.is_some(),
            _ => self.sides.contains(side),
        };
        let mut all = Vec::new();
        for side in Side::value_variants().iter().copied().filter(is_chosen) {
            let series = |is_earlier| Series { side, is_earlier, rates: Vec::new(), failed: 0 };
            all.push(series(false));
            if self.earlier.is_some() && !side.is_peer() {
                all.push(series(true));
            }
        }
        all
    }

    fn turn(&self, program: &Path, side: Side, load: Load) -> Result<Outcome> {
        let mut command = Command::new(program);
        command.args([
            format!("--turn={side}"),
            format!("--clients={}", load.clients),
            format!("--bytes={}", load.bytes),
            format!("--seconds={}", load.seconds.as_secs_f64()),
        ]);
        let folder = self.directory.as_ref().map(tempfile::tempdir_in).transpose()?;
        if let Some(folder) = &folder {
            command.arg("--directory").arg(folder.path());
        }
        let output = command.stderr(Stdio::inherit()).output()?;
        if !output.status.success() {
            return Err(output.status.to_string().into());
        }
        String::from_utf8(output.stdout)?.parse()
    }
}

/// Prints a row for each series. The ratio to openraft is that to the faster of its sides.
fn print_rows(load: Load, all: &[Series]) {
    let peers = all.iter().filter(|series| series.side.is_peer());
    let peer = peers.max_by(|a, b| median(&a.rates).total_cmp(&median(&b.rates)));
    for series in all {
        let earlier = all.iter().find(|other| other.is_earlier && other.side == series.side);
        let rates = series.rates.iter().copied();
        println!(
            "| {} | {} | {}{} | {:.0} ({:.0} to {:.0}) | {} | {} | {} |",
            load.bytes,
            load.clients,
            series.side,
            if series.is_earlier { ", earlier" } else { "" },
            median(&series.rates),
            rates.clone().fold(f64::INFINITY, f64::min),
            rates.fold(0.0, f64::max),
            ratio(series, peer),
            ratio(series, earlier),
            series.failed,
        );
    }
}

/// The median ratio of two turns in the same round.
fn ratio(series: &Series, base: Option<&Series>) -> String {
    let Some(base) = base else { return String::new() };
    let ratios: Vec<_> = series.rates.iter().zip(&base.rates).map(|(a, b)| a / b).collect();
    format!("{:.2}", median(&ratios))
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}
