//! The core's test kit.
//!
//! - `cluster` runs three `Node`s, and `client` sends them requests.
//! - `trio` runs three bare `Raft`s on the same `network`.
//! - `harness` has one node among scripted peers. It never allocates, so that the rules can run on
//!   microcontrollers.
//! - Other packages include `shared`, whose `attached` connects a witness or a real client.

pub mod board;
pub mod client;
pub mod cluster;
pub mod disk;
pub mod network;
#[path = "../../../tests/rules/src"]
#[allow(dead_code, unused_imports, unreachable_pub, reason = "the rules need the rest")]
mod rules {
    pub mod harness;
}
pub mod sum;
pub mod trio;

pub use rules::harness::{self, seeded};
