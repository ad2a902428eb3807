//! `--profile`: timeouts for a kind of links.

use crate::os::Instant;
use crate::simulated::kit::{Cluster, client, run, status_of, until};

fn heartbeats(port: u16) -> u64 {
    let status = status_of(port);
    status["counters"]["heartbeats"].as_u64().expect("a number")
}

#[test]
fn a_quiet_cluster_sends_little_and_answers_at_once() {
    let trio = Cluster::trio(&["--profile", "quiet"]);
    let leader = trio.ports[trio.leader()];
    let start = Instant::now();
    let before = heartbeats(leader);
    until("two heartbeats pass", || heartbeats(leader) >= before + 2);
    let sent = heartbeats(leader) - before;
    let seconds = start.elapsed().as_secs();
    assert!(sent <= 1 + seconds / 2, "{sent} heartbeats in {seconds} s");
    // If those to the leader, or those to the followers, waited for a heartbeat, each would see one pass.
    let (to_leader, to_others): (Vec<u16>, _) =
        trio.ports.iter().partition(|port| **port == leader);
    for ports in [to_leader, to_others] {
        let before = heartbeats(leader);
        for port in ports.iter().cycle().take(6) {
            let ended = client(&format!("127.0.0.1:{port}"), &["set", "key", "1"]);
            assert_eq!(ended.code, Some(0), "{ended:?}");
        }
        let passed = heartbeats(leader) - before;
        assert!(passed < 6, "{passed} heartbeats for 6 commands to {ports:?}");
    }
}

#[test]
fn a_profile_that_is_not_known_is_refused_with_those_that_are() {
    let ended = run(&["node", "-m", "8001", "-o", "8002", "--profile", "lte"]);
    assert_eq!(ended.code, Some(2), "{ended:?}");
    for word in ["lte", "--profile", "lan, wan, quiet"] {
        assert!(ended.errors.contains(word), "{word}: {ended:?}");
    }
}
