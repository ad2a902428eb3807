//! Three servers, and a fourth whose addition they have lost after it had heard their leader.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use coracle_udp::ports::is_archived;

use super::{kept, lock_recorded_ports, unpacked};
use crate::kit::{Cluster, eventually};

#[test]
fn a_server_that_was_joining_with_a_release_asks_again() {
    let _ports = lock_recorded_ports();
    for archive in kept("joining", ".tar.gz") {
        println!("{}", archive.display());
        let mut cluster = resume(&archive);
        let incarnation = cluster.inspect(JOINING)["incarnation"].clone();
        cluster.start_with(JOINING, &["--join", &cluster.server(0)]);
        assert!(eventually(|| cluster.voters() == 4));
        assert_eq!(cluster.status_of(JOINING)["incarnation"], incarnation);
        assert!(eventually(|| !cluster.data(JOINING).join("joining").exists()));
        drop(cluster);

        // Only that file tells a lost addition from a removal.
        let mut cluster = resume(&archive);
        fs::remove_file(cluster.data(JOINING).join("joining")).unwrap();
        cluster.start_with(JOINING, &["--join", &cluster.server(0)]);
        cluster[JOINING].expect_error("was removed");
    }
}

/// Starts the three servers at their recorded ports, where the fourth looks for them.
fn resume(archive: &Path) -> Cluster {
    let mut cluster = Cluster::of(3).durable().no_console();
    cluster.folder = unpacked(archive, "joining");
    let first = &cluster.inspect(0)["configuration"]["members"][0]["address"];
    let first = first.as_str().unwrap().parse::<SocketAddr>().unwrap().port();
    cluster.ports = (first..first + 4).collect();
    for port in &cluster.ports {
        assert!(is_archived(*port), "add {port} to tests/udp/src/ports.rs");
    }
    let cluster = cluster.form();
    assert_eq!(cluster.done(&["get", "k"]), "k = after");
    cluster
}

const JOINING: usize = 3;
