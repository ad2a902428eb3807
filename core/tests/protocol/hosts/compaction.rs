//! Compaction on nodes that store nothing.

use super::notes::{NOTE, Note};
use super::setup::{Drive, HOST, formed};

#[test]
fn entries_that_all_members_hold_are_dropped_without_a_snapshot() {
    let mut cluster = formed([HOST; 3]);
    let text = &"n".repeat(500);
    (0..50).for_each(|_| cluster.note(Note { text, ..NOTE }));
    for counters in cluster.running().map(|node| node.raft().counters()) {
        assert!(counters.compactions > 0);
        assert_eq!(counters.snapshots_saved, 0);
    }
}
