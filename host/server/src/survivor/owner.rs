//! Gives the files that root has written into a data directory to the node's user.

use std::fs;
use std::io;
use std::path::Path;

/// A user and a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl Owner {
    /// Takes over root's files in `directory`. Does nothing unless this process runs as root.
    pub fn take_files(self, directory: &Path) -> io::Result<()> {
        for entry in fs::read_dir(directory).map_err(|error| named(directory, &error))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                self.take(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Like [`take_files`](Self::take_files), with all folders in `directory`. Each is given away
    /// after its contents, so the user cannot change it during the walk.
    pub fn take_tree(self, directory: &Path) -> io::Result<()> {
        for entry in fs::read_dir(directory).map_err(|error| named(directory, &error))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                self.take_tree(&entry.path())?;
                self.take(&entry.path())?;
            }
        }
        self.take_files(directory)
    }
}

#[cfg(unix)]
impl Owner {
    /// The owner of a file or directory.
    pub fn of(path: &Path) -> io::Result<Self> {
        use std::os::unix::fs::MetadataExt;

        let metadata = fs::metadata(path).map_err(|error| named(path, &error))?;
        Ok(Self { user: metadata.uid(), group: metadata.gid() })
    }

    /// Whether this process runs as root, and this owner is another user.
    pub fn needs_chown(self) -> bool {
        self.user != ROOT && rustix::process::geteuid().is_root()
    }

    /// Takes over one file or directory of root. Does nothing unless this process runs as root.
    ///
    /// The user can write to the directory, so links are skipped: they could lead to any file.
    pub fn take(self, path: &Path) -> io::Result<()> {
        use std::os::unix::fs::{MetadataExt, fchown};

        use rustix::fs::{Mode, OFlags, open};

        if !self.needs_chown() {
            return Ok(());
        }
        let change = || {
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let file = fs::File::from(open(path, flags, Mode::empty())?);
            let metadata = file.metadata()?;
            if metadata.uid() != ROOT || !metadata.is_dir() && metadata.nlink() != 1 {
                return Ok(());
            }
            fchown(&file, Some(self.user), Some(self.group))?;
            file.sync_all()
        };
        change().map_err(|error: io::Error| {
            let why = format!("cannot give {} to user {}: {error}", path.display(), self.user);
            io::Error::new(error.kind(), why)
        })
    }
}

/// On Windows, files inherit the access rights of their directory, so nothing has to be given away.
#[cfg(windows)]
impl Owner {
    pub fn of(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map_err(|error| named(path, &error))?;
        Ok(Self { user: ROOT, group: ROOT })
    }

    pub const fn needs_chown(self) -> bool {
        false
    }

    pub const fn take(self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

const ROOT: u32 = 0;
