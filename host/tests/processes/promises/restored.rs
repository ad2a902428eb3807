//! Machines on which a release has restored a backup with a new key, or has recovered.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use super::machines::machine;
use super::{kept, lock_recorded_ports, unpacked};
use crate::kit::eventually;

#[test]
fn a_machine_that_a_release_has_restored_remembers_its_earlier_cluster() {
    let _ports = lock_recorded_ports();
    for archive in kept("restored", ".tar.gz") {
        println!("{}", archive.display());
        for is_invitation_new in [false, true] {
            the_old_machine_follows(&archive, is_invitation_new);
        }
        the_next_restore_continues_above(&archive);
    }
}

/// Without the epochs from `.ancestors` in its invitation, the cluster would count as unrelated.
fn the_old_machine_follows(archive: &Path, is_invitation_new: bool) {
    let folder = unpacked(archive, "ancestors");
    let [mut a, mut b] = ["a", "b"].map(|name| machine(&folder, name));
    b.start();
    assert!(eventually(|| b.json(&["status"])["role"] == "leader"));
    let invitation = if is_invitation_new {
        b.done(&["invite"])
    } else {
        fs::read_to_string(folder.join("invitation")).unwrap()
    };
    a.join(&invitation, &[]);
    assert_eq!(a.done(&["client", "--timeout", "25s", "--raw", "get", "k"]), "restored");
}

/// Once the data is lost, only `.highest` tells how far the cluster had come.
fn the_next_restore_continues_above(archive: &Path) {
    let folder = unpacked(archive, "highest");
    let mut b = machine(&folder, "b");
    let reached: u64 = b.read("data/.highest").trim().parse().unwrap();
    assert!(reached > AFTER_VERSION, "{reached}");
    for file in fs::read_dir(b.path("data")).unwrap().map(Result::unwrap) {
        if !file.file_name().to_str().unwrap().starts_with('.') {
            fs::remove_file(file.path()).unwrap();
        }
    }
    b.done(&["restore", "--force", &folder.join("backup")]);
    b.start();
    assert!(eventually(|| b.json(&["status"])["durable"].as_u64() > Some(reached)));
}

#[test]
fn a_machine_that_a_release_has_recovered_asks_its_former_peer_before_the_next_recovery() {
    let _ports = lock_recorded_ports();
    for archive in kept("recovered", ".tar.gz") {
        for remembers in [true, false] {
            let folder = unpacked(&archive, "former");
            let [mut a, b] = ["a", "b"].map(|name| machine(&folder, name));
            if !remembers {
                fs::remove_file(a.path("data/.former")).unwrap();
            }
            let peer = UdpSocket::bind(&b.address).unwrap();
            peer.set_nonblocking(true).unwrap();
            a.done(&["recover", "--yes"]);
            assert_eq!(peer.recv(&mut [0; 2048]).is_ok(), remembers, "{}", archive.display());
            a.start();
            assert_eq!(a.done(&["client", "--timeout", "25s", "--raw", "get", "k"]), "saved");
        }
    }
}

/// The `--after-version` of the recorded restore, which is far above the backup's versions.
const AFTER_VERSION: u64 = 5_000_000_000_000;
