//! Support for durable benchmarks: the nodes' directories, and an append-and-sync baseline.

use std::fs::{self, File};
use std::io::{self, Error};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use coracle_disk::internal::is_ignored;
use coracle_server::internal::limits::MAX_NODES;
use hdrhistogram::Histogram;

use super::interrupt;
use super::load::histogram;
use super::statistics::{median, per_second};
use crate::text::print::complain;

/// The parent of the nodes' directories. It is emptied or removed afterwards.
pub struct Folder {
    path: PathBuf,
    was_created: bool,
    is_cleared: bool,
}

/// An unnamed, preallocated file that is synced after each append.
pub struct BareLog {
    file: File,
    offset: u64,
}

/// A baseline loop that appends to a [`BareLog`].
pub struct SyncFloor {
    log: BareLog,
    bytes: Vec<u8>,
    /// Syncs per second in each turn.
    pub rates: Vec<f64>,
    /// The latency of each write and sync, in nanoseconds.
    pub latencies: Histogram<u64>,
}

impl Folder {
    /// Claims an empty directory, creating it if needed.
    ///
    /// # Errors
    /// If it is not empty, or cannot be read or created. Its contents are unchanged.
    pub fn take(path: &Path) -> io::Result<Self> {
        let fail = |action: &str, error: &Error| {
            let why =
                format!("nothing was measured: {} cannot be {action}: {error}", path.display());
            Error::new(error.kind(), why)
        };
        let was_created = match fs::read_dir(path) {
            Ok(entries) => {
                let entries: io::Result<Vec<_>> = entries.collect();
                let entries = entries.map_err(|error| fail("read", &error))?;
                if !entries.iter().all(|entry| entry.file_name().to_str().is_some_and(is_ignored)) {
                    return Err(Error::other(format!(
                        "nothing was measured: {} is not empty; name an empty or a missing \
                         directory",
                        path.display()
                    )));
                }
                false
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir(path).map_err(|error| fail("made", &error))?;
                true
            }
            Err(error) => return Err(fail("read", &error)),
        };
        Ok(Self { path: path.to_owned(), was_created, is_cleared: false })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of one node.
    pub fn of(&self, position: usize) -> PathBuf {
        self.path.join(format!("node-{}", position + 1))
    }

    /// Removes everything created. All nodes must have stopped.
    ///
    /// # Errors
    /// If something cannot be removed.
    pub fn clear(mut self) -> io::Result<()> {
        self.is_cleared = true;
        self.remove()
    }

    fn remove(&self) -> io::Result<()> {
        let remove_one = |position| match fs::remove_dir_all(self.of(position)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        };
        let removed = (0..MAX_NODES).try_for_each(remove_one);
        let removed = removed
            .and_then(|()| if self.was_created { fs::remove_dir(&self.path) } else { Ok(()) });
        removed.map_err(|error| {
            let path = self.path.display();
            Error::new(error.kind(), format!("cannot clean up {path}: {error}"))
        })
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.is_cleared
            && let Err(error) = self.remove()
        {
            complain(error);
        }
    }
}

impl BareLog {
    /// Creates the file in this directory.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn new(directory: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(directory)?;
        let zeros = vec![0; 1 << 16];
        for offset in (0..FILE_BYTES).step_by(zeros.len()) {
            coracle_disk::File::write_at(&file, offset, &zeros)?;
        }
        file.sync_all()?;
        Ok(Self { file, offset: 0 })
    }

    /// Writes and syncs a record. It wraps around at the end, so that the file never grows.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn append(&mut self, record: &[u8]) -> io::Result<()> {
        if self.offset + record.len() as u64 > FILE_BYTES {
            self.offset = 0;
        }
        coracle_disk::File::write_at(&self.file, self.offset, record)?;
        self.offset += record.len() as u64;
        self.file.sync_data()
    }
}

impl SyncFloor {
    /// Creates an unnamed file in this directory, for records of `bytes` bytes.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn new(directory: &Path, bytes: usize) -> io::Result<Self> {
        let (rates, latencies) = (Vec::new(), histogram()?);
        Ok(Self { log: BareLog::new(directory)?, bytes: vec![b'v'; bytes], rates, latencies })
    }

    /// Appends and syncs for `duration`.
    ///
    /// # Errors
    /// On an I/O error or a signal.
    pub fn turn(&mut self, duration: Duration) -> io::Result<()> {
        let start = Instant::now();
        let (mut started, mut count) = (start, 0);
        while started - start < duration {
            interrupt::check()?;
            self.log.append(&self.bytes)?;
            let ended = Instant::now();
            let latency = u64::try_from((ended - started).as_nanos()).unwrap_or(u64::MAX);
            self.latencies.saturating_record(latency);
            started = ended;
            count += 1;
        }
        self.rates.push(per_second(count, started - start));
        Ok(())
    }

    /// The median of the turns' rates.
    pub fn rate(&self) -> f64 {
        median(&self.rates)
    }
}

/// The size of a node's log segment.
const FILE_BYTES: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_file_manager_has_left_is_accepted_and_kept() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["desktop.ini", "Thumbs.db", ".DS_Store"] {
            fs::write(folder.path().join(name), name).unwrap();
        }
        Folder::take(folder.path()).unwrap().clear().unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
        fs::create_dir(folder.path().join("node-1")).unwrap();
        assert!(Folder::take(folder.path()).is_err());
    }
}
