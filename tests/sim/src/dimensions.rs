//! The optional features and faults of runs, in one table that both the plan and the command line
//! use.

use std::ops::RangeInclusive;

use clap::ValueEnum;

use crate::chance::Chance;

/// An optional feature or fault of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table below says what each of them is")]
pub enum Dimension {
    Changes,
    FirstStarts,
    Leases,
    Losses,
    Troubles,
    SlowLinks,
    Stops,
    Timings,
    Directories,
    Hangs,
    Load,
    Rooms,
    Sleep,
    NarrowLinks,
    FullDisks,
    Moves,
    Seals,
    Levels,
    Witnesses,
    Boards,
    Mixes,
    Filters,
    SlowClocks,
    Ambushes,
    Options,
    Copies,
    Leftovers,
    Outgrowth,
    Rollbacks,
    Long,
    Naps,
    Wide,
}

/// One row of the dimension table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The dimension described.
    pub dimension: Dimension,
    /// Its name on the command line.
    pub name: &'static str,
    /// Its help text.
    pub about: &'static str,
    /// Whether unmixed runs draw it too.
    pub is_plain: bool,
    /// How many mixed runs per thousand add it, at medium density. Lower for expensive dimensions.
    pub weight: u64,
}

/// All dimensions, in variant order.
pub const DIMENSIONS: &[Row] = &[
    plain(Dimension::Changes, "changes", 250, "an operator changes the members, and who leads"),
    plain(Dimension::FirstStarts, "first-starts", 50, "a majority forms the cluster"),
    plain(Dimension::Leases, "leases", 250, "reads need no round, and clocks are nearly right"),
    plain(Dimension::Losses, "losses", 100, "nodes come back with nothing, as if they had no disk"),
    plain(Dimension::Troubles, "troubles", 0, "loss, partitions, crashes, pauses, wrong clocks"),
    plain(Dimension::SlowLinks, "slow-links", 30, "round trips of many heartbeats, which change"),
    plain(Dimension::Stops, "stops", 150, "processes stand still between any two steps of a host"),
    plain(Dimension::Timings, "timings", 100, "each node has its own heartbeat and time-outs"),
    plain(Dimension::Directories, "directories", 80, "a node has a wrong one for a while"),
    plain(Dimension::Hangs, "hangs", 100, "disks hang for a while, or through the whole calm"),
    mixed(Dimension::Load, "load", 60, "commands keep coming while a node is taken in"),
    plain(Dimension::Rooms, "rooms", 100, "little room for snapshots, and damage to them"),
    plain(Dimension::Sleep, "sleep", 100, "clocks stand still while a machine sleeps"),
    plain(
        Dimension::NarrowLinks,
        "narrow-links",
        20,
        "links drop what is too much, snapshots are long",
    ),
    plain(Dimension::FullDisks, "full-disks", 80, "disks have no room for commands for a while"),
    plain(Dimension::Moves, "moves", 100, "members get other addresses, some or all at once"),
    plain(
        Dimension::Seals,
        "seals",
        30,
        "datagrams are sealed; an adversary repeats and alters them",
    ),
    plain(Dimension::Levels, "levels", 120, "numbers end by themselves, and some programs are old"),
    mixed(Dimension::Witnesses, "witnesses", 300, "some voters keep no log"),
    plain(Dimension::Boards, "boards", 0, "witnesses are the small ones for microcontrollers"),
    plain(Dimension::Mixes, "mixes", 0, "a random subset of all other dimensions, at once"),
    mixed(Dimension::Filters, "filters", 400, "a link drops or holds one kind of message for long"),
    mixed(Dimension::SlowClocks, "slow-clocks", 200, "one clock runs up to 100 times too slowly"),
    mixed(
        Dimension::Ambushes,
        "ambushes",
        450,
        "faults and changes are aimed at running elections",
    ),
    mixed(Dimension::Options, "options", 450, "each node draws its own options at each start"),
    mixed(Dimension::Copies, "copies", 300, "servers beside witnesses require several copies"),
    mixed(Dimension::Leftovers, "leftovers", 100, "clients also ask a node of an earlier epoch"),
    mixed(
        Dimension::Outgrowth,
        "outgrowth",
        30,
        "all founders of a grown cluster lose their disks",
    ),
    mixed(Dimension::Rollbacks, "rollbacks", 80, "a follower is restored to an earlier disk image"),
    mixed(Dimension::Long, "long", 0, "half of the clients' commands exceed one entry"),
    mixed(Dimension::Naps, "naps", 30, "radios sleep, and get their datagrams in bursts"),
    mixed(Dimension::Wide, "wide", 250, "clients share wide sessions, and boards join"),
];

const fn plain(dimension: Dimension, name: &'static str, weight: u64, about: &'static str) -> Row {
    Row { dimension, name, about, is_plain: true, weight }
}

const fn mixed(dimension: Dimension, name: &'static str, weight: u64, about: &'static str) -> Row {
    Row { is_plain: false, ..plain(dimension, name, weight, about) }
}

impl Dimension {
    /// Returns its row in the table.
    #[must_use]
    pub fn row(self) -> &'static Row {
        &DIMENSIONS[self as usize]
    }
}

/// Which runs have a dimension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    /// None.
    None,
    /// Mixed runs whose seed draws it.
    Mixed,
    /// Runs whose seed draws it.
    Drawn,
    /// All runs that support it.
    All,
}

/// When a host ticks its node, besides at the top of its loop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Telling {
    /// At no other time, which suffices if the process is never suspended.
    #[default]
    Once,
    /// After reading each datagram, before handing it to the node.
    Datagrams,
    /// As for datagrams, and also before local requests.
    Always,
}

/// The dimensions enabled for a range of seeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    shares: Vec<Share>,
    /// The range of round trips on slow links, in thousandths of a heartbeat.
    pub round_trip: RangeInclusive<u64>,
    /// When hosts tick their nodes, in runs with process stops.
    pub telling: Telling,
}

impl Default for Choice {
    fn default() -> Self {
        let share = |row: &Row| if row.is_plain { Share::Drawn } else { Share::Mixed };
        Self {
            shares: DIMENSIONS.iter().map(share).collect(),
            round_trip: 0..=20_000,
            telling: Telling::Always,
        }
    }
}

impl Choice {
    /// A choice with every dimension disabled.
    #[must_use]
    pub fn nothing() -> Self {
        let mut choice = Self::default();
        choice.clear();
        choice
    }

    /// Draws every dimension, even in unmixed runs.
    pub fn draw_all(&mut self) {
        self.shares.fill(Share::Drawn);
    }

    /// Disables every dimension.
    pub fn clear(&mut self) {
        self.shares.fill(Share::None);
    }

    /// Enables a dimension in every run that supports it.
    pub fn add(&mut self, dimension: Dimension) {
        self.shares[dimension as usize] = Share::All;
    }

    /// Disables a dimension.
    pub fn remove(&mut self, dimension: Dimension) {
        self.shares[dimension as usize] = Share::None;
    }

    /// Whether a run has the dimension, given whether its seed drew it.
    #[must_use]
    pub fn has(&self, dimension: Dimension, drawn: bool) -> bool {
        match self.shares[dimension as usize] {
            Share::None | Share::Mixed => false,
            Share::Drawn => drawn,
            Share::All => true,
        }
    }

    /// Whether any run may have it.
    #[must_use]
    pub fn allows(&self, dimension: Dimension) -> bool {
        let is_mixed_in = self.shares[dimension as usize] == Share::Mixed;
        self.has(dimension, true) || is_mixed_in && self.has(Dimension::Mixes, true)
    }

    /// The choice for one seed. Most seeds are mixed: they add each dimension independently of the others, at a
    /// density of their own. Sparse runs get far in few features, and dense ones make features meet.
    #[must_use]
    pub fn of_seed(&self, seed: u64) -> Self {
        let mut choice = self.clone();
        let chance = &mut Chance::new(seed, PURPOSES - 2);
        if !self.has(Dimension::Mixes, chance.permille(MIXED)) {
            return choice;
        }
        choice.add(Dimension::Mixes);
        let density = chance.pick(&[50, 100, 100, 180]);
        for row in DIMENSIONS {
            // Drawn for every row, so that leaving one dimension out changes no other.
            let is_drawn = chance.permille(row.weight * density / 100);
            if is_drawn && self.shares[row.dimension as usize] != Share::None {
                choice.add(row.dimension);
            }
        }
        choice
    }

    /// Returns the generator for a dimension if the seed's run has it. Each dimension has its own,
    /// so adding one does not change runs without it.
    #[must_use]
    pub fn draws(&self, dimension: Dimension, seed: u64) -> Option<Chance> {
        let chance = Chance::new(seed, PURPOSES + dimension as u64);
        // At most one of these dimensions, unless the run is mixed or more are requested.
        let drawn = Chance::new(seed, PURPOSES - 1).below(SHARES) == dimension as u64;
        self.has(dimension, drawn).then_some(chance)
    }
}

const PURPOSES: u64 = 0x6469_6d00;

/// How many runs in a thousand are mixed.
const MIXED: u64 = 750;

/// One in this many runs draws a given dimension.
const SHARES: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_each_dimension_in_its_place() {
        for (place, row) in DIMENSIONS.iter().enumerate() {
            assert_eq!(row.dimension as usize, place, "{}", row.name);
        }
    }

    #[test]
    fn every_pair_of_dimensions_meets_in_the_seeds_of_an_ordinary_batch() {
        let choice = Choice::default();
        let choices: Vec<Choice> = (0..10_000).map(|seed| choice.of_seed(seed)).collect();
        let rows = || DIMENSIONS.iter().filter(|row| row.weight > 0);
        for (one, other) in rows().flat_map(|one| rows().map(move |other| (one, other))) {
            let has_both =
                |it: &Choice| it.has(one.dimension, false) && it.has(other.dimension, false);
            assert!(choices.iter().any(has_both), "{} and {}", one.name, other.name);
        }
    }

    #[test]
    fn a_mix_adds_nothing_that_was_removed() {
        let mut choice = Choice::default();
        choice.remove(Dimension::Witnesses);
        assert!((0..100).all(|seed| !choice.of_seed(seed).has(Dimension::Witnesses, true)));
        choice.remove(Dimension::Mixes);
        assert!((0..100).all(|seed| choice.of_seed(seed) == choice));
    }

    #[test]
    fn a_dimension_is_in_all_runs_in_some_or_in_none() {
        let runs = |choice: &Choice| {
            (0..1000).filter(|seed| choice.draws(Dimension::SlowLinks, *seed).is_some()).count()
        };
        let mut choice = Choice::default();
        choice.draw_all();
        assert!((30..70).contains(&runs(&choice)), "one in twenty");
        choice.add(Dimension::SlowLinks);
        assert_eq!(runs(&choice), 1000);
        choice.remove(Dimension::SlowLinks);
        assert_eq!(runs(&choice), 0);
    }
}
