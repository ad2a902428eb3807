//! The kit for tests with real sockets and clocks: [`ports`], [`members`], [`waiting`] and checkers.
//!
//! [`Relay`] is an unprivileged network on the loopback interface that loses, duplicates, delays
//! and reorders datagrams according to a seed. [`Client`] talks to nodes with a time limit. An
//! [`Adversary`] without a key replays, modifies and forges datagrams on that network. [`Ledger`]
//! tracks acknowledged additions, [`History`] checks linearizability, and [`ChangeHistory`] does so
//! for changes and lists of several keys.
//!
//! The tests themselves are in `host/tests/udp`, since cargo gives a program's path only to its own
//! package.

mod adversary;
mod changes;
mod client;
mod fate;
mod growth;
mod history;
mod ledger;
pub mod members;
pub mod model;
pub mod ports;
mod relay;
mod stopwatch;
pub mod waiting;

pub use adversary::Adversary;
pub use changes::{CHANGED_KEYS, ChangeHistory, KeyChange, Values};
pub use client::{Client, Failure};
pub use fate::Faults;
pub use growth::Growth;
pub use history::{History, OperationId};
pub use ledger::Ledger;
pub use relay::{Counts, Passed, Relay, Tap, Way};
pub use stopwatch::Stopwatch;
