//! Numbers that clients have kept, after a recovery from a survivor that never saw them.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::kit::{CALM, Cluster, run};

#[test]
fn nothing_that_the_lost_majority_handed_out_is_reused_after_a_recovery() {
    let mut cluster = Cluster::of(3).durable().with(CALM).form();
    let (servers, claims) = (cluster.servers(), cluster.data(3));
    let client = |words: &[&str]| crate::kit::client(&servers, words);
    let token = || -> u64 {
        let place = ["hold", "db", "--servers", &servers, "--directory", claims.to_str().unwrap()];
        let held = run(&[&place[..], &["--", "sh", "-c", "echo $CORACLE_TOKEN"]].concat());
        held.output.trim().parse().unwrap_or_else(|_| panic!("{held:?}"))
    };
    let write = |cluster: &Cluster, value| -> (String, Value) {
        let lease = cluster.done(&["lease", "grant", "1h"]);
        let set = cluster.done(&["set", "--json", "--lease", &lease, "a", value]);
        (lease, serde_json::from_str(&set).unwrap())
    };
    let first = token();
    cluster.settle();
    cluster[2].kill();
    cluster.leader();
    let (lease, lost) = write(&cluster, "lost");
    let last = token();
    cluster.kill_all();
    [0, 1].into_iter().for_each(|place| fs::remove_dir_all(cluster.data(place)).unwrap());
    assert_eq!(run(&["recover", "--yes", cluster.data(2).to_str().unwrap()]).code, Some(0));
    cluster.start(2);
    assert_eq!(cluster.leader(), 2);
    write(&cluster, "new");

    let index = lost["index"].as_u64().unwrap();
    for version in [&index.to_string(), lost["tag"].as_str().unwrap()] {
        assert_eq!(client(&["set", "--if-version", version, "a", "stale"]).code, Some(5));
        assert_eq!(client(&["watch", "--from", version]).code, Some(6));
    }
    assert_eq!(client(&["lease", "keep-alive", &lease]).code, Some(2));
    // Earlier releases name a lease by its index.
    for id in (index - 5..index + 10).map(|index| index.to_string()).chain([lease]) {
        assert!(cluster.done(&["lease", "revoke", &id]).ends_with("it had ended before"), "{id}");
    }
    assert_eq!(cluster.done(&["get", "a"]), "a = new");

    let next = token();
    assert!(first < last && last < next, "{first} {last} {next}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!(next >> 20 < now + 60, "{next} is far ahead of the clocks");
}
