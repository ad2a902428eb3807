//! The file `end`, which records how far the log was confirmed when the node last went idle or
//! stopped.
//!
//! A mark shares a block with its record, so a bad block at the end of the log destroys both, and
//! the rest looks like a torn write. This file is the evidence that survives. It is a lower bound,
//! so it stays true when more is written, even by a program that ignores this file.

use std::io::{self, ErrorKind};

use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::format::{LOG_END_BYTES, LogEnd};
use crate::names::END;
use crate::slots::{padded, unknown_format};

/// The file, and its last recorded value.
pub(crate) struct EndFile<F: Files> {
    files: F,
    /// `None` before the first write, and while the disk has no space for it.
    file: Option<F::File>,
    settled: Option<LogEnd>,
}

impl<F: Files> EndFile<F> {
    pub(crate) const fn new(files: F) -> Self {
        Self { files, file: None, settled: None }
    }

    /// Whether [`record`](Self::record) was last called with this end.
    pub(crate) fn has_seen(&self, end: LogEnd) -> bool {
        self.settled == Some(end)
    }

    /// Durably records an end, with one sync once the file is open. Returns false if the disk is
    /// full.
    pub(crate) fn record(&mut self, end: LogEnd) -> Result<bool, DiskError> {
        self.settled = Some(end);
        let written = self.write(end);
        match written.map_err(|error| DiskError::io(self.files.path(END), "written", error)) {
            Err(error) if error.is_full() => remove(&self.files, END).map(|()| false),
            written => written.map(|()| true),
        }
    }

    fn write(&mut self, end: LogEnd) -> io::Result<()> {
        let is_new = self.file.is_none();
        let file = match self.file.take().map_or_else(|| self.files.open(END), Ok) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.files.create(END)?,
            opened => opened?,
        };
        file.write_at(0, &padded(&end.encode()))?;
        file.sync()?;
        if is_new {
            self.files.sync_names()?;
        }
        self.file = Some(file);
        Ok(())
    }
}

/// Reads the file. Returns `None` if it is torn or unreadable, which loses no data: startup
/// rewrites it.
pub(crate) fn read<F: Files>(files: &F) -> Result<Option<LogEnd>, DiskError> {
    let file = files.open(END).map_err(|error| DiskError::io(files.path(END), "opened", error))?;
    let mut bytes = [0; LOG_END_BYTES];
    match file.read_at(0, &mut bytes).map(|()| LogEnd::decode(&bytes)) {
        Ok(Ok(end)) => Ok(Some(end)),
        Ok(Err(Some(version))) => Err(unknown_format(files.path(END), version)),
        Ok(Err(None)) | Err(_) => Ok(None),
    }
}
