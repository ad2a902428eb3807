//! All nodes store nothing and restart. The next epoch starts empty, and clients of the previous
//! one are notified.

use crate::simulated::kit::{Cluster, Ended, Process, eventually};
use crate::simulated::relay::Relay;

#[test]
fn a_full_restart_begins_empty_under_a_new_epoch_and_a_token_of_before_is_told_so() {
    let mut trio = Cluster::steady(&["-i", "4"]);
    trio.done(&["add", "5"]);
    trio.done(&["set", "A", "42"]);
    let token = token_of_add_7(&trio);
    let before = epoch(&trio);

    trio.kill_all();
    trio.start_all();
    trio.leader();
    assert_ne!(epoch(&trio), before);
    for _time in 0..2 {
        let Ended { code, output, errors } = trio.client(&["--retry", &token]);
        assert_eq!((code, output.as_str()), (Some(3), ""), "{errors}");
        assert!(
            errors.starts_with(
                "outcome unknown: the cluster was formed again and has lost some or all of its data: "
            ),
            "{errors}"
        );
        assert!(!errors.contains("to retry it"), "there is nothing to retry: {errors}");
    }
    assert_eq!(trio.done(&["get"]), "4", "it begins with what the nodes were started with");
    assert_eq!(trio.done(&["get", "A"]), "A is not set");
    assert!(trio.done(&["add", "1"]).starts_with("committed: add 1 "));
    assert_eq!(trio.done(&["get"]), "5");
}

#[test]
fn a_watch_ends_with_its_epoch_as_when_the_history_is_gone() {
    let mut trio = Cluster::steady(&[]);
    let set = trio.done(&["set", "--json", "--if-absent", "A", "1"]);
    let from = set.parse::<serde_json::Value>().unwrap()["index"].to_string();
    let servers = trio.servers();
    let mut watch =
        Process::start(&["client", "--servers", &servers, "watch", "A", "--from", &from]);
    assert!(watch.line().ends_with("A = 1"));

    trio.kill_all();
    trio.start_all();
    watch.expect_error("forgotten: the cluster was formed again");
    assert_eq!(watch.status().code(), Some(6));
}

/// The retry token for a command that was applied, but whose reply was lost.
fn token_of_add_7(trio: &Cluster) -> String {
    let relay = Relay::start(trio.ports[trio.leader()]);
    let ended = relay.client(&["add", "7"]);
    assert!(ended.code == Some(3) && eventually(|| relay.kept() > 0), "{ended:?}");
    let (_, token) = ended.errors.split_once(" --retry ").expect("a token");
    token.trim_end().to_owned()
}

fn epoch(trio: &Cluster) -> String {
    let status = trio.status_of(0);
    status["epoch"].as_str().expect("an epoch").to_owned()
}
