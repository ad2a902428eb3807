//! Runs with cluster time, and with commands that not every program supports at first.

use coracle::{Era, Ticks};

use super::{Plan, Storm};
use crate::chance::Chance;
use crate::clock::{FINE, TRUE_RATE};
use crate::dimensions::{Choice, Dimension};
use crate::machine::ENDS_BYTES;
use crate::queue::Micros;

/// The settings of such a run.
#[derive(Clone, Debug)]
pub struct Levels {
    /// Ticks per unit of cluster time.
    ticks: Ticks,
    /// The nodes that start with the old program, and when each is upgraded.
    pub old: Vec<(usize, Micros)>,
    /// Whether the old program does not even understand level inquiries.
    pub is_mute: bool,
    /// How fast the clock of each node runs, in 6400ths.
    pub rates: Vec<u64>,
}

/// The lifetimes of expiring values, in units of cluster time.
#[derive(Clone, Copy, Debug)]
pub struct Spans {
    /// The length of one unit.
    pub unit: Micros,
    /// The shortest.
    pub least: u64,
    /// The longest.
    pub most: u64,
}

impl Levels {
    /// The era of a program that supports levels up to `known`.
    #[must_use]
    pub const fn era(&self, known: u8) -> Era {
        Era::new(known, self.ticks)
    }
}

impl Plan {
    /// Makes some members support the new commands later than others, and lets clocks drift
    /// slightly. Skips runs that may lose everything, since cluster time restarts there.
    pub(super) fn with_levels(mut self, choice: &Choice) -> Self {
        let chance = &mut Chance::new(self.seed, LEVELS);
        let is_drawn = chance.permille(LEVELED);
        if !choice.has(Dimension::Levels, is_drawn) || self.storm == Some(Storm::Beyond) {
            return self;
        }
        // A tick longer than a millisecond serves as the unit.
        let (ticks, unit) =
            if self.tick == Micros(1) { (1000, Micros(1000)) } else { (1, self.tick) };
        let election = (self.election().0 / unit.0).max(4);
        self.clients.spans = Some(Spans { unit, least: election, most: 5 * election });
        let length = self.phases.iter().map(|phase| phase.length.0).sum::<u64>();
        // A founder that was absent at formation is not asked for its level until it arrives.
        let is_upgraded = chance.permille(600) && self.storm.is_none() && !self.is_first_start;
        let mut old = Vec::new();
        for node in 0..self.founders {
            if is_upgraded && chance.coin() {
                old.push((node, Micros(chance.below(length * 2 / 3))));
            }
        }
        // Snapshots also hold expiry times.
        let room = &mut self.disk.habits.snapshot_room;
        *room = room.saturating_add(ENDS_BYTES);
        let right = TRUE_RATE * FINE;
        let rates = [right - right / 100, right, right + right / 100];
        let rates = (0..self.nodes()).map(|_| chance.pick(&rates)).collect();
        let is_mute = chance.coin();
        self.levels = Some(Levels { ticks: Ticks(ticks), old, is_mute, rates });
        self
    }

    /// The highest command level that a node's initial program supports.
    #[must_use]
    pub fn first_level(&self, node: usize) -> u8 {
        let is_old = |levels: &Levels| levels.old.iter().any(|(old, _)| *old == node);
        if self.levels.as_ref().is_none_or(is_old) { 1 } else { 2 }
    }
}

/// Chosen so that no seed which tests/sim/planted/README.md names for another bug has them.
const LEVELS: u64 = 30;

/// How many runs in a thousand have levels.
const LEVELED: u64 = 80;
