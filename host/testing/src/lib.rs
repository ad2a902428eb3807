//! Tests a [`Service`] or a [`StateMachine`](coracle::StateMachine) with lost datagrams, crashes,
//! partitions, snapshots and restarts.
//!
//! | to test | use |
//! |---|---|
//! | a `Service` in virtual time, with seeds that repeat exactly | [`Simulation`] |
//! | a `StateMachine` in the same way, with the capacities of a board | [`MachineSimulation`] |
//! | a [`Database`](coracle_server::Database) in the same way, with power losses | [`DatabaseSimulation`] |
//! | a `Service`, a `StateMachine` or your own processes on real UDP sockets | [`UdpCluster`], with [`Faults`] |
//! | members that you start yourself | [`Relay`] |
//!
//! A simulation runs real members and clients:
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
//! - the command, the response and the state read back as they were;
//! - a clone of the state does not change with it;
//! - your invariant holds, and nothing panics.
//!
//! [`Simulation::upgrade_to`] plays an [`Upgrade`] to the service's next version.
//!
//! A failure names the seed and the last commands. With `CORACLE_SEED=N` in the environment, only that
//! seed runs, and the members' logs are printed. A seed repeats exactly, unless the service does not.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod checked;
mod cluster;
mod database;
mod encoding;
mod equality;
#[doc(hidden)]
pub mod internal;
mod ledger;
mod machine;
mod macros;
mod relay;
mod storm;
mod udp_cluster;
mod upgrade;
mod version;
mod workload;

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use coracle_devices::chance::Chance;
use coracle_server::Service;
use coracle_server::service::digest;
use coracle_world::{Sim, Trace};

use checked::Checked;
use cluster::Cluster;
pub use database::DatabaseSimulation;
pub use equality::Equality;
use ledger::Ledger;
pub use machine::MachineSimulation;
pub use relay::{Counts, Faults, Relay};
pub use udp_cluster::UdpCluster;
pub use upgrade::Upgrade;
use version::Version;
use workload::Workload;

/// A test of a service. By default it plays 4 seeds of 200 commands each, on three members.
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation<S: Service> {
    version: Version<S>,
    settings: Settings,
}

struct Settings {
    seeds: Range<u64>,
    members: u32,
    commands: u64,
    log: (usize, usize),
    /// In a thousand datagrams.
    loss: u64,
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
    /// The new commands that were refused during an upgrade, or those that a state machine did not
    /// admit.
    pub refused: u64,
    /// The datagrams that members and clients sent.
    pub datagrams: u64,
    /// Those that were lost at random, rather than to a partition or a crash.
    pub lost: u64,
    /// The transactions of a database that power losses have dropped.
    pub lost_transactions: u64,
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
        let version = Version {
            initial: Arc::new(initial),
            generate: Rc::new(RefCell::new(generate)),
            invariant: Rc::new(|_| {}),
            equality: Equality::new(None, None, None),
            is_inexact: false,
            is_slow: false,
        };
        Self { version, settings: Settings::default() }
    }

    /// Sets a function that asserts what must hold for every state.
    pub fn invariant(mut self, check: impl Fn(&S) + 'static) -> Self {
        self.version.invariant = Rc::new(check);
        self
    }

    /// Also compares with `==` what is read back, for the types that have it: pass
    /// [`equality!`]`(YourService)`. This finds fields of the state or a response that are never
    /// serialized. Without it, commands are compared by their `Debug` text.
    pub fn equality(mut self, equality: Equality<S>) -> Self {
        self.version.equality = equality;
        self
    }

    /// Runs the members as [slow](coracle_server::service::Builder::slow) ones. Their commands then
    /// take random times, and hang for a while.
    pub fn slow(mut self) -> Self {
        self.version.is_slow = true;
        self
    }

    /// Sets the seeds to play. An empty range such as `7..7` tests nothing, and passes.
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        self.settings.seeds = seeds;
        self
    }

    /// Sets the number of members.
    ///
    /// # Panics
    /// Unless it is from 2 to 7.
    #[track_caller]
    pub fn members(mut self, members: u32) -> Self {
        self.settings.set_members(members);
        self
    }

    /// Sets the number of commands per seed.
    pub fn commands(mut self, commands: u64) -> Self {
        self.settings.commands = commands;
        self
    }

    /// Loses each datagram with this probability throughout, beside the other faults.
    ///
    /// # Panics
    /// Unless it is from 0 to 0.5.
    #[track_caller]
    pub fn loss(mut self, probability: f64) -> Self {
        self.settings.set_loss(probability);
        self
    }

    /// Sets the capacity of the [log](coracle_server::Server::log). The default of 256 KiB and 128 entries makes
    /// snapshots frequent, but is too small for very long commands.
    pub fn log(mut self, bytes: usize, entries: usize) -> Self {
        self.settings.log = (bytes, entries);
        self
    }

    /// Tests the upgrade from this version of the service to the next. Of `next`, the initial state,
    /// the generator, the invariant and the equality count; the other options are those of `self`.
    pub fn upgrade_to<New: Service>(self, next: Simulation<New>) -> Upgrade<S, New> {
        Upgrade {
            old: self.version,
            new: next.version,
            settings: self.settings,
            rolls_back: true,
            converted: Vec::new(),
        }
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
        let Self { version, settings } = self;
        let (log, commands) = (settings.log, settings.commands);
        settings.play(&format!("the service {:?}", S::NAME), move |cluster| {
            let launcher =
                Checked::<S, 0>::enrol(&version, |state| Ok(state.digest()), |it| Ok(digest(it)));
            cluster.form(launcher, log);
            Workload::<S>::new(cluster, 0).send_in_storm(commands);
        })
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self { seeds: 0..4, members: 3, commands: 200, log: (256 << 10, 128), loss: 0 }
    }
}

impl Settings {
    #[track_caller]
    fn set_members(&mut self, members: u32) {
        assert!((2..=7).contains(&members), "a simulation has 2 to 7 members, not {members}");
        self.members = members;
    }

    #[track_caller]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is 0 to 500")]
    fn set_loss(&mut self, probability: f64) {
        assert!(
            (0.0..=0.5).contains(&probability),
            "a simulation's loss is from 0 to 0.5, such as 0.2 for 20 %, not {probability}"
        );
        self.loss = ((probability * 1000.0).round() as u64).max((probability > 0.0).into());
    }

    /// Runs a script with each seed.
    fn play(&self, subject: &str, script: impl Fn(&Cluster) + 'static) -> Result<Summary, String> {
        let (seeds, trace) = match std::env::var("CORACLE_SEED") {
            Ok(seed) => {
                let seed =
                    seed.parse().map_err(|_| format!("CORACLE_SEED={seed} is not a number"))?;
                (vec![seed], Trace::On)
            }
            Err(_) => (self.seeds.clone().collect(), Trace::Off),
        };
        let (script, members, mut sum) = (Rc::new(script), self.members, Summary::default());
        for seed in seeds {
            let (script, loss) = (Rc::clone(&script), self.loss);
            let outcome = Sim::run(seed, trace, move |sim| {
                script(&Cluster { sim: sim.clone(), members, seed, loss });
                let counts = sim.net().network.counts;
                Ledger::with(|ledger| {
                    ledger.summary.datagrams = counts.sent;
                    ledger.summary.lost = counts.lost;
                });
            });
            let ledger = Ledger::take();
            outcome.verdict.and_then(|()| ledger.verdict()).map_err(|why| {
                format!(
                    "{subject} fails with seed {seed}: {}\nTo replay it, set CORACLE_SEED={seed}.",
                    ledger.report(why)
                )
            })?;
            sum.commands += ledger.summary.commands;
            sum.faults += ledger.summary.faults;
            sum.applied_after_restore += ledger.summary.applied_after_restore;
            sum.refused += ledger.summary.refused;
            sum.datagrams += ledger.summary.datagrams;
            sum.lost += ledger.summary.lost;
            sum.lost_transactions += ledger.summary.lost_transactions;
        }
        Ok(sum)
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
