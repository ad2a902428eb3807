//! The temporary directory of a local cluster.

use super::*;
use crate::kit::{Folder, Process, Signal, base_port};

#[test]
fn a_temporary_folder_goes_away_with_the_cluster_that_ends() {
    let folder = Folder::new("cluster-temporary");
    let count = || fs::read_dir(folder.path()).unwrap().count();
    for is_interrupted in [false, true] {
        let base = base_port();
        let temporary = [("TMPDIR", folder.path())];
        let mut cluster = Process::start_in(&["cluster", "--base-port", &base], &temporary);
        for start in ["starting ", "from another terminal: ", "ready: node "] {
            expect_start(&mut cluster, start);
        }
        assert_eq!(count(), 1);
        if is_interrupted {
            cluster.signal(Signal::INT);
            assert_eq!(cluster.status().code(), Some(130));
        } else {
            cluster.send("quit");
            assert!(cluster.status().success());
        }
        assert_eq!(count(), 0);
    }
}
