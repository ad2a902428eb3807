//! The file system interface. It is small, so that tests can simulate it and lose whatever a power
//! failure can lose.

use std::fs;
use std::io::{
    self,
    ErrorKind::{InvalidInput, PermissionDenied},
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::DiskError;
use crate::names::{
    DATABASE, END, LOCK, SNAPSHOT, SNAPSHOT_NEW, SPARE, STAGED, STATE, STATE_NEW, is_ignored,
    segment_number,
};
use crate::{set_aside, system};

/// A flat directory of files, addressed by name.
pub trait Files: Clone + Send + 'static {
    /// An open file in it.
    type File: File;

    /// Lists the names of all files.
    ///
    /// # Errors
    /// If the operating system fails.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file, replacing any file of that name.
    ///
    /// # Errors
    /// If the operating system fails.
    fn create(&self, name: &str) -> io::Result<Self::File>;

    /// Opens an existing file.
    ///
    /// # Errors
    /// If the operating system fails.
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Renames a file, replacing any file with the new name.
    ///
    /// # Errors
    /// If the operating system fails.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file.
    ///
    /// # Errors
    /// If the operating system fails.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the directory's entries durable.
    ///
    /// # Errors
    /// If the operating system fails. It is then unknown which are durable.
    fn sync_names(&self) -> io::Result<()>;

    /// The path of this file for messages, or the directory's path if `name` is empty.
    fn path(&self, name: &str) -> String;

    /// The free space in bytes, if known.
    fn free(&self) -> Option<u64> {
        None
    }
}

/// An open file. One thread may read it while another writes.
pub trait File: Send + Sync + 'static {
    /// Returns its length in bytes.
    ///
    /// # Errors
    /// If the operating system fails.
    fn length(&self) -> io::Result<u64>;

    /// Fills `into` with the bytes at `offset`.
    ///
    /// # Errors
    /// If the read fails or passes the end.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// If the operating system fails. Some bytes may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates or extends the file.
    ///
    /// # Errors
    /// If the operating system fails.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Extends an empty file to this length, and reserves the space. The default writes zeros.
    ///
    /// # Errors
    /// If the operating system fails, or lacks the space.
    fn allocate(&self, length: u64) -> io::Result<()> {
        let zeros = vec![0; 1 << 16];
        (0..length).step_by(zeros.len()).try_for_each(|offset| {
            let left = usize::try_from(length - offset).unwrap_or(usize::MAX);
            self.write_at(offset, &zeros[..left.min(zeros.len())])
        })
    }

    /// Makes the file's contents and length durable.
    ///
    /// # Errors
    /// If the operating system fails. It is then unknown what is durable, and retrying would not
    /// reveal it.
    fn sync(&self) -> io::Result<()>;
}

/// A local directory, locked against other processes for as long as this value exists.
///
/// Only their owner can read the node's files, whatever the directory's own permissions are.
#[derive(Clone, Debug)]
pub struct Directory {
    path: Arc<PathBuf>,
    /// The directory's own handle, for syncing.
    names: Arc<fs::File>,
    /// Held until the last clone is dropped.
    _lock: Arc<Lock>,
}

impl Directory {
    /// Opens and locks a directory, creating it if needed. Only its owner can enter a new one.
    ///
    /// # Errors
    /// If it cannot be created or used, or another process is using it. Nothing in it has changed.
    pub fn take(path: &Path) -> Result<Self, DiskError> {
        let named = || path.display().to_string();
        create_private(path).map_err(|error| DiskError::unusable(named(), "made", error))?;
        let full =
            path.canonicalize().map_err(|error| DiskError::unusable(named(), "found", error))?;
        let synced = sync_ancestors(&full, system::sync_directory);
        synced.map_err(|error| DiskError::unusable(named(), "synced", error))?;
        Self::lock(full)
    }

    /// Opens and locks an existing directory.
    ///
    /// # Errors
    /// If it is missing or unusable, or another process is using it.
    pub fn take_existing(path: &Path) -> Result<Self, DiskError> {
        let full = path.canonicalize();
        Self::lock(
            full.map_err(|error| DiskError::unusable(path.display().to_string(), "found", error))?,
        )
    }

    fn lock(path: PathBuf) -> Result<Self, DiskError> {
        let named = path.display().to_string();
        let fail = |doing| {
            let named = named.clone();
            move |error| DiskError::unusable(named, doing, error)
        };
        let names = system::open_directory(&path).map_err(fail("opened"))?;
        if let Some(other) = find_foreign(&list(&path).map_err(fail("listed"))?) {
            let what = "no node has used this directory, and it is not empty".to_owned();
            return Err(DiskError::Foreign { file: path.join(other).display().to_string(), what });
        }
        let lock =
            system::private_file().create(true).truncate(false).write(true).open(path.join(LOCK));
        let lock = lock.map_err(fail("locked"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Err(DiskError::InUse(named)),
            Err(fs::TryLockError::Error(error)) => return Err(fail("locked")(error)),
        }
        let lock = Lock(lock);
        system::recover(&path).map_err(fail("cleared"))?;
        let files = list(&path).map_err(fail("listed"))?;
        for name in files.iter().filter(|name| is_own(name)) {
            system::restrict(&path.join(name));
        }
        let data = files.iter().filter(|name| is_node_data(name));
        set_aside::finish(&path, data).map_err(fail("cleared"))?;
        Ok(Self { path: Arc::new(path), names: Arc::new(names), _lock: Arc::new(lock) })
    }
}

impl Files for Directory {
    type File = fs::File;

    fn list(&self) -> io::Result<Vec<String>> {
        list(&self.path)
    }

    fn create(&self, name: &str) -> io::Result<fs::File> {
        let mut options = system::private_file();
        options.create(true).truncate(true).read(true).write(true).open(self.path.join(name))
    }

    fn open(&self, name: &str) -> io::Result<fs::File> {
        let path = self.path.join(name);
        system::restrict(&path);
        fs::OpenOptions::new().read(true).write(true).open(path)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        system::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        system::remove(self.path.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.names.sync_all()
    }

    fn path(&self, name: &str) -> String {
        display_path(&self.path, name)
    }

    fn free(&self) -> Option<u64> {
        system::free(&self.path, &self.names)
    }
}

/// A locked file. Closing it would not unlock it while another thread is starting a child process,
/// which has a copy of every descriptor until it runs its program.
#[derive(Debug)]
struct Lock(fs::File);

impl Drop for Lock {
    fn drop(&mut self) {
        // If this fails, the lock still ends with the last copy.
        let _unlocked = self.0.unlock();
    }
}

/// A local directory opened read-only. Nothing in it is created, written or deleted, not even its
/// lock file.
#[derive(Clone, Debug)]
pub struct ReadOnly {
    path: Arc<PathBuf>,
    /// A shared lock, held until the last clone is dropped. `None` if the directory has no lock
    /// file.
    _lock: Option<Arc<Lock>>,
}

impl ReadOnly {
    /// Opens an existing directory for reading. [`Directory::take`] fails while this value or a
    /// clone exists.
    ///
    /// # Errors
    /// If it is missing or unreadable, or another process is writing to it.
    pub fn look(path: &Path) -> Result<Self, DiskError> {
        let named = || path.display().to_string();
        let full =
            path.canonicalize().map_err(|error| DiskError::unusable(named(), "found", error))?;
        // Report a plain file as not a directory, rather than as empty.
        fs::read_dir(&full).map_err(|error| DiskError::unusable(named(), "listed", error))?;
        let lock = match fs::File::open(full.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                return Err(DiskError::unusable(
                    full.join(LOCK).display().to_string(),
                    "read",
                    error,
                ));
            }
            Ok(lock) => match lock.try_lock_shared() {
                Ok(()) => Some(Arc::new(Lock(lock))),
                Err(fs::TryLockError::WouldBlock) => return Err(DiskError::InUse(named())),
                Err(fs::TryLockError::Error(error)) => {
                    return Err(DiskError::unusable(named(), "locked", error));
                }
            },
        };
        Ok(Self { path: Arc::new(full), _lock: lock })
    }

    /// Opens a directory whose files a node may change at any time.
    pub(crate) fn unlocked(path: &Path) -> Self {
        Self { path: Arc::new(path.to_owned()), _lock: None }
    }
}

/// Refuses every operation that would change the directory.
impl Files for ReadOnly {
    type File = fs::File;

    fn list(&self) -> io::Result<Vec<String>> {
        list(&self.path)
    }

    fn create(&self, _name: &str) -> io::Result<fs::File> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// Opens the file read-only.
    fn open(&self, name: &str) -> io::Result<fs::File> {
        fs::File::open(system::locate(self.path.join(name)))
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn path(&self, name: &str) -> String {
        display_path(&self.path, name)
    }
}

/// Deletes a file if it exists.
pub(crate) fn remove<F: Files>(files: &F, name: &str) -> Result<(), DiskError> {
    match files.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(DiskError::io(files.path(name), "removed", error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The path of a file for messages, or the directory's path if `name` is empty.
fn display_path(directory: &Path, name: &str) -> String {
    let path = if name.is_empty() { directory.to_owned() } else { directory.join(name) };
    path.display().to_string()
}

/// Creates a directory that other users cannot read, and ordinary parents for it.
fn create_private(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    system::create_private(path)
}

/// Syncs all ancestors of a directory. Any of them may be new, and its name must be as durable as
/// its contents.
fn sync_ancestors(path: &Path, mut sync: impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    path.ancestors().skip(1).try_for_each(|parent| match sync(parent) {
        // This process cannot have created a directory that it may not read, or that does not
        // support syncs.
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput) => Ok(()),
        synced => synced,
    })
}

/// Finds someone else's file in a directory that no node has used. Such a file might have a name
/// that a node deletes.
pub(crate) fn find_foreign(names: &[String]) -> Option<&String> {
    let is_ours = |name: &String| {
        [LOCK, STATE, SNAPSHOT, DATABASE].contains(&name.as_str()) || segment_number(name).is_some()
    };
    if names.iter().any(is_ours) { None } else { names.iter().find(|name| !is_ignored(name)) }
}

/// Whether a node would resume from this file.
fn is_node_data(name: &str) -> bool {
    [STATE, STATE_NEW, SNAPSHOT, END, DATABASE].contains(&name) || segment_number(name).is_some()
}

/// Whether the storage has made this file or folder.
fn is_own(name: &str) -> bool {
    is_node_data(name)
        || [LOCK, SPARE, SNAPSHOT_NEW, STAGED].contains(&name)
        || set_aside::FOLDERS.contains(&name)
}

fn list(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::with_capacity(8);
    for entry in fs::read_dir(path)? {
        // A name that is not UTF-8 is not one of ours.
        names.extend(entry?.file_name().into_string().ok());
    }
    Ok(system::visible(names))
}

impl File for fs::File {
    fn length(&self) -> io::Result<u64> {
        self.metadata().map(|metadata| metadata.len())
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        system::read_at(self, offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        system::write_at(self, offset, bytes)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        system::allocate(self, length)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

#[cfg(test)]
mod tests;
