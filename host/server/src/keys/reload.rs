//! Credential files that are reloaded while a process runs.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use coracle::{RefusedCertificates, StaleCredentials};

use super::refusals::CertificateFault;

/// Reports the program's stale credentials to a member, for its status. Clones share the flags.
#[derive(Clone, Debug, Default)]
pub struct Staleness {
    shared: Arc<Mutex<Shared>>,
    /// The key of the flags that this handle sets.
    listener: Option<SocketAddr>,
}

#[derive(Debug, Default)]
struct Shared {
    flags: BTreeMap<Option<SocketAddr>, StaleCredentials>,
    refused: Option<RefusedCertificates>,
}

impl Staleness {
    /// A handle with separate flags, so that two listeners do not overwrite each other's.
    #[must_use]
    pub fn of_listener(&self, address: SocketAddr) -> Self {
        Self { listener: Some(address), ..self.clone() }
    }

    /// Sets whether the HTTP token file has changed and cannot be loaded.
    pub fn set_tokens(&self, is_stale: bool) {
        self.update(|flags| flags.tokens = is_stale);
    }

    /// Sets whether the TLS certificate or its key has changed and cannot be loaded.
    pub fn set_certificate(&self, is_stale: bool) {
        self.update(|flags| flags.certificate = is_stale);
    }

    /// Sets when the TLS certificate in use expires, in seconds since 1970.
    pub fn set_certificate_expiry(&self, seconds: u64) {
        self.update(|flags| flags.certificate_expires = (seconds > 0).then_some(seconds));
    }

    /// The current flags.
    #[must_use]
    pub fn credentials(&self) -> StaleCredentials {
        let mut all = StaleCredentials::default();
        for flags in self.lock().flags.values() {
            all.tokens |= flags.tokens;
            all.certificate |= flags.certificate;
            let both = all.certificate_expires.into_iter().chain(flags.certificate_expires);
            all.certificate_expires = both.min();
        }
        all
    }

    /// Counts a client's certificate that was refused at this date, in seconds since 1970.
    pub fn count_refusal(&self, reason: CertificateFault, date: u64) {
        let refused = &mut self.lock().refused;
        let count = refused.map_or(0, |it| it.count) + 1;
        *refused = Some(RefusedCertificates { count, date, reason: reason as u8 });
    }

    /// The certificates of clients that were refused, if any.
    #[must_use]
    pub fn refused_certificates(&self) -> Option<RefusedCertificates> {
        self.lock().refused
    }

    fn update(&self, change: impl FnOnce(&mut StaleCredentials)) {
        change(self.lock().flags.entry(self.listener).or_default());
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Detects changes of a set of files, and retries a reload until it succeeds.
#[derive(Debug)]
pub struct FileWatch {
    paths: Vec<PathBuf>,
    /// The files at the last attempt to load them.
    loaded: Vec<Stamp>,
    /// The files at the last call of `is_settled`.
    seen: Vec<Stamp>,
    /// Why the last attempt failed.
    failure: Option<String>,
}

impl FileWatch {
    /// Starts to watch. Call it before the first read, so that no change is missed.
    #[must_use]
    pub fn new(paths: Vec<PathBuf>) -> Self {
        let now = stamps(&paths);
        Self { paths, loaded: now.clone(), seen: now, failure: None }
    }

    /// Whether the files are unchanged since the last call. Otherwise they may still be written.
    pub fn is_settled(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, stamps(&self.paths));
        before == self.seen
    }

    /// Calls `load` if a file has changed or the last attempt failed. Returns `None` if there is nothing new:
    /// no change, or the same error as before.
    pub fn reload<T>(
        &mut self,
        load: impl FnOnce(&[PathBuf]) -> io::Result<T>,
    ) -> Option<io::Result<T>> {
        let now = stamps(&self.paths);
        if now == self.loaded && self.failure.is_none() {
            return None;
        }
        self.loaded = now;
        let result = if self.loaded.contains(&Stamp::Stream) {
            // A second read of a pipe would block, or return nothing.
            Err(io::Error::other(format!("{}: only regular files can be reloaded", self.names())))
        } else {
            load(&self.paths)
        };
        let failure = result.as_ref().err().map(ToString::to_string);
        let is_repeated = failure.is_some() && failure == self.failure;
        self.failure = failure;
        (!is_repeated).then_some(result)
    }

    /// Whether the last reload failed, so that the old content is still in use.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.failure.is_some()
    }

    /// The paths, for a log line.
    #[must_use]
    pub fn names(&self) -> String {
        let names: Vec<_> = self.paths.iter().map(|path| path.display().to_string()).collect();
        names.join(", ")
    }
}

/// Differs whenever a file may have other content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stamp {
    /// The attempt to load the file will say why.
    Inaccessible,
    /// A pipe or a device.
    Stream,
    File {
        length: u64,
        modified: Option<SystemTime>,
        inode: Inode,
    },
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    paths.iter().map(|path| stamp(path)).collect()
}

fn stamp(path: &Path) -> Stamp {
    match fs::metadata(path) {
        Err(_) => Stamp::Inaccessible,
        Ok(data) if !data.is_file() && !data.is_dir() => Stamp::Stream,
        Ok(data) => {
            Stamp::File { length: data.len(), modified: data.modified().ok(), inode: inode(&data) }
        }
    }
}

/// The number and the change time of an inode. All keys have the same length, and `cp -p` and package stores
/// preserve the modification time.
type Inode = (u64, i64, i64);

#[cfg(unix)]
fn inode(data: &Metadata) -> Inode {
    use std::os::unix::fs::MetadataExt as _;
    (data.ino(), data.ctime(), data.ctime_nsec())
}

#[cfg(not(unix))]
fn inode(_: &Metadata) -> Inode {
    (0, 0, 0)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn read(paths: &[PathBuf]) -> io::Result<String> {
        fs::read_to_string(&paths[0])
    }

    #[test]
    fn the_worst_of_two_listeners_is_reported() {
        let member = Staleness::default();
        let [http, etcd] = [1, 2].map(|port| member.of_listener(([127, 0, 0, 1], port).into()));
        etcd.set_certificate_expiry(5);
        etcd.set_tokens(true);
        http.set_certificate_expiry(9);
        http.set_tokens(false);
        let stale = member.credentials();
        assert_eq!((stale.certificate_expires, stale.tokens), (Some(5), true));
        etcd.set_certificate_expiry(0);
        assert_eq!(member.credentials().certificate_expires, Some(9));
    }

    #[test]
    fn a_replacement_with_the_same_length_and_time_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let [path, new] = ["key", "new"].map(|name| folder.path().join(name));
        for (path, text) in [(&path, "old"), (&new, "new")] {
            fs::write(path, text).unwrap();
            let file = fs::File::options().write(true).open(path).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        let mut watch = FileWatch::new(vec![path.clone()]);
        assert!(watch.reload(read).is_none());
        fs::rename(new, path).unwrap();
        assert_eq!(watch.reload(read).unwrap().unwrap(), "new");
    }

    #[test]
    fn a_failed_reload_is_reported_once_and_retried_without_a_change() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        let mut watch = FileWatch::new(vec![path.clone()]);
        fs::write(&path, "new").unwrap();
        let fail = |_: &[PathBuf]| Err::<String, _>(io::Error::other("too many open files"));
        assert!(watch.reload(fail).unwrap().is_err());
        assert!(watch.reload(fail).is_none() && watch.is_stale());
        assert_eq!(watch.reload(read).unwrap().unwrap(), "new");
        assert!(!watch.is_stale());
        fs::remove_file(path).unwrap();
        assert!(watch.reload(read).unwrap().is_err() && watch.is_stale());
    }

    #[test]
    fn a_device_is_never_read_again() {
        let mut watch = FileWatch::new(vec!["/dev/null".into()]);
        assert!(watch.reload(read).is_none() && !watch.is_stale());
    }
}
