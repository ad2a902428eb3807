//! Verifies and describes a backup file.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use coracle_server::internal::databases::is_backup;
use coracle_store::{Backup, STANDARD_CAPACITY, Store};
use num_bigint::BigInt;
use serde::Serialize;
use time::UtcDateTime;

use crate::operate::contents::{Contents, ETCD_SNAPSHOT, read_start};
use crate::os;
use crate::settings::state_machine::machine;
use crate::text::progress::Meter;

/// Whether the path names standard input, or anything that exists and is not a directory.
pub fn is_file(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|metadata| !metadata.is_dir())
}

/// Reads a backup from a file, or from standard input for `-`, and decodes its state.
///
/// # Errors
/// Names the file, and says why it cannot be restored.
pub fn load(path: &Path) -> Result<(Backup, Store), String> {
    let (name, backup) = if path == Path::new("-") {
        ("standard input".to_owned(), read(os::stdin().lock()))
    } else {
        (path.display().to_string(), read_file(path))
    };
    let backup = backup.map_err(|error| format!("{name}: {error}"))?;
    let with_name = |error| format!("{name}: {error}");
    let mut store = machine(&BigInt::ZERO, STANDARD_CAPACITY);
    let meter = Meter::new(backup.as_bytes().len() as u64);
    meter.follow(&mut store);
    let store = meter.during("loading the store", || backup.load(store)).map_err(with_name)?;
    Ok((backup, store))
}

fn read_file(path: &Path) -> io::Result<Backup> {
    let file = File::open(path)?;
    let meter = Meter::new(file.metadata()?.len());
    meter.during("reading the backup", || read(meter.reader(file)))
}

fn read(mut source: impl Read) -> io::Result<Backup> {
    let start = read_start(&mut source)?;
    if Contents::of(&start) == Contents::EtcdSnapshot {
        return Err(io::Error::other(ETCD_SNAPSHOT));
    }
    if is_backup(&start) {
        return Err(io::Error::other(
            "it is the backup of a database: its own program restores it, and `coracle inspect FILE` \
             verifies it",
        ));
    }
    Backup::read(start.chain(source)).map_err(io::Error::other)
}

/// The description of a verified backup.
#[derive(Serialize)]
pub struct BackupSummary {
    backup: String,
    bytes: usize,
    /// Seconds since 1970.
    created: u64,
    epoch: String,
    level: u8,
    /// None at level 1.
    version: Option<u64>,
    /// Including coracle's own keys, such as those of locks.
    keys: usize,
    store_bytes: u64,
}

impl BackupSummary {
    /// Verifies the backup at `path`.
    ///
    /// # Errors
    /// As [`load`].
    pub fn new(path: &Path) -> Result<Self, String> {
        let (backup, store) = load(path)?;
        Ok(Self {
            backup: path.display().to_string(),
            bytes: backup.as_bytes().len(),
            created: backup.created().as_secs(),
            epoch: backup.epoch().to_string(),
            level: backup.level(),
            version: Some(backup.version()).filter(|version| *version > 0),
            keys: store.len(),
            store_bytes: store.used_bytes(),
        })
    }
}

impl fmt::Display for BackupSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { backup, bytes, created, epoch, level, version, keys, store_bytes } = self;
        writeln!(f, "backup        {backup}, {bytes} bytes, its checksum is right")?;
        if let Ok(Ok(time)) = i64::try_from(*created).map(UtcDateTime::from_unix_timestamp) {
            let (hour, minute, second) = time.as_hms();
            writeln!(f, "taken         {}T{hour:02}:{minute:02}:{second:02}Z", time.date())?;
        } else {
            writeln!(f, "taken         {created} seconds after 1970")?;
        }
        writeln!(f, "epoch         {epoch}")?;
        writeln!(f, "level         {level}")?;
        if let Some(version) = version {
            writeln!(f, "version       {version}")?;
        }
        write!(f, "keys          {keys}, in {store_bytes} bytes")
    }
}
