//! Files on Unix.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
pub use std::fs::{remove_file as remove, rename};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::Errno;

/// Opens a directory for syncing.
pub fn open_directory(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Creates a directory that other users cannot read, unless it exists.
///
/// # Errors
/// If the operating system fails.
pub fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Options that create a file which other users cannot read.
#[must_use]
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Takes a file or directory away from other users, as far as this user and its file system allow.
pub fn restrict(path: &Path) {
    let Ok(found) = fs::symlink_metadata(path) else { return };
    let mode = found.permissions().mode();
    if mode & 0o077 != 0 && !found.is_symlink() {
        // Refusing to start would protect nothing.
        let _restricted = fs::set_permissions(path, Permissions::from_mode(mode & !0o077));
    }
}

/// Does nothing, since a crash cannot leave a rename half done.
pub const fn recover(_directory: &Path) -> io::Result<()> {
    Ok(())
}

/// The names that a directory's entries stand for.
pub const fn visible(names: Vec<String>) -> Vec<String> {
    names
}

/// The actual path of a file in a directory that this process may not repair.
pub const fn locate(path: PathBuf) -> PathBuf {
    path
}

/// The bytes that this user may still write, if known.
pub fn free(_path: &Path, directory: &File) -> Option<u64> {
    let system = fstatvfs(directory).ok()?;
    // Some file systems report no sizes.
    (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
}

#[inline]
pub fn read_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    file.read_exact_at(into, offset)
}

#[inline]
pub fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Extends a file, and reserves the space if the file system can.
pub fn allocate(file: &File, length: u64) -> io::Result<()> {
    loop {
        return match fallocate(file, FallocateFlags::empty(), 0, length) {
            Err(Errno::INTR) => continue,
            // A later write then finds out whether there is space.
            Err(error) if UNSUPPORTED.contains(&error) => file.set_len(length),
            allocated => Ok(allocated?),
        };
    }
}

/// Whether the process or the system has run out of file descriptors.
pub fn lacks_handles(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// The first two differ on macOS.
const UNSUPPORTED: [Errno; 4] = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS, Errno::INVAL];
