//! Narrow links, slow disks and overload, in virtual time. `--nocapture` shows the figures.

mod links;
mod locks;
mod overload;
mod streams;
mod writers;

use std::time::Duration;

use coracle::{TableLimits, Term};
use coracle_devices::network::Address;
use coracle_product::{Sim, Spec, Trace};

/// The sizes of `coracle node`.
fn defaults() -> Spec {
    let tables = TableLimits { sessions: 1024, pending: 5000 };
    Spec { log: (16 << 20, 1 << 16), window: 4 << 20, tables, ..Spec::default() }
}

/// Starts three members, and returns the leader and a follower.
fn trio(sim: &Sim, spec: &Spec) -> [u32; 2] {
    sim.cluster(3, spec);
    let leader = sim.leader().unwrap();
    [leader, leader % 3 + 1]
}

/// The highest term of any member.
fn term(sim: &Sim) -> Term {
    (1..=3).filter_map(|id| sim.status(id)).map(|status| status.term).max().unwrap()
}

const fn node(id: u32) -> Address {
    Address::Node(id as usize - 1)
}

fn play(script: impl FnOnce(&Sim) + 'static) {
    let verdict = Sim::run(Sim::seed_of_test(), Trace::Off, script).verdict;
    verdict.unwrap_or_else(|why| panic!("{why}"));
}

const SECOND: Duration = Duration::from_secs(1);
