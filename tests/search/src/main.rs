//! `cargo run --release -p coracle-search`: takes up to five nodes of the real core through every run of events that the
//! bounds allow, one event longer each time, and judges every state. See the library for how.
//!
//! A clock runs on at each node alone, so that any timeout may come before or after anything else. Datagrams are late
//! as long as you like, which for a run is the same as lost: losses are counted only where later datagrams on the same
//! way arrive. What is left out: lost disks, snapshots, reads, transfers and clients' sessions, which the
//! simulator has.

use std::time::{Duration, Instant};

use clap::Parser;
use coracle_search::atlas::Atlas;
use coracle_search::search::{End, Limits, Reached, Search};
use coracle_search::seen::{MOST_EVENTS, Seen, confusion};
use coracle_search::start::Start;
use coracle_search::world::{Left, World};

/// Takes up to five nodes through every run of events within some bounds, and judges every state.
#[derive(Parser)]
struct Arguments {
    /// How many events there are in a row.
    #[arg(long, alias = "depth", default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=i64::from(MOST_EVENTS)))]
    events: u8,
    /// How many events the shortest runs have. With more than one it is sooner through, and the run of an error may not
    /// be the shortest.
    #[arg(long, default_value_t = 1)]
    first: u8,
    /// How many terms may begin after the first.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(0..=10))]
    terms: u8,
    /// How many commands may be proposed.
    #[arg(long, alias = "commands", default_value_t = 2)]
    entries: u8,
    /// How many times a leader may be asked to add or remove a node.
    #[arg(long, default_value_t = 0)]
    changes: u8,
    /// How many times a clock may run on until something is due.
    #[arg(long, default_value_t = 6)]
    timeouts: u8,
    /// How many times a node may crash.
    #[arg(long, default_value_t = 1)]
    crashes: u8,
    /// How many times all that is on the way from one node to another may be lost.
    #[arg(long, default_value_t = 1)]
    loss: u8,
    /// How many datagrams may arrive twice.
    #[arg(long, default_value_t = 1)]
    duplicates: u8,
    /// How many datagrams may overtake others on the same way.
    #[arg(long, default_value_t = 1)]
    overtaking: u8,
    /// How many times a disk may confirm what is written later, or lose it in a crash.
    #[arg(long, default_value_t = 1)]
    late_writes: u8,
    /// How many of these faults there may be in one run, whichever they are.
    #[arg(long, default_value_t = 1)]
    faults: u8,
    /// Commands are so long that no datagram has room for two of them.
    #[arg(long)]
    large: bool,
    /// Where it begins.
    #[arg(long, value_enum, default_value_t = Start::Formed)]
    from: Start,
    /// How many minutes it may take.
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// How much memory it may take, such as 8GiB.
    #[arg(long, default_value = "1GiB", value_parser = bytes)]
    memory: usize,
    /// How many threads search.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=64))]
    threads: u8,
}

fn bytes(text: &str) -> Result<usize, String> {
    let units = [("GiB", 30), ("MiB", 20)];
    let unit = units.iter().find_map(|(name, bits)| Some((text.strip_suffix(name)?, bits)));
    let (number, bits) = unit.ok_or("it needs a unit, such as 8GiB or 500MiB")?;
    let number: usize = number.trim().parse().map_err(|_| format!("{number} is not a number"))?;
    number.checked_mul(1 << bits).ok_or_else(|| format!("{text} is too much"))
}

impl Arguments {
    fn start<const N: usize>(&self, atlas: &mut Atlas) -> Result<World<N>, String> {
        let left = Left {
            timeouts: self.timeouts,
            entries: self.entries,
            changes: self.changes,
            crashes: self.crashes,
            losses: self.loss,
            duplicates: self.duplicates,
            overtakings: self.overtaking,
            late_writes: self.late_writes,
            faults: self.faults,
        };
        self.from.world(atlas, self.terms, left)
    }

    fn search<const N: usize>(&self, until: Instant) -> Result<Search<N>, String> {
        let settings = self.from.settings(if self.large { coracle::MIN_DATAGRAM } else { 1200 });
        let mut atlases = Vec::new();
        let mut start = None;
        for _ in 0..self.threads {
            let mut atlas = Atlas::new(settings);
            // The same events give the same numbers.
            start = Some(self.start(&mut atlas)?);
            atlases.push(atlas);
        }
        let start = start.ok_or("nobody searches")?;
        let limits = Limits { until, atlas_bytes: self.memory / 2 };
        Ok(Search::new(start, atlases, Seen::new(self.memory / 2), limits))
    }
}

fn main() {
    let arguments = Arguments::parse();
    match arguments.from.nodes() {
        3 => run::<3>(&arguments),
        4 => run::<4>(&arguments),
        _ => run::<5>(&arguments),
    }
}

fn run<const N: usize>(arguments: &Arguments) {
    let began = Instant::now();
    let until = began + Duration::from_secs_f64(60.0 * arguments.minutes.clamp(0.0, 1e6));
    let mut search = arguments.search::<N>(until).unwrap_or_else(|why| {
        println!("it does not begin: {why}");
        std::process::exit(1);
    });
    let first = arguments.first.clamp(1, arguments.events);
    for events in first..=arguments.events {
        match search.go(events) {
            Ok(reached) => {
                print(events, &reached, &search, began);
                if !reached.is_cut {
                    println!(
                        "no run within these bounds is longer: there is nothing more to search"
                    );
                    return;
                }
            }
            Err(End::Wrong { why, run }) => {
                println!("{why}, after {} events:", run.len());
                search.describe(&run).iter().for_each(|line| println!("  {line}"));
                std::process::exit(1);
            }
            Err(end @ (End::Time | End::Memory)) => {
                let what = if end == End::Time { "time" } else { "memory" };
                let shorter = if events > first { "; all shorter ones are well" } else { "" };
                println!(
                    "stopped for want of {what} among runs of {events} events, after {} states and {} s{shorter}",
                    search.states(),
                    began.elapsed().as_secs()
                );
                return;
            }
        }
    }
}

fn print<const N: usize>(events: u8, reached: &Reached, search: &Search<N>, began: Instant) {
    let Reached { steps, members, leaders, committed, .. } = reached;
    let states = search.states();
    println!(
        "{events} events: {states} states, {steps} steps, {members} states of one node, up to {leaders} leaders \
         and {committed} committed entries; {:.1} s; one state taken for another: {:.0e}",
        began.elapsed().as_secs_f64(),
        confusion(states)
    );
}
