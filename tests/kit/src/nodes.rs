//! Small clusters of the core in virtual time.
//!
//! - `cluster` runs three `Node`s, and `client` sends them requests.
//! - `attached` connects a witness or a real client to such a cluster.
//! - `trio` runs three bare `Raft`s on the same `network`.

mod attached;
pub mod board;
pub mod client;
pub mod cluster;
pub mod disk;
pub mod network;
pub mod sum;
pub mod trio;

pub use crate::seeded;
