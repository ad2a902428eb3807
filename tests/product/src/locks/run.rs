//! One run, from its seed.

use std::collections::BTreeMap;
use std::fmt;

use coracle_devices::chance::Chance;

use super::scene::Scene;
use super::world::{Counts, World};
use coracle_world::clock::SECOND;

/// The results of some runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The milliseconds until another command ran, after each failure; `None` if the first kept
    /// running.
    pub times: BTreeMap<Scene, Vec<Option<u64>>>,
    pub counts: Counts,
}

impl Report {
    /// The number of failovers.
    #[must_use]
    pub fn failovers(&self) -> usize {
        self.times.values().map(Vec::len).sum()
    }

    /// Merges another report into this one.
    pub fn add(&mut self, other: Self) {
        for (scene, times) in other.times {
            self.times.entry(scene).or_default().extend(times);
        }
        self.counts.commands += other.counts.commands;
        self.counts.locks += other.counts.locks;
        self.counts.events += other.counts.events;
        self.counts.restarts += other.counts.restarts;
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (scene, times) in &self.times {
            let mut after: Vec<u64> = times.iter().filter_map(|time| *time).collect();
            after.sort_unstable();
            write!(f, "{:20} {:5} times, ", format!("{scene:?}"), times.len())?;
            if after.is_empty() {
                writeln!(f, "the command goes on")?;
            } else {
                let [least, median, most] =
                    [0, after.len() / 2, after.len() - 1].map(|at| after[at] as f64 / 1000.0);
                writeln!(
                    f,
                    "another command after {least:.1} to {most:.1} s, median {median:.1} s"
                )?;
            }
        }
        let Counts { locks, commands, restarts, .. } = self.counts;
        let failovers = self.failovers();
        writeln!(
            f,
            "{failovers} failovers, {locks} locks, {commands} commands, {restarts} clusters restarted"
        )
    }
}

/// Runs storms, each followed by a calm with a single failure.
///
/// # Errors
/// The promise that was broken.
pub fn run(seed: u64, is_traced: bool) -> Result<Report, String> {
    let mut world = World::new(seed, is_traced);
    let mut report = Report::default();
    for _ in 0..ROUNDS {
        let span = world.chance.below(LONGEST_STORM);
        world.storm(span)?;
        world.calm()?;
        if world.chance.permille(100) {
            world.rest(6 * SECOND)?;
        }
        let mut chance = Chance::new(world.chance.number(), 0);
        let scene = Scene::any(&world, &mut chance);
        let time = scene.play(&mut world)?;
        report.times.entry(scene).or_default().push(time);
    }
    report.counts = world.counts;
    Ok(report)
}

/// Failovers of one run.
pub const ROUNDS: usize = 5;
const LONGEST_STORM: u64 = 40 * SECOND;
