//! A `coracle recover` that is killed.

use std::thread::sleep;
use std::time::Instant;

use crate::kit::{Cluster, GAP, Process, last_index};

/// How often a recovery is killed.
const ATTEMPTS: u32 = 12;

#[test]
fn a_recovery_that_is_killed_leaves_the_old_cluster_or_the_new_one() {
    let cluster = Cluster::destroyed();
    let old = cluster.inspect(2);
    let started = Instant::now();
    assert_eq!(cluster.recover(2, &["--yes"]).code, Some(0));
    let takes = started.elapsed();
    // Each time a little later.
    for attempt in 0..ATTEMPTS {
        let before = cluster.inspect(2);
        let data = cluster.data(2);
        let mut process = Process::start(&["recover", data.to_str().unwrap(), "--yes"]);
        sleep(takes * attempt / ATTEMPTS);
        process.kill();
        let now = cluster.inspect(2);
        if now["epoch"] == before["epoch"] {
            assert_eq!(now["log"]["last"], before["log"]["last"]);
            assert_eq!(now["configuration"], before["configuration"]);
        } else {
            assert!(last_index(&now) >= last_index(&before) + GAP);
            assert_eq!(now["configuration"]["members"].as_array().unwrap().len(), 1);
        }
    }
    assert_ne!(cluster.inspect(2)["epoch"], old["epoch"]);
    let mut cluster = cluster;
    cluster.start(2);
    assert_eq!(cluster.done(&["get"]), "5");
    assert_eq!(cluster.done(&["get", "K"]), "K = hello");
}
