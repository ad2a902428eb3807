//! `coracle init` with a real node and `hold`. `tests/failover/install` adds systemd.

use crate::kit::machine::Machine;

#[test]
fn a_new_cluster_grants_its_first_lock_at_once() {
    let (a, _) = Machine::first("a");
    a.await_vote();
    let hold = ["hold", "--directory", &a.folder.join("run"), "--try", "shop"];
    let token = a.done(&[&hold[..], &["--", "sh", "-c", "echo $CORACLE_TOKEN"]].concat());
    // As in any cluster, so that tokens keep growing if this one is ever restored.
    assert!(token.trim().parse::<u64>().unwrap() >> 20 > 1_700_000_000, "{token}");
}
