//! The file that records that `--on-loss` has yet to run.
//!
//! It holds the token from before `--on-gain` until after `--on-loss`, and is empty otherwise. The
//! reaper locks it for that time, so a token without a lock was left by a holder that was killed.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

/// The marker of one lock on this machine.
#[derive(Clone, Debug)]
pub struct Marker(PathBuf);

/// The state of an earlier holder's `--on-loss`.
#[derive(Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// It has run, or there was no such holder.
    Done,
    /// The holder's reaper is alive, and will run it.
    Pending,
    /// The holder with this token was killed before it had run.
    Missed(String),
}

impl Marker {
    /// Its file.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Reads it, and creates it if necessary.
    ///
    /// # Errors
    /// When that fails.
    pub fn cleanup(&self) -> io::Result<Cleanup> {
        let file = self.open()?;
        if file.metadata()?.len() == 0 {
            return Ok(Cleanup::Done);
        }
        match file.try_lock_shared() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(Cleanup::Pending),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let mut token = Vec::new();
        file.take(TOKEN_BYTES).read_to_end(&mut token)?;
        let token = String::from_utf8_lossy(&token).replace('\0', "");
        Ok(if token.is_empty() { Cleanup::Done } else { Cleanup::Missed(token) })
    }

    /// Locks it, or returns `None` if another process owns it.
    pub(super) fn lock(&self) -> io::Result<Option<File>> {
        let file = self.open()?;
        // A reader may hold the lock briefly.
        for _ in 0..LOCK_ATTEMPTS {
            match file.try_lock() {
                Ok(()) => return Ok(Some(file)),
                Err(TryLockError::WouldBlock) => thread::sleep(Duration::from_millis(10)),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    fn open(&self) -> io::Result<File> {
        // Whoever can open it can lock it.
        File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&self.0)
    }
}

impl From<PathBuf> for Marker {
    fn from(path: PathBuf) -> Self {
        Self(path)
    }
}

const TOKEN_BYTES: u64 = 20;
const LOCK_ATTEMPTS: u32 = 20;
