//! Runs whose machines know time, and have commands that not every program knows at first.

use coracle::{Era, Ticks};

use super::{Plan, Storm};
use crate::chance::Chance;
use crate::clock::{FINE, TRUE_RATE};
use crate::dimensions::{Choice, Dimension};
use crate::machine::ENDS_BYTES;
use crate::queue::Micros;

/// What such a run has.
#[derive(Clone, Debug)]
pub struct Levels {
    /// How many ticks a unit of the cluster's time has.
    ticks: Ticks,
    /// Which nodes have a program of the earlier level at first, and when they get the later one.
    pub old: Vec<(usize, Micros)>,
    /// Whether the earlier program does not even understand the question for its level.
    pub is_mute: bool,
    /// How fast the clock of each node runs, in 6400ths.
    pub rates: Vec<u64>,
}

/// How long numbers live that end by themselves, in units of the cluster's time.
#[derive(Clone, Copy, Debug)]
pub struct Spans {
    /// Such a unit.
    pub unit: Micros,
    /// The shortest.
    pub least: u64,
    /// The longest.
    pub most: u64,
}

impl Levels {
    /// The era of a program whose latest level is `known`.
    #[must_use]
    pub const fn era(&self, known: u8) -> Era {
        Era::new(known, self.ticks)
    }
}

impl Plan {
    /// Some members know the new commands later than others, and clocks are a little wrong. Where everything
    /// may be lost time begins anew, so that is left out.
    pub(super) fn with_levels(mut self, choice: &Choice) -> Self {
        let chance = &mut Chance::new(self.seed, LEVELS);
        let is_drawn = chance.permille(LEVELED);
        if !choice.has(Dimension::Levels, is_drawn) || self.storm == Some(Storm::Beyond) {
            return self;
        }
        // Where a tick is longer than a millisecond it stands for one.
        let (ticks, unit) =
            if self.tick == Micros(1) { (1000, Micros(1000)) } else { (1, self.tick) };
        let election = (self.election().0 / unit.0).max(4);
        self.clients.spans = Some(Spans { unit, least: election, most: 5 * election });
        let length = self.phases.iter().map(|phase| phase.length.0).sum::<u64>();
        // A founder that was absent when the cluster was formed is asked nothing before it has come.
        let is_upgraded = chance.permille(600) && self.storm.is_none() && !self.is_first_start;
        let mut old = Vec::new();
        for node in 0..self.founders {
            if is_upgraded && chance.coin() {
                old.push((node, Micros(chance.below(length * 2 / 3))));
            }
        }
        // Snapshots say when numbers end, too.
        let room = &mut self.disk.habits.snapshot_room;
        *room = room.saturating_add(ENDS_BYTES);
        let right = TRUE_RATE * FINE;
        let rates = [right - right / 100, right, right + right / 100];
        let rates = (0..self.nodes()).map(|_| chance.pick(&rates)).collect();
        let is_mute = chance.coin();
        self.levels = Some(Levels { ticks: Ticks(ticks), old, is_mute, rates });
        self
    }

    /// The latest level of commands that the program of a node knows at first.
    #[must_use]
    pub fn first_level(&self, node: usize) -> u8 {
        let is_old = |levels: &Levels| levels.old.iter().any(|(old, _)| *old == node);
        if self.levels.as_ref().is_none_or(is_old) { 1 } else { 2 }
    }
}

/// Chosen so that no seed which tests/sim/planted/README.md names for another bug has them.
const LEVELS: u64 = 30;

/// How many runs in a thousand have them.
const LEVELED: u64 = 80;
