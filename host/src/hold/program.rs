//! Whether a command can be run, checked long before it is needed.

use std::env;
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Access, access};
use rustix::io::Errno;

/// Looks for an executable file as a shell does.
///
/// # Errors
/// What running it would fail with.
pub fn check(program: &OsStr) -> io::Result<()> {
    if program.is_empty() || program.as_bytes().contains(&b'/') {
        return Ok(check_file(Path::new(program))?);
    }
    let path = env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    let mut error = Errno::NOENT;
    for directory in env::split_paths(&path) {
        let file = directory.join(program);
        match check_file(&file) {
            Ok(()) => return Ok(()),
            // A directory that cannot be searched is no sign that the file is there.
            Err(Errno::ACCESS) if file.exists() => error = Errno::ACCESS,
            Err(_) => {}
        }
    }
    Err(error.into())
}

/// A shell's exit status for a command that could not be started.
pub fn status_of(error: &io::Error) -> u8 {
    if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_RUN }
}

fn check_file(file: &Path) -> Result<(), Errno> {
    access(file, Access::EXEC_OK)?;
    if file.is_dir() { Err(Errno::ACCESS) } else { Ok(()) }
}

/// Where the C libraries look without `PATH`.
const DEFAULT_PATH: &str = "/usr/local/bin:/bin:/usr/bin";
const NOT_FOUND: u8 = 127;
const NOT_RUN: u8 = 126;
