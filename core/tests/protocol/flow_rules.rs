//! What a leader and its followers owe each other: one node among peers that the test makes up.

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
