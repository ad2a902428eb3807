//! A node that comes back with a smaller log than it had.

use crate::simulated::kit::Cluster;

const LARGE: &[&str] = &["--log-entries", "1024", "--log-bytes", "1MiB"];
const SMALL: &[&str] = &["--log-entries", "64", "--log-bytes", "16KiB"];

#[test]
fn a_node_does_not_come_back_with_a_smaller_log_than_it_had() {
    let mut cluster = Cluster::of(3).durable().with(LARGE).form();
    cluster.done(&["add", "7"]);
    cluster.settle();
    cluster[2].kill();
    let before = cluster.files(2);
    cluster = cluster.with(SMALL);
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
    cluster = cluster.with(LARGE);
    cluster.start(2);
    cluster.settle();
    assert_eq!(cluster.value(2), "7", "nothing was lost");
}
