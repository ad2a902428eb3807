//! `coracle backup`: saves a consistent copy of a running cluster's store.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use coracle_store::{Backup, Client, StoreError};
use tempfile::NamedTempFile;

use crate::client::progress;
use crate::key;
use crate::print::{complain, failed, give_done};
use crate::servers::{ServersArguments, limit};
use crate::timing::Span;

/// Arguments of `coracle backup`.
#[derive(Args)]
pub struct BackupArguments {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    servers: ServersArguments,
    /// How long to wait for each answer [default: 3s]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Span>,
}

/// Takes a backup and writes it.
pub fn run(arguments: &BackupArguments) -> ExitCode {
    let name = if arguments.file == Path::new("-") {
        "standard output".to_owned()
    } else {
        arguments.file.display().to_string()
    };
    let unwritable = |error| format!("cannot write {name}: {error}");
    let saved = Destination::open(&arguments.file).map_err(unwritable).and_then(|destination| {
        let backup = download(arguments)?;
        destination.write(backup.as_bytes()).map_err(unwritable)?;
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
    limit(&mut session, arguments.timeout.map(Duration::from));
    let mut client = Client::new(session);
    let bar = progress::show(&mut client);
    if !io::stderr().is_terminal() {
        let mut reported = Instant::now();
        client.on_progress(move |done, total| {
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                complain(format_args!("received {done} of {total} bytes"));
            }
        });
    }
    let backup = client.backup();
    bar.finish_and_clear();
    backup.map_err(|error| match error {
        StoreError::Failure(failure) => failure.why(),
        error => error.to_string(),
    })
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
            File::from(rustix::io::dup(io::stdout())?)
        } else if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            File::options().write(true).open(path)?
        } else {
            // Replace the target of a symbolic link, not the link.
            let path = if path.exists() { path.canonicalize() } else { std::path::absolute(path) }?;
            temporary_beside(&path)?;
            return Ok(Self::File(path));
        };
        if stream.is_terminal() {
            return Err(io::Error::other("it is a terminal; redirect it, or name a file"));
        }
        Ok(Self::Stream(stream))
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Stream(stream) => (&mut &*stream).write_all(bytes),
            Self::File(path) => {
                let mut temporary = temporary_beside(path)?;
                temporary.as_file_mut().write_all(bytes)?;
                temporary.as_file().sync_all()?;
                temporary.persist(path)?;
                File::open(parent(path))?.sync_all()
            }
        }
    }
}

/// Creates a file that only this user can read: a backup has every value of the store.
fn temporary_beside(path: &Path) -> io::Result<NamedTempFile> {
    let created = tempfile::Builder::new().prefix(".coracle-backup-").tempfile_in(parent(path));
    // The library's message names the temporary file, which the user has never heard of.
    created.map_err(|error| error.kind().into())
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Without a terminal, progress is a line this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
