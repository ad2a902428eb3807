//! The file of a database's backup: a magic line, a header, the rows, an empty trail, examples of the
//! commands that have been used, and the CRC-32 of all that.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use coracle::{BadSnapshot, EntryId, Epoch, Source};
use crc32fast::Hasher;
use serde::{Deserialize, Serialize};

use super::Result;
use crate::snapshot;

/// The metadata of a backup.
#[derive(Serialize, Deserialize)]
pub struct Header {
    /// The database's `NAME`.
    pub name: String,
    /// Its `VERSION`.
    pub version: u32,
    /// The cluster.
    pub epoch: Epoch,
    /// The end of the log when the backup began.
    pub last: EntryId,
}

/// A backup whose checksum is right.
pub struct Reader {
    file: BufReader<File>,
    /// The bytes before the checksum that are still to be read.
    left: u64,
}

/// Whether a file that starts with these bytes is the backup of a database.
#[must_use]
pub fn is_backup(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// Verifies the backup of any database.
///
/// # Errors
/// If it cannot be read, or is damaged.
pub fn header(path: &Path) -> Result<Header> {
    Ok(verify(path)?.0)
}

/// Checks the checksum, and returns the backup with its rows still to be read.
pub fn verify(path: &Path) -> Result<(Header, Reader)> {
    let mut reader = Reader::open(path)?;
    let mut checksum = Hasher::new();
    checksum.update(MAGIC);
    let mut buffer = vec![0; BUFFER_BYTES];
    while reader.left > 0 {
        let length = usize::try_from(reader.left).map_or(BUFFER_BYTES, |it| it.min(BUFFER_BYTES));
        reader.file.read_exact(&mut buffer[..length])?;
        reader.left -= length as u64;
        checksum.update(&buffer[..length]);
    }
    let mut stored = [0; 4];
    reader.file.read_exact(&mut stored)?;
    if u32::from_le_bytes(stored) != checksum.finalize() {
        return Err(DAMAGED.into());
    }
    let mut reader = Reader::open(path)?;
    let header: Header = snapshot::read(&mut reader).map_err(|BadSnapshot| DAMAGED)?;
    Ok((header, reader))
}

impl Reader {
    /// Opens a file, and reads its magic line.
    pub fn open(path: &Path) -> Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let (mut file, mut start) = (BufReader::with_capacity(BUFFER_BYTES, file), Vec::new());
        file.by_ref().take(MAGIC.len() as u64).read_to_end(&mut start)?;
        if start != MAGIC {
            return Err("it is no backup of a database, or one of a later version".into());
        }
        Ok(Self { file, left: length.checked_sub(MAGIC.len() as u64 + 4).ok_or(DAMAGED)? })
    }
}

impl Source for Reader {
    fn read(&mut self, into: &mut [u8]) -> std::result::Result<(), BadSnapshot> {
        self.left = self.left.checked_sub(into.len() as u64).ok_or(BadSnapshot)?;
        self.file.read_exact(into).map_err(|_| BadSnapshot)
    }

    fn left(&self) -> Option<u64> {
        Some(self.left)
    }
}

pub const MAGIC: &[u8] = b"coracle database backup 1\n";
pub const DAMAGED: &str = "it is damaged or incomplete";
pub const BUFFER_BYTES: usize = 256 << 10;
