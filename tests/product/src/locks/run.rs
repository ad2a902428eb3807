//! One run, from its seed.

use std::collections::BTreeMap;

use coracle_sim::chance::Chance;

use super::scene::Scene;
use super::world::{Counts, World};
use crate::clock::SECOND;

/// What came of some runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// How many milliseconds it took until another command ran, after each failure; none where the first one
    /// went on.
    pub times: BTreeMap<Scene, Vec<Option<u64>>>,
    pub counts: Counts,
}

impl Report {
    /// How often something has failed.
    #[must_use]
    pub fn failovers(&self) -> usize {
        self.times.values().map(Vec::len).sum()
    }

    /// Adds another one.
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

/// Storms, each followed by calm in which one thing fails.
///
/// # Errors
/// What must never be.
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
