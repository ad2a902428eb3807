//! Windows. `unix.rs` describes each item.
//!
//! A file has no mode here, and inherits the access rights of its directory. So modes are neither
//! set nor checked.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::windows::io::AsHandle;
use std::path::Path;

pub use signal_hook::consts::{SIGINT, SIGTERM};

/// Never raised. Closing a console ends all its processes.
pub const SIGHUP: i32 = 1;

/// A number that no user has.
pub const fn user() -> u32 {
    u32::MAX
}

pub const fn is_root() -> bool {
    false
}

pub const fn owner(_metadata: &Metadata) -> Option<(u32, u32)> {
    None
}

pub fn fchown(_file: &File, _user: Option<u32>, _group: Option<u32>) -> io::Result<()> {
    Err(unsupported("changing a file's owner needs Unix"))
}

pub fn lchown(_path: &Path, _user: Option<u32>, _group: Option<u32>) -> io::Result<()> {
    Err(unsupported("changing a file's owner needs Unix"))
}

pub const fn mode(_metadata: &Metadata) -> u32 {
    0o600
}

pub const fn set_mode(_file: &File, _mode: u32) -> io::Result<()> {
    Ok(())
}

pub const fn set_directory_mode(_path: &Path, _mode: u32) -> io::Result<()> {
    Ok(())
}

pub fn raw_stdout() -> io::Result<File> {
    Ok(io::stdout().as_handle().try_clone_to_owned()?.into())
}

/// The limit is in the millions.
#[cfg(feature = "http")]
pub const fn raise_open_files(wanted: u64) -> u64 {
    wanted
}

/// Unknown, so `zeromq-node` is refused.
#[cfg(feature = "zeromq")]
pub const fn parent_id() -> u32 {
    0
}

pub fn variable(bytes: &[u8]) -> Option<&OsStr> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')).map(OsStr::new)
}

pub fn link_loop_error() -> io::Error {
    io::Error::other("too many levels of symbolic links")
}

pub const fn is_hang_up(_error: &io::Error) -> bool {
    false
}

/// Never exists, because the shells of Windows reset their console after each program.
pub enum Terminal {}

impl Terminal {
    pub fn save() -> io::Result<Self> {
        Err(unsupported("typing a secret without echo needs Unix: pass it through a pipe"))
    }

    pub const fn hide_input(&self) -> io::Result<()> {
        match *self {}
    }

    pub const fn restore(&self) -> io::Result<()> {
        match *self {}
    }

    pub const fn restore_and_discard(&self) -> io::Result<()> {
        match *self {}
    }
}

fn unsupported(why: &str) -> io::Error {
    io::Error::new(ErrorKind::Unsupported, why)
}

#[cfg(not(test))]
pub mod real {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;
    use std::{io, iter, thread};

    use signal_hook::consts::{SIGBREAK, SIGINT};

    /// Ctrl-C and Ctrl-Break, which both count as SIGINT. No other signal comes from outside.
    pub struct Signals(Arc<AtomicUsize>);

    impl Signals {
        pub fn new(_signals: impl IntoIterator<Item = i32>) -> io::Result<Self> {
            let raised = Arc::default();
            for signal in [SIGINT, SIGBREAK] {
                signal_hook::flag::register_usize(signal, Arc::clone(&raised), 1)?;
            }
            Ok(Self(raised))
        }

        pub fn forever(&mut self) -> impl Iterator<Item = i32> {
            iter::repeat_with(|| {
                while self.0.swap(0, Ordering::Relaxed) == 0 {
                    thread::sleep(POLL_INTERVAL);
                }
                SIGINT
            })
        }
    }

    /// Never returns: only the next write finds out that a pipe is closed.
    pub fn wait_for_closed_stdout() {
        loop {
            thread::park();
        }
    }

    pub const fn protect_stdout() -> io::Result<()> {
        Ok(())
    }

    const POLL_INTERVAL: Duration = Duration::from_millis(50);
}
