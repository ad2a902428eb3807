//! A deterministic simulation of coracle.
//!
//! Runs the real core, with real datagrams, over networks, disks and clocks that fail as a seed
//! dictates. A seed always gives the same run, bit for bit. The invariants listed in
//! docs/design/invariants.md are checked after every step of every node. Finally the faults stop, and the
//! cluster must recover. See `cargo sim --help`.

#![forbid(unsafe_code)]
#![allow(
    clippy::cast_possible_truncation,
    reason = "draws are below bounds that fit, and places are numbers of a few digits"
)]

pub mod batch;
pub mod clients;
pub mod clock;
pub mod describe;
pub mod dimensions;
pub mod disk;
pub mod entries;
pub mod excuse;
pub mod excuses;
pub mod faults;
pub mod history;
pub mod host;
pub mod hostile;
pub mod invariants;
pub mod machine;
pub mod peer;
pub mod picture;
pub mod places;
pub mod plan;
pub mod rare;
pub mod report;
pub mod run;
pub mod script;
pub mod sealed;
pub mod shrink;

pub use coracle_devices::{chance, network, queue};
