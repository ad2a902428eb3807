//! Client sessions in a cluster of two versions.

use coracle::NodeId;

use super::*;
use crate::kit::relayed::relay_id;

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_node_keeps_an_idle_session_beside_a_current_leader() {
    keeps_an_idle_session(CORACLE, &earlier());
}

/// That leader renews the session with duplicates that carry a stand-in.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_current_node_keeps_an_idle_session_beside_an_earlier_leader() {
    keeps_an_idle_session(&earlier(), CORACLE);
}

/// Two nodes run the `first` program, and the one that leads at the end runs the `second`.
fn keeps_an_idle_session(first: &str, second: &str) {
    let folder = tempfile::TempDir::new().unwrap();
    let arguments = |place: usize| {
        let data = folder.path().join(place.to_string());
        let own = ["--data-dir", data.to_str().unwrap(), "--sessions", "4"];
        own.iter().chain(STEADY).map(|argument| (*argument).to_owned()).collect()
    };
    let mut cluster = Relayed::lay(1, 3, 3, 1, Faults::default(), arguments);
    for (place, program) in [first, first, second].into_iter().enumerate() {
        cluster.start_again_as(place, program);
    }
    let hand_to = |cluster: &Relayed, place: usize| {
        assert!(eventually(|| {
            let _asked = cluster.client_of(place).transfer(NodeId(relay_id(place)), SOON);
            cluster.leader(&NODES) == place
        }));
    };
    hand_to(&cluster, 0);
    let mut idle = cluster.client(0);
    idle.add(&100.into(), SOON).unwrap();

    // Each restart leaves a member's session behind.
    for sum in 101..=108 {
        cluster.nodes[1].send("add 1");
        assert!(eventually(|| cluster.client_of(2).integer(SOON) == Ok(sum.into())), "{sum}");
        cluster.kill(&[1]);
        cluster.start_again_as(1, first);
    }
    assert!(cluster.status_of(2).counters.sessions_evicted >= 5);

    hand_to(&cluster, 2);
    idle.add(&100.into(), SOON).unwrap();
    for place in NODES {
        assert_eq!(cluster.client_of(place).integer(SOON), Ok(208.into()), "node {place}");
        assert_eq!(cluster.status_of(place).counters.sessions_expired, 0, "node {place}");
    }
}
