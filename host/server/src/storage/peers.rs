//! The file in which a witness keeps the addresses that it has learned.
//!
//! A server finds the members in its log. A witness has none, and the addresses in its options go
//! stale when members move or are replaced. The file holds only hints, so no error stops the node.

use std::io;
use std::net::SocketAddr;

use coracle::NodeId;
use log::warn;

use super::notes::{Note, Notes};

/// Other members and their addresses.
pub type Peers = Vec<(NodeId, SocketAddr)>;

/// Reads the file, which has one `ID=ADDRESS` per line. A missing one is empty.
pub fn load(notes: &Notes) -> Peers {
    read(notes).unwrap_or_else(|error| {
        warn!("{} cannot be read ({error}): {}", notes.path(PEERS), PEERS.unwritten);
        Peers::new()
    })
}

/// Replaces the file's contents, without waiting for the disk.
pub fn store(notes: &mut Notes, peers: &Peers) {
    let lines: Vec<_> = peers.iter().map(|(id, address)| format!("{id}={address}\n")).collect();
    notes.write(PEERS, Some(lines.concat()));
}

fn read(notes: &Notes) -> io::Result<Peers> {
    let parse = |line: &str| {
        let (id, address) = line.split_once('=')?;
        Some((NodeId(id.parse().ok()?), address.parse().ok()?))
    };
    let peers: Option<Peers> = notes.read(PEERS)?.unwrap_or_default().lines().map(parse).collect();
    peers.ok_or_else(|| io::Error::other("a line is not ID=ADDRESS"))
}

const PEERS: Note = Note {
    name: "peers",
    unwritten: "after a restart, this witness may not find members that have moved until they contact it",
};

#[cfg(test)]
mod tests {
    use coracle_disk::Directory;

    use super::*;
    use crate::addressing::loopback;
    use crate::datagram::traffic::Traffic;
    use crate::storage::metered::Metered;

    fn open(folder: &tempfile::TempDir) -> Notes {
        let directory = Directory::take(folder.path()).unwrap();
        Notes::new(Metered::new(directory, Traffic::default()), true)
    }

    #[test]
    fn the_last_addresses_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let peers =
            |port| vec![(NodeId(1), loopback(port)), (NodeId(7), "[fe80::1%2]:9".parse().unwrap())];
        let mut file = open(&folder);
        assert_eq!(load(&file), []);
        (1..=50).for_each(|port| store(&mut file, &peers(port)));
        drop(file);
        assert_eq!(load(&open(&folder)), peers(50));
    }

    #[test]
    fn a_damaged_file_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let file = open(&folder);
        let long = "1=10.0.0.1:7000\n".repeat(1000);
        for bytes in [&b"1=10.0.0.1"[..], b"x=10.0.0.1:7000", b"\xff\0", long.as_bytes()] {
            std::fs::write(folder.path().join(PEERS.name), bytes).unwrap();
            assert_eq!(load(&file), []);
        }
    }
}
