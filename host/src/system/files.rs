//! Reads small files, and replaces them atomically.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use coracle_disk::internal::sync_directory;
use coracle_server::internal::unicode;
use tempfile::NamedTempFile;

use crate::system::platform;

/// A user and a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl Owner {
    /// The owner of a file, on systems that have such owners.
    pub fn of(metadata: &Metadata) -> Option<Self> {
        platform::owner(metadata).map(|(user, group)| Self { user, group })
    }
}

/// Reads a text file of at most 64 KiB.
///
/// # Errors
/// They name the file, and keep their kind.
pub fn read(path: &Path) -> io::Result<String> {
    read_at_most(path, MAX_BYTES)
}

/// Like [`read`], with another limit.
///
/// # Errors
/// As for [`read`].
pub fn read_at_most(path: &Path, max_bytes: u64) -> io::Result<String> {
    File::open(path).and_then(|file| read_text(file, max_bytes)).map_err(named(path))
}

/// Like [`read`], for any input.
///
/// # Errors
/// If it fails, is too long, or is not text.
pub fn read_from(input: impl Read) -> io::Result<String> {
    read_text(input, MAX_BYTES)
}

fn read_text(input: impl Read, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(io::Error::other(format!("it has more than {max_bytes} bytes")));
    }
    unicode::decode(&bytes)
}

/// Replaces a file atomically and durably, creating its directory if necessary. Returns `false`,
/// and changes nothing, if it has this text already.
///
/// # Errors
/// They name the file, which is still whole.
pub fn replace(path: &Path, text: &str, mode: u32, owner: Option<Owner>) -> io::Result<bool> {
    if read(path).is_ok_and(|old| old == text) {
        return Ok(false);
    }
    let directory = parent(path);
    make_directory(directory, PUBLIC_DIRECTORY)?;
    let write = || {
        // It is private until it has its owner, so a secret is never exposed.
        let mut file = NamedTempFile::new_in(directory)?;
        file.write_all(text.as_bytes())?;
        if let Some(Owner { user, group }) = owner {
            platform::fchown(file.as_file(), Some(user), Some(group))?;
        }
        platform::set_mode(file.as_file(), mode)?;
        file.as_file().sync_all()?;
        rename(file.path(), path)
    };
    write().map_err(named(path))?;
    Ok(true)
}

/// Renames a file within its directory, durably.
///
/// # Errors
/// Those of the system.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(parent(to))
}

/// Creates a directory and its parents, whatever the umask is. An existing one keeps its mode.
///
/// # Errors
/// They name the directory.
pub fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    make_directory(parent(path), PUBLIC_DIRECTORY)?;
    let made = match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        made => made.and_then(|()| platform::set_directory_mode(path, mode)),
    };
    made.map_err(named(path))
}

/// The first of a numbered series of paths that does not exist.
///
/// # Errors
/// If a thousand do.
pub fn unused(path: impl Fn(u32) -> PathBuf) -> io::Result<PathBuf> {
    let full = || io::Error::other(format!("delete some files like {}", path(1).display()));
    (1..=1000).map(&path).find(|path| path.symlink_metadata().is_err()).ok_or_else(full)
}

/// Prefixes an error with its file.
pub fn named(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// The directory that holds a file.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The mode of a directory that all users may read.
pub const PUBLIC_DIRECTORY: u32 = 0o755;
const MAX_BYTES: u64 = 64 << 10;
