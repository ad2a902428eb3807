//! Tests a [`Service`] on a simulated cluster: real members and clients in virtual time, with crashes,
//! partitions, lost datagrams, snapshots and restarts.
//!
//! ```
//! use coracle_server::Service;
//! use coracle_testing::Simulation;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Default, Serialize, Deserialize)]
//! struct Stock(u64);
//!
//! impl Service for Stock {
//!     const NAME: &str = "stock";
//!     type Command = u64;
//!     type Response = u64;
//!
//!     fn apply(&mut self, more: u64) -> u64 {
//!         self.0 = (self.0 + more).min(1000);
//!         self.0
//!     }
//! }
//!
//! Simulation::new(Stock::default, |random, _stock| random.below(10))
//!     .invariant(|stock| assert!(stock.0 <= 1000))
//!     .seeds(0..1)
//!     .run();
//! ```
//!
//! After every command it checks that:
//!
//! - all members have the same [state](Service::digest), and give the same response;
//! - the state reads back from a snapshot as it was;
//! - your invariant holds, and nothing panics.
//!
//! A failure names the seed and the last commands. With `CORACLE_SEED=N` in the environment, only that
//! seed runs, and the members' logs are printed. A seed repeats exactly, unless the service does not.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod ledger;
mod storm;
mod workload;

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use coracle_product::{Launcher, Sim, Spec, Trace};
use coracle_server::{Server, Service};
use coracle_sim::chance::Chance;

use ledger::{Checked, Invariant, Ledger};
use workload::{Generate, Workload};

/// A test of a service. By default it plays 4 seeds of 200 commands each, on three members.
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation<S: Service> {
    initial: Arc<dyn Fn() -> S + Send + Sync>,
    generate: Generate<S>,
    invariant: Invariant<S>,
    seeds: Range<u64>,
    members: u32,
    commands: u64,
    log: (usize, usize),
}

/// What the seeds of a simulation have covered together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The commands that took effect.
    pub commands: u64,
    /// The crashes, partitions and periods of loss.
    pub faults: u64,
    /// How often a member applied a command to a state that came from a snapshot.
    pub applied_after_restore: u64,
}

/// Random numbers that depend only on the seed.
#[derive(Debug)]
pub struct Random(Chance);

impl<S: Service<Command: Debug>> Simulation<S> {
    /// `initial` creates each member's first state. `generate` makes up the next command, and may look at
    /// a recent state to refer to what exists.
    pub fn new(
        initial: impl Fn() -> S + Send + Sync + 'static,
        generate: impl FnMut(&mut Random, &S) -> S::Command + 'static,
    ) -> Self {
        Self {
            initial: Arc::new(initial),
            generate: Rc::new(RefCell::new(generate)),
            invariant: Rc::new(|_| {}),
            seeds: 0..4,
            members: 3,
            commands: 200,
            log: (256 << 10, 128),
        }
    }

    /// Sets a function that asserts what must hold for every state.
    pub fn invariant(self, check: impl Fn(&S) + 'static) -> Self {
        Self { invariant: Rc::new(check), ..self }
    }

    /// Sets the seeds to play.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Sets the number of members.
    ///
    /// # Panics
    /// Unless it is from 2 to 7.
    pub fn members(self, members: u32) -> Self {
        assert!((2..=7).contains(&members), "a simulation has 2 to 7 members, not {members}");
        Self { members, ..self }
    }

    /// Sets the number of commands per seed.
    pub fn commands(self, commands: u64) -> Self {
        Self { commands, ..self }
    }

    /// Sets the capacity of the [log](Server::log). The default of 256 KiB and 128 entries makes
    /// snapshots frequent, but is too small for very long commands.
    pub fn log(self, bytes: usize, entries: usize) -> Self {
        Self { log: (bytes, entries), ..self }
    }

    /// Plays all seeds.
    ///
    /// # Panics
    /// At the first failure.
    #[track_caller]
    pub fn run(self) -> Summary {
        match self.try_run() {
            Ok(summary) => summary,
            Err(report) => panic!("{report}"),
        }
    }

    /// Like [`run`](Self::run), but returns a failure.
    ///
    /// # Errors
    /// What went wrong, after which commands, and how to replay it.
    pub fn try_run(self) -> Result<Summary, String> {
        let (seeds, trace) = match std::env::var("CORACLE_SEED") {
            Ok(seed) => {
                let seed =
                    seed.parse().map_err(|_| format!("CORACLE_SEED={seed} is not a number"))?;
                (vec![seed], Trace::On)
            }
            Err(_) => (self.seeds.clone().collect(), Trace::Off),
        };
        let mut summary = Summary::default();
        for seed in seeds {
            self.play(seed, trace, &mut summary).map_err(|why| {
                format!("the service {:?} fails with seed {seed}: {why}\nTo replay it, set CORACLE_SEED={seed}.", S::NAME)
            })?;
        }
        Ok(summary)
    }

    fn play(&self, seed: u64, trace: Trace, summary: &mut Summary) -> Result<(), String> {
        Ledger::open((self.initial)(), Rc::clone(&self.invariant));
        let initial = Arc::clone(&self.initial);
        let launcher =
            Launcher::new(move || Server::service(Checked::new(initial())).into_server());
        let spec = Spec { launcher: Some(launcher), log: self.log, ..Spec::default() };
        let workload = Rc::new(Workload::<S>::new(Rc::clone(&self.generate), seed));
        let (members, commands, faults) = (self.members, self.commands, Rc::new(RefCell::new(0)));
        let counted = Rc::clone(&faults);
        let outcome = Sim::run(seed, trace, move |sim| {
            Ledger::<S>::check_latest();
            sim.cluster(members, &spec);
            // The last commands meet states that all come from the disks.
            let last = commands.div_ceil(10);
            workload.start(sim, members, commands - last);
            counted.replace(storm::rage(sim, members, seed, || workload.is_busy()));
            storm::restart_all(sim, members);
            workload.start(sim, members, last);
            workload.finish(sim, members);
        });
        let ledger = Ledger::<S>::close();
        outcome.verdict.map_err(|why| ledger.report(why))?;
        summary.commands += ledger.commands();
        summary.faults += faults.take();
        summary.applied_after_restore += ledger.applied_after_restore;
        Ok(())
    }
}

impl Random {
    /// A number in `0..bound`, or zero if that is empty.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.below(bound)
    }

    /// True in about `percent` of 100 calls.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// One of the items, if there are any.
    pub fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        (!items.is_empty()).then(|| items.swap_remove(self.0.place(items.len())))
    }
}
