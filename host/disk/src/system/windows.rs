//! Files on Windows.
//!
//! A sync is `FlushFileBuffers`, which writes a file's data and metadata, and flushes the device's
//! cache. For a directory it makes the entries durable ("Server Requests Flushing Cached Data" in
//! Microsoft's specification MS-FSA). Only NTFS is known to do that; others may just report success.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

pub use super::aside::{locate, recover, remove, visible};

/// Opens a directory for syncing, which needs write access.
pub fn open_directory(path: &Path) -> io::Result<File> {
    File::options().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Creates a directory, unless it exists. It inherits the access rights of its parent.
pub fn create_private(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

/// Options that create a file, which inherits the access rights of its directory.
#[must_use]
pub fn private_file() -> OpenOptions {
    OpenOptions::new()
}

/// Does nothing, since access rights are inherited.
pub const fn restrict(_path: &Path) {}

/// Renames a file, even if it or its target is open.
///
/// The standard library opens files with `FILE_SHARE_DELETE`, which permits renaming them. It
/// replaces an open target with `FILE_RENAME_POSIX_SEMANTICS`, under which the target's handles stay
/// valid (`FileRenameInformationEx` in MS-FSCC). NTFS has that since Windows 10. Elsewhere access is
/// denied, and nothing has changed.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let (from, to) = (from.as_ref(), to.as_ref());
    match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied && to.is_file() => {
            super::aside::replace(from, to)
        }
        renamed => renamed,
    }
}

/// The bytes that this user may still write, if known.
pub fn free(path: &Path, _directory: &File) -> Option<u64> {
    fs4::available_space(path).ok()
}

pub fn read_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    let mut done = 0;
    while done < into.len() {
        match file.seek_read(&mut into[done..], offset + done as u64)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            count => done += count,
        }
    }
    Ok(())
}

pub fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match file.seek_write(&bytes[done..], offset + done as u64)? {
            0 => return Err(ErrorKind::WriteZero.into()),
            count => done += count,
        }
    }
    Ok(())
}

/// Extends a file. That reserves the space, because files are not sparse by default.
pub fn allocate(file: &File, length: u64) -> io::Result<()> {
    file.set_len(length)
}

/// Whether the process or the system has run out of handles.
pub fn lacks_handles(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ERROR_TOO_MANY_OPEN_FILES | ERROR_NO_SYSTEM_RESOURCES))
}

const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const ERROR_TOO_MANY_OPEN_FILES: i32 = 4;
const ERROR_NO_SYSTEM_RESOURCES: i32 = 1450;
