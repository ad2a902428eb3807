//! Records what the first member made of each command, and holds the others to it.
//!
//! The ledger is thread-local, because a state that is restored from a snapshot can carry no reference.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::{Debug, Write};
use std::panic::resume_unwind;
use std::rc::Rc;

use coracle_server::Service;
use coracle_server::service::{digest, round_trip};
use serde::{Deserialize, Serialize};

pub type Invariant<S> = Rc<dyn Fn(&S)>;

pub struct Ledger<S> {
    /// The state after the last step.
    pub latest: S,
    invariant: Invariant<S>,
    initial: u64,
    steps: Vec<Step>,
    /// The number of commands up to the one that a member began last, and the fault found there.
    at: usize,
    fault: Option<String>,
    pub applied_after_restore: u64,
}

struct Step {
    command: String,
    /// The digests of the state and the response, once a member has them.
    effect: Option<(u64, u64)>,
}

/// A service that reports to the ledger.
#[derive(Clone, Serialize, Deserialize)]
#[serde(bound = "S: Service")]
pub struct Checked<S> {
    state: S,
    applied: usize,
    #[serde(skip)]
    is_original: bool,
}

thread_local! {
    static LEDGER: RefCell<Option<Box<dyn Any>>> = const { RefCell::new(None) };
}

impl<S: Service> Ledger<S> {
    pub fn open(latest: S, invariant: Invariant<S>) {
        let (initial, steps) = (latest.digest(), Vec::new());
        let ledger = Self {
            latest,
            invariant,
            initial,
            steps,
            at: 0,
            fault: None,
            applied_after_restore: 0,
        };
        LEDGER.set(Some(Box::new(ledger)));
    }

    pub fn with<T>(act: impl FnOnce(&mut Self) -> T) -> T {
        LEDGER.with_borrow_mut(|ledger| {
            act(ledger
                .as_mut()
                .and_then(|it| it.downcast_mut())
                .expect("this service's ledger is open"))
        })
    }

    pub fn close() -> Box<Self> {
        LEDGER.take().and_then(|it| it.downcast().ok()).expect("this service's ledger is open")
    }

    pub const fn commands(&self) -> u64 {
        self.steps.len() as u64
    }

    pub fn check_latest() {
        Self::with(|ledger| {
            (ledger.invariant)(&ledger.latest);
            match round_trip(&ledger.latest) {
                Ok(restored) if restored.digest() == ledger.latest.digest() => {}
                Ok(_) => ledger.fail(REORDERED.to_owned()),
                Err(why) => {
                    ledger.fail(format!("the state would not survive a restart, because {why}"))
                }
            }
        });
    }

    /// Ends the simulation, without the message of a panic.
    pub fn fail(&mut self, why: String) -> ! {
        self.fault = Some(why);
        resume_unwind(Box::new(()))
    }

    /// Describes a failure, for which the simulator has this reason.
    pub fn report(&self, reason: String) -> String {
        let mut report = self.fault.clone().unwrap_or(reason);
        report.push_str(if self.at == 0 {
            "\nNo command was applied."
        } else {
            "\nThe last commands:"
        });
        let steps = (1..).zip(&self.steps).take(self.at).skip(self.at.saturating_sub(SHOWN));
        for (number, step) in steps {
            write!(report, "\n{number:>6}: {}", step.command).expect("a string grows");
        }
        report
    }
}

impl<S: Service> Checked<S> {
    pub fn new(state: S) -> Self {
        Ledger::<S>::with(|ledger| {
            if state.digest() != ledger.initial {
                ledger.fail("the members start with different states".to_owned());
            }
        });
        Self { state, applied: 0, is_original: true }
    }
}

impl<S: Service<Command: Debug>> Service for Checked<S> {
    const NAME: &str = S::NAME;
    type Command = S::Command;
    type Response = S::Response;

    fn apply(&mut self, command: S::Command) -> S::Response {
        let place = self.applied;
        self.applied += 1;
        Ledger::<S>::with(|ledger| {
            if place == ledger.steps.len() {
                let mut command = format!("{command:?}");
                command.truncate(command.floor_char_boundary(COMMAND_BYTES));
                ledger.steps.push(Step { command, effect: None });
            }
            ledger.at = self.applied;
            ledger.applied_after_restore += u64::from(!self.is_original);
        });
        let response = self.state.apply(command);
        let effect = (self.state.digest(), digest(&response));
        let first = Ledger::<S>::with(|ledger| ledger.steps[place].effect.replace(effect));
        let differing = match first {
            None => {
                Ledger::with(|ledger| ledger.latest = self.state.clone());
                Ledger::<S>::check_latest();
                return response;
            }
            Some(first) if first == effect => return response,
            Some((state, _)) if state == effect.0 => "responses",
            Some(_) => "states",
        };
        let why =
            format!("command {} gives the members different {differing}: {DIVERGED}", self.applied);
        Ledger::<S>::with(|ledger| ledger.fail(why))
    }

    fn digest(&self) -> u64 {
        self.state.digest()
    }
}

const DIVERGED: &str = "`apply` must not depend on the order of a `HashMap` or `HashSet`, on a clock, on \
    random numbers or on a `#[serde(skip)]` field";
const REORDERED: &str = "the state has another digest after a restart: if it writes a set as a list in any \
    order, sort that, or override `Service::digest`";
/// How many commands a report shows, and how much of each.
const SHOWN: usize = 10;
const COMMAND_BYTES: usize = 200;
