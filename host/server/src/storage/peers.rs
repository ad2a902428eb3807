//! The file in which a witness keeps the addresses that it has learned.
//!
//! A server finds the members in its log. A witness has none, and the addresses in its options go
//! stale when members move or are replaced. The file holds only hints, so no error stops the node.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use coracle::NodeId;
use coracle_disk::{File, Files};
use log::warn;

use super::metered::Metered;

/// Other members and their addresses.
pub type Peers = Vec<(NodeId, SocketAddr)>;

/// A text file with one `ID=ADDRESS` per line. Dropping it waits for the last write.
pub struct PeerFile {
    files: Metered,
    /// Whether a thread writes, so that a slow disk delays no vote. A simulation has none.
    is_threaded: bool,
    /// The contents that no thread has begun to write yet.
    queued: Arc<Mutex<Option<Peers>>>,
    writer: Option<JoinHandle<()>>,
}

impl PeerFile {
    pub fn new(files: Metered, is_threaded: bool) -> Self {
        Self { files, is_threaded, queued: Arc::default(), writer: None }
    }

    /// Reads the file. A missing one is empty.
    pub fn load(&self) -> Peers {
        read(&self.files).unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                warn!("{} cannot be read ({error}): {WITHOUT}", self.files.path(NAME));
            }
            Peers::new()
        })
    }

    /// Replaces the file's contents, without waiting for the disk.
    pub fn store(&mut self, peers: Peers) {
        if !self.is_threaded {
            return report(&self.files, write(&self.files, &peers));
        }
        if swap(&self.queued, Some(peers)).is_some() {
            return;
        }
        let (files, queued) = (self.files.clone(), Arc::clone(&self.queued));
        let previous = self.writer.take();
        let spawned = thread::Builder::new().name("peers".to_owned()).spawn(move || {
            join(previous);
            if let Some(peers) = swap(&queued, None) {
                report(&files, write(&files, &peers));
            }
        });
        match spawned {
            Ok(writer) => self.writer = Some(writer),
            Err(error) => {
                swap(&self.queued, None);
                report(&self.files, Err(error));
            }
        }
    }
}

impl Drop for PeerFile {
    fn drop(&mut self) {
        join(self.writer.take());
    }
}

fn read(files: &Metered) -> io::Result<Peers> {
    let file = files.open(NAME)?;
    let length = usize::try_from(file.length()?).ok().filter(|length| *length <= MAX_BYTES);
    let mut bytes = vec![0; length.ok_or_else(|| io::Error::other("it is too long"))?];
    file.read_at(0, &mut bytes)?;
    let parse = |line: &str| {
        let (id, address) = line.split_once('=')?;
        Some((NodeId(id.parse().ok()?), address.parse().ok()?))
    };
    let peers: Option<Peers> = String::from_utf8_lossy(&bytes).lines().map(parse).collect();
    peers.ok_or_else(|| io::Error::other("a line is not ID=ADDRESS"))
}

fn write(files: &Metered, peers: &Peers) -> io::Result<()> {
    let lines: Vec<_> = peers.iter().map(|(id, address)| format!("{id}={address}\n")).collect();
    let file = files.create(NEW_NAME)?;
    file.write_at(0, lines.concat().as_bytes())?;
    file.sync()?;
    files.rename(NEW_NAME, NAME)?;
    files.sync_names()
}

fn report(files: &Metered, written: io::Result<()>) {
    if let Err(error) = written {
        warn!("{} cannot be written ({error}): after a restart, {WITHOUT}", files.path(NAME));
    }
}

fn swap(queued: &Mutex<Option<Peers>>, with: Option<Peers>) -> Option<Peers> {
    std::mem::replace(&mut queued.lock().unwrap_or_else(PoisonError::into_inner), with)
}

fn join(writer: Option<JoinHandle<()>>) {
    // The panic hook has already reported a panic.
    let _ended = writer.map(JoinHandle::join);
}

const NAME: &str = "peers";
const NEW_NAME: &str = "peers.new";
const MAX_BYTES: usize = 4096;
const WITHOUT: &str = "this witness may not find members that have moved until they contact it";

#[cfg(test)]
mod tests {
    use coracle_disk::Directory;

    use super::*;
    use crate::address::loopback;
    use crate::traffic::Traffic;

    fn open(folder: &tempfile::TempDir) -> PeerFile {
        let directory = Directory::take(folder.path()).unwrap();
        PeerFile::new(Metered::new(directory, Traffic::default()), true)
    }

    #[test]
    fn the_last_addresses_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let peers =
            |port| vec![(NodeId(1), loopback(port)), (NodeId(7), "[fe80::1%2]:9".parse().unwrap())];
        let mut file = open(&folder);
        assert_eq!(file.load(), []);
        (1..=50).for_each(|port| file.store(peers(port)));
        drop(file);
        assert_eq!(open(&folder).load(), peers(50));
    }

    #[test]
    fn a_damaged_file_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let file = open(&folder);
        let long = "1=10.0.0.1:7000\n".repeat(1000);
        for bytes in [&b"1=10.0.0.1"[..], b"x=10.0.0.1:7000", b"\xff\0", long.as_bytes()] {
            std::fs::write(folder.path().join(NAME), bytes).unwrap();
            assert_eq!(file.load(), []);
        }
    }
}
