//! Files that are reloaded when they change.

use std::fs::File;
use std::io::{self, Error, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use coracle_server::internal::{FileWatch, Staleness, unicode};
use log::{info, warn};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// A value that is loaded from files.
pub struct Watched<T> {
    read: Box<Reader<T>>,
    value: Mutex<Arc<T>>,
    watch: Mutex<FileWatch>,
}

type Reader<T> = dyn Fn() -> io::Result<T> + Send + Sync;

impl<T> Watched<T> {
    /// Loads the files.
    ///
    /// # Errors
    /// If `read` fails.
    pub fn open(
        paths: Vec<PathBuf>,
        read: impl Fn() -> io::Result<T> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let watch = Mutex::new(FileWatch::new(paths));
        Ok(Self { value: Mutex::new(Arc::new(read()?)), read: Box::new(read), watch })
    }

    pub fn value(&self) -> Arc<T> {
        Arc::clone(&self.value.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A value that can be reloaded.
pub trait Reload: Send + Sync {
    /// Reloads the files if they have changed. Returns whether that failed, so that the old content stays in use.
    fn reload(&self) -> bool;
}

impl<T: Send + Sync> Reload for Watched<T> {
    fn reload(&self) -> bool {
        let mut watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner);
        // The second of two files may be about to change.
        if watch.is_settled() {
            match watch.reload(|_| (self.read)()) {
                Some(Ok(value)) => {
                    *self.value.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(value);
                    info!("reloaded after a change: {}", watch.names());
                }
                Some(Err(error)) => warn!("the previous version stays in use: {error}"),
                None => {}
            }
        }
        watch.is_stale()
    }
}

/// Polls these files for as long as the runtime runs, and reports whether they are stale.
pub async fn watch(
    files: Arc<dyn Reload>,
    interval: Duration,
    staleness: Option<Staleness>,
    report: impl Fn(&Staleness, bool),
) {
    loop {
        sleep(interval).await;
        let files = Arc::clone(&files);
        // An attempt that panicked has loaded nothing.
        let is_stale = spawn_blocking(move || files.reload()).await.unwrap_or(true);
        if let Some(staleness) = &staleness {
            report(staleness, is_stale);
        }
    }
}

/// Reads a token, certificate or key file, which may be a pipe or an endless device.
///
/// # Errors
/// If it cannot be read or is too large.
pub fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        let why =
            format!("it is larger than the limit of {} MiB: check the path", MAX_FILE_BYTES >> 20);
        return Err(Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// The text of a file. One that was joined from several may have a byte-order mark for each.
///
/// # Errors
/// If it is not text.
pub fn text(bytes: &[u8]) -> io::Result<String> {
    Ok(unicode::decode(bytes)?.replace('\u{feff}', ""))
}

/// Checks that other users cannot write a file with secrets, nor read it unless that is allowed.
///
/// # Errors
/// If they can.
#[cfg(unix)]
pub fn check_mode(path: &Path, allow_readable: bool) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let data = std::fs::metadata(path)?;
    let others = if data.is_file() { data.permissions().mode() & 0o007 } else { 0 };
    let why = if others & 0o002 != 0 {
        "every user on this machine can write it: protect it with `chmod 600`"
    } else if others != 0 && !allow_readable {
        "every user on this machine can read it: protect it with `chmod 600`, or pass \
         --allow-readable-secrets for a secret mounted into a container"
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorKind::PermissionDenied, why))
}

#[cfg(not(unix))]
pub fn check_mode(_: &Path, _: bool) -> io::Result<()> {
    Ok(())
}

/// Adds the file's name to an error.
pub fn named(path: &Path, error: &Error) -> Error {
    Error::new(error.kind(), format!("{}: {error}", path.display()))
}

const MAX_FILE_BYTES: u64 = 1 << 20;
