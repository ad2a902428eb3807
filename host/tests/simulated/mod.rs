//! The program as a user meets it, on a simulated operating system and in virtual time.
//!
//! These are compiled into the program's unit tests, where `crate::os` is that system. Run them with
//! `cargo test --bin coracle simulated`; `SEED=7` gives them other delays. Those of
//! machines that `init` or `join` has set up need Unix.

mod client;
mod cluster;
mod control;
#[cfg(unix)]
mod disasters;
mod durable;
mod ending;
mod epochs;
mod forms;
#[cfg(unix)]
mod from_config;
mod health;
mod inspect;
mod is_leader;
mod kit;
mod logs;
#[cfg(unix)]
mod managed;
mod members;
#[cfg(unix)]
mod memory;
mod moves;
mod node;
mod profiles;
#[cfg(unix)]
mod random;
mod recovery;
mod relay;
mod replacing;
mod scripts;
mod sealed;
#[cfg(unix)]
mod setup;
mod status;
mod store;
#[cfg(unix)]
mod succession;
#[cfg(unix)]
mod systemd;
#[cfg(unix)]
mod upgrade;
mod witness;
