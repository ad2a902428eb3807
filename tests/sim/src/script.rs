//! Scenarios: the protocol as golden text. A script lists what happens to a cluster, with each
//! command's output beneath it. `tests/sim/README.md` describes the language.
//!
//! The cluster is the real core on the simulator's machines, disks and clocks. Only what the script
//! says happens, so a run is deterministic. The simulator's invariants are checked after every
//! step.

mod client;
mod commands;
mod condition;
mod file;
pub mod film;
mod label;
mod medium;
mod pattern;
pub mod search;
mod step;
mod text;
mod time;
mod wire;
mod words;
mod world;

pub use commands::{COMMANDS, Command, command, reference};
pub use condition::{CONDITIONS, Condition};
pub use file::{Played, Ran, Script, ScriptError};

use crate::invariants::Violation;

/// Why a command did not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The command is invalid. Nothing has happened.
    Misused(String),
    /// An expectation failed.
    Failed(String),
    /// An invariant does not hold.
    Broken(Violation),
}

/// The result of a command.
pub type Done = Result<(), Stop>;

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Broken(violation)
    }
}

impl std::fmt::Display for Stop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Misused(why) | Self::Failed(why) => f.write_str(why),
            Self::Broken(violation) => write!(f, "breaks {violation}"),
        }
    }
}

/// The verbosity of a script's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loudness {
    /// Nothing.
    Quiet,
    /// Role changes, truncations and answers to requests.
    #[default]
    Events,
    /// Every datagram and every write too.
    Loud,
}
