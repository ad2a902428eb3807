//! The kit for tests with real sockets and clocks: [`ports`], [`members`], [`waiting`] and checkers.
//!
//! [`Relay`] is a network on the loopback interface that loses, doubles, delays and reorders
//! datagrams by a seed, and needs no privileges. [`Client`] speaks to nodes within a bounded time.
//! An [`Adversary`] on that network repeats, changes and forges datagrams, and has no key.
//! [`Ledger`] knows what was acknowledged, [`History`] whether answers can be explained, and [`ChangeHistory`]
//! the same of changes and lists of several keys.
//!
//! The tests themselves are `host/tests/udp`: cargo names the program to its own package only.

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
