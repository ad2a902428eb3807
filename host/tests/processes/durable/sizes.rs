//! Nodes whose logs differ in size, and one that comes back with a smaller log than it had.

use super::Cluster;

const LARGE: &[&str] = &["--log-entries", "1024", "--log-bytes", "1MiB"];
const SMALL: &[&str] = &["--log-entries", "64", "--log-bytes", "16KiB"];

#[test]
fn every_voter_uses_as_much_of_its_log_as_the_smallest_one_has() {
    let mut cluster = Cluster { more: LARGE, ..Cluster::blank::<3>("sizes") };
    cluster.start(0);
    cluster.start(1);
    cluster.more = SMALL;
    cluster.start(2);
    cluster.leader();
    for place in 0..3 {
        let status = cluster.until(place, "in the cluster", |status| status["commit"] != 0);
        let limits = (&status["log"]["capacity"], &status["limits"]["log_entries"]["bound"]);
        assert_eq!(limits, (&(16 * 1024).into(), &64.into()), "{status}");
    }
    // Many times what the smallest log holds, with one of the others away.
    cluster.kill(0);
    for _command in 0..150 {
        cluster.done(&["add", "1"]);
    }
    cluster.more = LARGE;
    cluster.start(0);
    cluster.settle();
    assert_eq!(cluster.value(0), "150");
}

#[test]
fn a_node_does_not_come_back_with_a_smaller_log_than_it_had() {
    let mut cluster = Cluster::form_with::<3>("shrunk", LARGE);
    cluster.done(&["add", "7"]);
    cluster.settle();
    cluster.kill(2);
    let before = cluster.files(2);
    cluster.more = SMALL;
    let errors = cluster.refused(2);
    for said in [
        "not started: the log is smaller than when the node was added",
        "start it with at least --log-bytes 1048576 and --log-entries 1024",
    ] {
        assert!(errors.contains(said), "{said}: {errors}");
    }
    assert!(!errors.contains("empty directory"), "{errors}");
    let named = |(name, bytes): &(String, Vec<u8>)| name.starts_with("log-") && !bytes.is_empty();
    assert!(before.iter().any(named), "there is a log");
    cluster.more = LARGE;
    cluster.start(2);
    cluster.settle();
    assert_eq!(cluster.value(2), "7", "nothing was lost");
}
