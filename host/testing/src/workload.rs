//! The clients of a simulation.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use coracle_product::{Exit, Sim};
use coracle_server::{Report, Service};
use coracle_sim::chance::Chance;

use crate::Random;
use crate::ledger::Ledger;

pub type Generate<S> = Rc<RefCell<dyn FnMut(&mut Random, &S) -> <S as Service>::Command>>;

pub struct Workload<S: Service> {
    generate: Generate<S>,
    random: RefCell<Random>,
    /// The commands that no client has taken yet, and the clients that still run.
    left: Cell<u64>,
    clients: Cell<u32>,
    acknowledged: Cell<u64>,
}

impl<S: Service> Workload<S> {
    pub fn new(generate: Generate<S>, seed: u64) -> Self {
        let random = RefCell::new(Random(Chance::new(seed, PURPOSE)));
        Self {
            generate,
            random,
            left: Cell::new(0),
            clients: Cell::new(0),
            acknowledged: Cell::new(0),
        }
    }

    /// Starts clients that send this many commands together.
    pub fn start(self: &Rc<Self>, sim: &Sim, members: u32, commands: u64) {
        self.left.set(commands);
        self.clients.set(CLIENTS);
        for _ in 0..CLIENTS {
            let (workload, handle) = (Rc::clone(self), sim.clone());
            sim.spawn(move || workload.run_client(&handle, members));
        }
    }

    pub fn is_busy(&self) -> bool {
        self.clients.get() > 0
    }

    fn run_client(&self, sim: &Sim, members: u32) {
        let ids: Vec<u32> = (1..=members).collect();
        let mut session = sim.session_on(sim.add_client_host(), &ids, None).named(S::NAME);
        session.limit(PATIENCE);
        while let Some(left) = self.left.get().checked_sub(1) {
            self.left.set(left);
            let mut random = self.random.borrow_mut();
            let command =
                Ledger::<S>::with(|it| self.generate.borrow_mut()(&mut random, &it.latest));
            let pause = Duration::from_millis(random.below(PAUSE_MILLISECONDS));
            drop(random);
            match session.submit::<S>(&command) {
                Ok(_) => self.acknowledged.update(|count| count + 1),
                // No fault lasts as long as the client waits.
                Err(failure) => fail::<S>(sim, members, format!("a command fails: {failure}")),
            }
            sim.sleep(pause);
        }
        self.clients.update(|count| count - 1);
    }

    /// Waits until all members have applied all commands, and checks that each took effect once.
    pub fn finish(&self, sim: &Sim, members: u32) {
        while self.is_busy() {
            sim.sleep(Duration::from_millis(PAUSE_MILLISECONDS));
        }
        let applied = |id| sim.status(id).map(|status| (status.applied, status.last.index));
        sim.until("all members have applied all commands", || {
            if let Some(why) = trouble(sim, members) {
                fail::<S>(sim, members, why);
            }
            applied(1).is_some_and(|(it, last)| it == last)
                && (2..=members).all(|id| applied(id) == applied(1))
        });
        let (acknowledged, commands) =
            (self.acknowledged.get(), Ledger::<S>::with(|it| it.commands()));
        if acknowledged != commands {
            fail::<S>(
                sim,
                members,
                format!("{acknowledged} commands were acknowledged, and {commands} applied"),
            );
        }
    }
}

/// Ends the simulation. A member's own trouble is the more likely cause.
fn fail<S: Service>(sim: &Sim, members: u32, why: String) -> ! {
    let why = trouble(sim, members).unwrap_or(why);
    Ledger::<S>::with(|ledger| ledger.fail(why))
}

/// Finds a member that has stopped, or raised an alarm about the service.
fn trouble(sim: &Sim, members: u32) -> Option<String> {
    (1..=members).find_map(|id| {
        if let Some(Exit::Failed(why)) = sim.exit(id) {
            return Some(format!("node {id} has stopped: {why}"));
        }
        let warnings = Report::new(sim.status(id)?, Vec::new()).warnings();
        let alarm = warnings.iter().find(|it| ["diverged", "bad_snapshot"].contains(&it.kind))?;
        Some(format!("node {id} raises an alarm: {alarm}"))
    })
}

const CLIENTS: u32 = 3;
const PAUSE_MILLISECONDS: u64 = 100;
const PATIENCE: Duration = Duration::from_secs(120);
/// Separates these random numbers from the simulator's own.
const PURPOSE: u64 = 100;
