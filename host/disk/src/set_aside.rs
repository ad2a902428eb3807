//! Moves a node's files into a subdirectory, so that it starts blank and nothing is deleted.
//!
//! The unfinished subdirectory records the intent. The next process to take the directory finishes
//! the move, so a crash never leaves half a node behind.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::error::DiskError;
use crate::system::{create_private, sync_directory};

/// Marks this directory's data as obsolete. When the directory is next taken, the node's files move
/// to the returned subdirectory, replacing any that were set aside before.
///
/// # Errors
/// If the directory cannot be written.
pub fn set_aside(path: &Path) -> Result<PathBuf, DiskError> {
    let unfinished = path.join(UNFINISHED);
    let marked = create_private(&unfinished).and_then(|()| sync_directory(path));
    marked.map_err(|error| DiskError::unusable(unfinished.display().to_string(), "made", error))?;
    Ok(path.join(FINISHED))
}

/// Finishes a pending move of these files. The directory must be locked.
pub(crate) fn finish(path: &Path, names: impl Iterator<Item = impl AsRef<Path>>) -> io::Result<()> {
    let (unfinished, finished) = (path.join(UNFINISHED), path.join(FINISHED));
    if !unfinished.try_exists()? {
        return Ok(());
    }
    for name in names {
        fs::rename(path.join(&name), unfinished.join(&name))?;
    }
    sync_directory(&unfinished)?;
    sync_directory(path)?;
    match fs::remove_dir_all(&finished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    fs::rename(unfinished, finished)?;
    sync_directory(path)
}

pub(crate) const FOLDERS: [&str; 2] = [UNFINISHED, FINISHED];
const UNFINISHED: &str = "rolled-back.new";
const FINISHED: &str = "rolled-back";
