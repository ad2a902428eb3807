//! Keeps a build from opening a database that a later [`VERSION`](Database::VERSION) has opened.
//!
//! `open` may change the layout, so the version must be known before it runs. An empty file beside the
//! database has it in its name. Version 1 needs none.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::Database;

/// Checks the folder's version, and raises it to ours. The error is as for [`check`].
pub fn claim<D: Database>(folder: &Path) -> Result<(), String> {
    let stored = read(folder).map_err(|why| format!("cannot be listed: {why}"))?;
    check::<D>(stored)?;
    if stored == D::VERSION {
        return Ok(());
    }
    let written = File::create(folder.join(format!("{PREFIX}{}", D::VERSION)))
        .and_then(|file| file.sync_all())
        .and_then(|()| coracle_disk::internal::sync_directory(folder));
    written.map_err(|why| format!("cannot be written: {why}"))
}

fn read(folder: &Path) -> io::Result<u32> {
    fs::read_dir(folder)?.try_fold(1, |highest, entry| {
        let name = entry?.file_name();
        let version = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse().ok());
        Ok(version.map_or(highest, |version| highest.max(version)))
    })
}

/// The error is the end of a sentence about what has this version.
pub fn check<D: Database>(version: u32) -> Result<(), String> {
    const { assert!(D::VERSION > 0, "`Database::VERSION` starts at 1") };
    if version <= D::VERSION {
        return Ok(());
    }
    Err(format!(
        "has version {version}, but this build has `Database::VERSION` {}: start a newer build",
        D::VERSION
    ))
}

const PREFIX: &str = "coracle-version-";
