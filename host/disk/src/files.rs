//! The interface to the files of a directory. It is small, so that a test can imitate it, and lose
//! whatever a loss of power can lose.

use std::fs;
use std::io::{
    self,
    ErrorKind::{InvalidInput, PermissionDenied},
};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::DiskError;
use crate::names::{END, LOCK, SNAPSHOT, STATE, STATE_NEW, segment_number};
use crate::set_aside;

/// A directory with files. Names are without a path.
pub trait Files: Clone + Send + 'static {
    /// A file in it.
    type File: File;

    /// The names of all files.
    ///
    /// # Errors
    /// What the system says.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file. It replaces a file of the same name.
    ///
    /// # Errors
    /// What the system says.
    fn create(&self, name: &str) -> io::Result<Self::File>;

    /// Opens a file.
    ///
    /// # Errors
    /// What the system says.
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Renames a file. It replaces a file that had the new name.
    ///
    /// # Errors
    /// What the system says.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file.
    ///
    /// # Errors
    /// What the system says.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes all names durable, and which files they are of.
    ///
    /// # Errors
    /// What the system says. It is not known what is durable.
    fn sync_names(&self) -> io::Result<()>;

    /// The path of a file of this name, for messages; with no name, that of the directory.
    fn path(&self, name: &str) -> String;

    /// How many more bytes there is room for, where that is known.
    fn free(&self) -> Option<u64> {
        None
    }
}

/// An open file. One thread may read from it while another writes to it.
pub trait File: Send + Sync + 'static {
    /// Its length in bytes.
    ///
    /// # Errors
    /// What the system says.
    fn length(&self) -> io::Result<u64>;

    /// Fills `into` with bytes from `offset` on.
    ///
    /// # Errors
    /// What the system says, or that there are not as many.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Writes all of these bytes.
    ///
    /// # Errors
    /// What the system says. Some may be written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Sets the length of the file.
    ///
    /// # Errors
    /// What the system says.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Makes the contents and the length of the file durable.
    ///
    /// # Errors
    /// What the system says. It is not known what is durable, and a second call would not tell.
    fn sync(&self) -> io::Result<()>;
}

/// A directory of this machine. While this exists no other process can use it as a storage.
#[derive(Clone, Debug)]
pub struct Directory {
    path: Arc<PathBuf>,
    /// The directory itself, to be synced.
    names: Arc<fs::File>,
    /// Locked while this or a clone lives.
    _lock: Arc<fs::File>,
}

impl Directory {
    /// Opens a directory, which is created if it does not exist.
    ///
    /// # Errors
    /// When the directory cannot be created or used, or another process uses it. Nothing in it has
    /// changed.
    pub fn take(path: &Path) -> Result<Self, DiskError> {
        let named = || path.display().to_string();
        fs::create_dir_all(path).map_err(|error| DiskError::unusable(named(), "made", error))?;
        let full =
            path.canonicalize().map_err(|error| DiskError::unusable(named(), "found", error))?;
        let synced = sync_above(&full, |parent| fs::File::open(parent)?.sync_all());
        synced.map_err(|error| DiskError::unusable(named(), "synced", error))?;
        Self::lock(full)
    }

    /// Opens a directory that exists.
    ///
    /// # Errors
    /// When the directory does not exist or cannot be used, or another process uses it.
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
        let names = fs::File::open(&path).map_err(fail("opened"))?;
        if let Some(other) = foreign(&list(&path).map_err(fail("listed"))?) {
            let what = "no node has used this directory, and it is not empty".to_owned();
            return Err(DiskError::Foreign { file: path.join(other).display().to_string(), what });
        }
        let mut how = fs::OpenOptions::new();
        let lock = how.create(true).truncate(false).write(true).open(path.join(LOCK));
        let lock = lock.map_err(fail("locked"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Err(DiskError::InUse(named)),
            Err(fs::TryLockError::Error(error)) => return Err(fail("locked")(error)),
        }
        let files = list(&path).map_err(fail("listed"))?;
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
        let mut how = fs::OpenOptions::new();
        how.create(true).truncate(true).read(true).write(true).open(self.path.join(name))
    }

    fn open(&self, name: &str) -> io::Result<fs::File> {
        fs::OpenOptions::new().read(true).write(true).open(self.path.join(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.names.sync_all()
    }

    fn path(&self, name: &str) -> String {
        shown(&self.path, name)
    }

    fn free(&self) -> Option<u64> {
        let system = rustix::fs::fstatvfs(&*self.names).ok()?;
        // Some file systems have no such numbers.
        (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
    }
}

/// A directory of this machine that is only read: nothing in it is created, written or deleted, not
/// even its lock.
#[derive(Clone, Debug)]
pub struct ReadOnly {
    path: Arc<PathBuf>,
    /// Locked, beside other readers, while this or a clone lives; none where nobody ever took the
    /// directory.
    _lock: Option<Arc<fs::File>>,
}

impl ReadOnly {
    /// Opens a directory that exists for reading. While this or a clone of it exists,
    /// [`Directory::take`] is refused.
    ///
    /// # Errors
    /// When the directory does not exist or cannot be read, or another process writes to it.
    pub fn look(path: &Path) -> Result<Self, DiskError> {
        let named = || path.display().to_string();
        let full =
            path.canonicalize().map_err(|error| DiskError::unusable(named(), "found", error))?;
        // What is no directory is said to be none, and not to be empty.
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
                Ok(()) => Some(Arc::new(lock)),
                Err(fs::TryLockError::WouldBlock) => return Err(DiskError::InUse(named())),
                Err(fs::TryLockError::Error(error)) => {
                    return Err(DiskError::unusable(named(), "locked", error));
                }
            },
        };
        Ok(Self { path: Arc::new(full), _lock: lock })
    }
}

/// Whatever would change the directory is refused.
impl Files for ReadOnly {
    type File = fs::File;

    fn list(&self) -> io::Result<Vec<String>> {
        list(&self.path)
    }

    fn create(&self, _name: &str) -> io::Result<fs::File> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// Writing to it is refused by the system.
    fn open(&self, name: &str) -> io::Result<fs::File> {
        fs::File::open(self.path.join(name))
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
        shown(&self.path, name)
    }
}

/// Takes a file away, if there is one.
pub(crate) fn remove<F: Files>(files: &F, name: &str) -> Result<(), DiskError> {
    match files.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(DiskError::io(files.path(name), "removed", error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The path of a file for messages, or that of the directory if no file is named.
fn shown(directory: &Path, name: &str) -> String {
    let path = if name.is_empty() { directory.to_owned() } else { directory.join(name) };
    path.display().to_string()
}

/// Syncs all directories above one: any of them may be new, and its name must be as durable as
/// what is in it.
fn sync_above(path: &Path, mut sync: impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    path.ancestors().skip(1).try_for_each(|parent| match sync(parent) {
        // What this process may not read, or what knows no syncs, is no directory that it has made.
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput) => Ok(()),
        synced => synced,
    })
}

/// A file of somebody else in a directory that no node has used: it may have the name of one that a
/// node takes away. What an empty file system has, or is hidden, is nobody's data.
fn foreign(names: &[String]) -> Option<&String> {
    let is_ours = |name: &String| {
        [LOCK, STATE, SNAPSHOT].contains(&name.as_str()) || segment_number(name).is_some()
    };
    let is_data = |name: &&String| *name != "lost+found" && !name.starts_with('.');
    if names.iter().any(is_ours) { None } else { names.iter().find(is_data) }
}

/// Whether a node would continue from this file.
fn is_node_data(name: &str) -> bool {
    [STATE, STATE_NEW, SNAPSHOT, END].contains(&name) || segment_number(name).is_some()
}

fn list(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::with_capacity(8);
    for entry in fs::read_dir(path)? {
        // A name that is not UTF-8 is not one of ours.
        names.extend(entry?.file_name().into_string().ok());
    }
    Ok(names)
}

impl File for fs::File {
    fn length(&self) -> io::Result<u64> {
        self.metadata().map(|metadata| metadata.len())
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(into, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

#[cfg(test)]
mod tests;
