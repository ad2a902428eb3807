//! `coracle backup`: saves a consistent copy of a running cluster's store.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use coracle_server::internal::duration;
use coracle_store::{Backup, BackupError, Client, StoreError};
use tempfile::NamedTempFile;

use crate::operate::contents::Contents;
use crate::os;
use crate::settings::key;
use crate::settings::servers::{ServersArguments, limit};
use crate::system::{files, platform};
use crate::text::print::{complain, failed, give_done};
use crate::text::progress::{self, Meter};

/// Arguments of `coracle backup`.
#[derive(Args)]
pub struct BackupArguments {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    servers: ServersArguments,
    /// How long to wait for each answer [default: 3s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    timeout: Option<Duration>,
}

/// Takes a backup and writes it.
pub fn run(arguments: &BackupArguments) -> ExitCode {
    save(&arguments.file, Supersedes::SameEpoch, || download(arguments))
}

/// Which earlier backups a new one may replace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Supersedes {
    /// Those of the same cluster, since a cluster that loses its data gets a new epoch.
    SameEpoch,
    /// Only one of the same state. An etcd that has lost its data keeps its id.
    #[cfg_attr(not(feature = "etcd"), allow(dead_code, reason = "only an import needs it"))]
    SameState,
}

/// Writes the backup that `take` returns, and reports the outcome.
pub fn save(
    file: &Path,
    supersedes: Supersedes,
    take: impl FnOnce() -> Result<Backup, String>,
) -> ExitCode {
    let name = if file == Path::new("-") {
        "standard output".to_owned()
    } else {
        file.display().to_string()
    };
    let unwritable = |error| format!("cannot write {name}: {error}");
    let saved = Destination::open(file).map_err(unwritable).and_then(|destination| {
        let backup = take()?;
        destination.write(&backup, supersedes).map_err(unwritable)?;
        Ok((backup, destination))
    });
    let (backup, destination) = match saved {
        Ok(saved) => saved,
        Err(why) => return failed(format_args!("error: no backup was saved: {why}")),
    };
    let (bytes, index) = (backup.as_bytes().len(), backup.version());
    let version = if index > 0 { format!(" as of version {index}") } else { String::new() };
    let summary = format!("saved {bytes} bytes{version} to {name}");
    match destination {
        Destination::File(_) => give_done(&summary),
        // Such a stream may be standard output under another name.
        Destination::Stream(_) => {
            complain(summary);
            ExitCode::SUCCESS
        }
    }
}

fn download(arguments: &BackupArguments) -> Result<Backup, String> {
    let session = arguments.servers.look_up().and_then(|servers| key::session(&servers));
    let mut session = session.map_err(|error| error.to_string())?;
    limit(&mut session, arguments.timeout);
    let mut client = Client::new(session);
    let bar = progress::show(&mut client);
    if !io::stderr().is_terminal() {
        let mut log = log_progress("bytes");
        client.on_progress(move |done, total| log(done as u64, total as u64));
    }
    let backup = client.backup();
    bar.finish_and_clear();
    backup.map_err(|error| match error {
        StoreError::Failure(failure) => failure.why(),
        error => error.to_string(),
    })
}

/// Reports a long download in lines, unless a terminal shows a bar.
pub fn log_progress(unit: &'static str) -> impl FnMut(u64, u64) {
    let mut reported = Instant::now();
    move |done, total| {
        if reported.elapsed() >= REPORT_INTERVAL && !io::stderr().is_terminal() {
            reported = Instant::now();
            complain(format_args!("received {done} of {total} {unit}"));
        }
    }
}

/// Where a backup goes.
enum Destination {
    /// A regular file, which is replaced atomically so that a failure keeps the previous backup.
    File(PathBuf),
    /// Standard output, a pipe or a device.
    Stream(File),
}

impl Destination {
    /// Checks that the destination is writable, before the download starts.
    fn open(path: &Path) -> io::Result<Self> {
        let stream = if path == Path::new("-") || path == Path::new("/dev/stdout") {
            // The shell has emptied the file, so a refusal would leave no backup at all.
            if let Err(error) = os::protect_stdout() {
                complain(format_args!(
                    "warning: other users may be able to read the backup: {error}; set `umask 077`"
                ));
            }
            platform::raw_stdout()?
        } else if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            File::options().write(true).open(path)?
        } else {
            let path = follow_links(path)?;
            temporary_beside(&path)?;
            return Ok(Self::File(path));
        };
        if stream.is_terminal() {
            return Err(io::Error::other("it is a terminal; redirect it, or name a file"));
        }
        Ok(Self::Stream(stream))
    }

    fn write(&self, backup: &Backup, supersedes: Supersedes) -> io::Result<()> {
        let bytes = backup.as_bytes();
        match self {
            Self::Stream(stream) => (&mut &*stream).write_all(bytes),
            Self::File(path) => {
                let mut temporary = temporary_beside(path)?;
                let (file, meter) = (temporary.as_file_mut(), Meter::new(bytes.len() as u64));
                meter.during("saving the backup", || {
                    meter.write(bytes, &mut *file)?;
                    file.sync_all()
                })?;
                keep_other_file(path, backup, supersedes)?;
                temporary.persist(path)?;
                coracle_disk::internal::sync_directory(parent(path))
            }
        }
    }
}

/// The file that a path leads to, even if it does not exist yet. A link itself is never replaced.
fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..MAX_LINKS {
        if !path.is_symlink() {
            return Ok(path);
        }
        path = parent(&path).join(path.read_link()?);
    }
    Err(platform::link_loop_error())
}

/// Renames the file at `path`, unless it is empty or a backup that the new one supersedes. A
/// cluster that has formed again may have lost what a backup of another epoch holds.
fn keep_other_file(path: &Path, new: &Backup, supersedes: Supersedes) -> io::Result<()> {
    let open = || File::open(path).map_err(BackupError::Io);
    // The usual case needs no second backup in memory.
    if supersedes == Supersedes::SameEpoch
        && open().and_then(Backup::peek_epoch).is_ok_and(|epoch| epoch == new.epoch())
    {
        return Ok(());
    }
    let state = |backup: &Backup| (backup.version(), backup.as_bytes().len());
    let (suffix, why) = match open().and_then(Backup::read) {
        Ok(old) if old.epoch() != new.epoch() => (old.epoch().to_string(), OTHER_EPOCH),
        Ok(old) if state(&old) != state(new) => {
            (old.version().to_string(), "the previous backup holds other data")
        }
        Err(BackupError::Io(error)) if error.kind() != io::ErrorKind::NotFound => {
            ("unread".to_owned(), OTHER_EPOCH)
        }
        Err(BackupError::NotABackup) if Contents::of_file(path)? != Contents::Nothing => {
            ("kept".to_owned(), "the previous file is not a backup of coracle")
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    let kept = files::unused(|number| match number {
        1 => path.with_added_extension(&suffix),
        _ => path.with_added_extension(format!("{suffix}-{number}")),
    })?;
    fs::rename(path, &kept)?;
    complain(format_args!("warning: {why}; it is kept as {}", kept.display()));
    Ok(())
}

/// Creates a file that only this user can read: a backup has every value of the store.
fn temporary_beside(path: &Path) -> io::Result<NamedTempFile> {
    let created = tempfile::Builder::new().prefix(".coracle-backup-").tempfile_in(parent(path));
    // The library's message names the temporary file, which the user has never heard of.
    created.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            io::Error::other(format!("the folder {} does not exist", parent(path).display()))
        }
        kind => kind.into(),
    })
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

const OTHER_EPOCH: &str = "the previous backup may be of another cluster, or of this one before it was formed again or restored";
/// Without a terminal, progress is a line this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// As many as Linux follows.
const MAX_LINKS: usize = 40;

#[cfg(test)]
mod tests {
    use coracle::Epoch;
    use coracle_store::STANDARD_CAPACITY;
    use coracle_store::internal::imported_backup;
    use coracle_store::internal::mvcc::{Foreign, Import};

    use super::*;

    #[test]
    fn an_import_from_a_wiped_etcd_keeps_the_earlier_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd");
        let import = |revision, keys: &[&[u8]]| {
            let mut import = Import::new(revision, STANDARD_CAPACITY);
            for key in keys {
                import.add(Foreign {
                    key,
                    value: b"v",
                    created: 2,
                    modified: 2,
                    count: 1,
                    lease: 0,
                });
            }
            let backup = imported_backup(import, Epoch(5)).unwrap();
            Destination::File(path.clone()).write(&backup, Supersedes::SameState).unwrap();
            backup
        };
        import(9, &[b"k"]);
        let full = import(9, &[b"k"]);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        import(1, &[]);
        assert_eq!(fs::read(folder.path().join("etcd.9")).unwrap(), full.as_bytes());
    }
}
