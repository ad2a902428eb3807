//! The whole product in virtual time: real members with the real store, disk format, witnesses and
//! seals, real clients, and an operator. A seed gives the same run, bit for bit.
//!
//! [`run`] plays a seed and checks what users are promised. [`Sim`] is the surface for scenario
//! tests. `README.md` describes both. [`locks`] times the failovers of `coracle hold`, and [`os`]
//! runs the `coracle` program itself.

pub mod clock;
mod disk;
#[path = "../../../host/disk/tests/storage/fake.rs"]
pub mod fake;
mod host;
pub mod locks;
mod machine;
mod net;
pub mod os;
mod plan;
mod program;
mod run;
mod sim;
mod task;
mod trace;
mod workload;

pub use machine::{Entry, Exit, Naming, Program, Spec};
pub use net::FAIR;
pub use plan::{Choice, Dimension};
pub use program::Launcher;
pub use run::{Gateways, Load, check_gateways, run};
pub use sim::{Outcome, Sim};
pub use task::TaskId;
pub use trace::Trace;
pub use workload::frontend::{Events, Frontend, Versioned};
pub use workload::ledger::{Changes, Gateway, Seen, Step};
