//! Flow control between a leader and its followers, with one real node among scripted peers.

mod appends;
mod members;
mod paths;
mod snapshots;
#[path = "../../../tests/rules/src"]
#[allow(dead_code, unused_imports, unreachable_pub, reason = "other tests need the rest")]
mod rules {
    pub mod harness;
}

use rules::harness;
