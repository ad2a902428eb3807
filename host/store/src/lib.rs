//! A coordination store for small clusters: keys with versions, conditions, expiry, leases, locks,
//! lists and watches.
//!
//! [`Store`] is the state machine for hosts, and [`Client`] talks to a cluster of them.
//!
//! ```no_run
//! use coracle_server::{Session, servers_on};
//! use coracle_store::{Change, Client};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut client = Client::new(Session::new(&servers_on(&[9001, 9002, 9003]))?);
//!
//! // All or nothing, and only if nobody was faster.
//! client.change(&Change::new().if_absent("job/7").set("job/7", "ann").delete("queue/7"))?;
//!
//! // A consistent snapshot, followed by every later change, once and in order.
//! let jobs = client.list("job/", |job| println!("{job:?}"))?;
//! for change in client.watch("job/", true, Some(jobs.next()))? {
//!     println!("{:?}", change?);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::hold`] takes a lease, and [`Client::stand_in_line`] a [lock].
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod answers;
mod backup;
mod change;
mod client;
mod direct;
mod encoding;
mod error;
mod health;
mod integer;
#[doc(hidden)]
pub mod internal;
mod json;
mod local;
pub mod lock;
mod machine;
mod memory;
mod numbers;
mod shared;
mod watch_index;
mod watches;

pub use answers::{Applied, Content, Event, EventKind, Found, Item};
pub use backup::{Backup, BackupError};
pub use change::{Change, Mutation, Precondition};
pub use client::{Client, LeaseGuard, LeaseKeeper, Listing, Page, Until, Usage, Watch};
pub use coracle_machines::Refusal;
pub use coracle_machines::store::{Cursor, LeaseId, Life};
pub use error::StoreError;
pub use machine::{INIT_BYTES, STANDARD_CAPACITY, Store, Stored};
pub use numbers::{ParseVersionError, Version};
pub use watches::Watches;

/// Generates the same cases in every run, so that failures are reproducible.
#[cfg(test)]
fn seeded(cases: u32) -> proptest::prelude::ProptestConfig {
    proptest::prelude::ProptestConfig {
        cases,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..Default::default()
    }
}
