//! Flow control between a leader and its followers, with one real node among scripted peers.

mod appends;
mod members;
mod paths;
mod snapshots;

use crate::support::harness;
