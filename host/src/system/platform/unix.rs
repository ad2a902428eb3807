//! Linux and macOS.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
pub use std::os::unix::fs::{fchown, lchown};
use std::path::Path;

use rustix::io::Errno;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
pub use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// The effective user.
pub fn user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Whether the effective user is root.
pub fn is_root() -> bool {
    user() == 0
}

/// The user and the group of a file.
pub fn owner(metadata: &Metadata) -> Option<(u32, u32)> {
    Some((metadata.uid(), metadata.gid()))
}

/// The permission bits of a file.
pub fn mode(metadata: &Metadata) -> u32 {
    metadata.mode() & 0o777
}

/// Sets the permission bits of an open file.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Sets the permission bits of a directory.
pub fn set_directory_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Standard output as a file, without a buffer.
pub fn raw_stdout() -> io::Result<File> {
    Ok(rustix::io::dup(io::stdout())?.into())
}

/// Raises the limit on open files towards `wanted`, as far as allowed, and returns the limit.
#[cfg(feature = "http")]
pub fn raise_open_files(wanted: u64) -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(wanted, |maximum| maximum.min(wanted));
    let now = current.unwrap_or(u64::MAX);
    let is_raised = now < wanted
        && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok();
    if is_raised { wanted } else { now }
}

/// The id of the parent process, which changes when that ends.
#[cfg(feature = "zeromq")]
pub fn parent_id() -> u32 {
    std::os::unix::process::parent_id()
}

/// These bytes as the value of an environment variable, if they can be one.
pub fn variable(bytes: &[u8]) -> Option<&OsStr> {
    (!bytes.contains(&0)).then(|| OsStr::from_bytes(bytes))
}

/// The error of a path with too many symbolic links.
pub fn link_loop_error() -> io::Error {
    Errno::LOOP.into()
}

/// Whether an error of a terminal means that it was closed.
pub fn is_hang_up(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// The saved modes of the terminal on standard input.
pub struct Terminal(Termios);

impl Terminal {
    /// Reads the modes.
    pub fn save() -> io::Result<Self> {
        Ok(Self(tcgetattr(io::stdin())?))
    }

    /// Turns the echo off.
    pub fn hide_input(&self) -> io::Result<()> {
        let mut hidden = self.0.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        Ok(tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?)
    }

    /// Sets the saved modes again.
    pub fn restore(&self) -> io::Result<()> {
        Ok(tcsetattr(io::stdin(), OptionalActions::Now, &self.0)?)
    }

    /// Like `restore`, but also discards the input that was not read.
    pub fn restore_and_discard(&self) -> io::Result<()> {
        Ok(tcsetattr(io::stdin(), OptionalActions::Flush, &self.0)?)
    }
}

/// The parts of `os`, which tests simulate.
#[cfg(not(test))]
pub mod real {
    use std::io::{self, stdout};

    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::fs::{FileType, Mode, fchmod, fstat};
    pub use signal_hook::iterator::Signals;

    /// Blocks until nobody reads standard output.
    pub fn wait_for_closed_stdout() {
        let output = stdout();
        // Without flags, `poll` reports only errors and hang-ups.
        let mut fds = [PollFd::new(&output, PollFlags::empty())];
        while let Ok(0) | Err(rustix::io::Errno::INTR) = poll(&mut fds, None) {}
    }

    /// Makes the output file private, which a shell redirection creates world-readable.
    pub fn protect_stdout() -> io::Result<()> {
        let output = stdout();
        let mode = fstat(&output)?.st_mode;
        if FileType::from_raw_mode(mode) == FileType::RegularFile && mode & 0o077 != 0 {
            fchmod(&output, Mode::RUSR | Mode::WUSR)?;
        }
        Ok(())
    }
}
