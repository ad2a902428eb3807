//! The rows of an export: each is its length and its MessagePack, and a length of zero ends them.

use std::fmt;

use coracle::Source;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Database, Result};
use crate::service::{decode_value, encode_value};

/// Takes the rows of a database, which may be any serde values.
pub struct Export<'a> {
    write: &'a mut dyn FnMut(&[u8]) -> Result<()>,
}

/// Yields the rows of an [`Export`], in the order in which they were written.
pub struct Import<'a> {
    version: u32,
    read: &'a mut dyn FnMut() -> Result<Option<Vec<u8>>>,
}

impl<'a> Export<'a> {
    /// Creates an export that passes each encoded row to `write`.
    pub(crate) fn new(write: &'a mut dyn FnMut(&[u8]) -> Result<()>) -> Self {
        Self { write }
    }

    /// Writes a row. It is held in memory as a whole, and may have up to 1 GiB. Wrap long byte
    /// strings in `serde_bytes`, or they are encoded as lists of numbers.
    ///
    /// # Errors
    /// If it cannot be encoded or stored, or the member is ending. Return the error.
    pub fn write(&mut self, row: &impl Serialize) -> Result<()> {
        (self.write)(&encode_value(row).map_err(|why| format!("a row cannot be encoded: {why}"))?)
    }
}

impl<'a> Import<'a> {
    /// Creates an import that gets each encoded row from `read`.
    pub(crate) fn new(version: u32, read: &'a mut dyn FnMut() -> Result<Option<Vec<u8>>>) -> Self {
        Self { version, read }
    }

    /// The [`VERSION`](Database::VERSION) of the build that wrote the rows. It is not above yours.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Reads the next row, or `None` after the last.
    ///
    /// # Errors
    /// If it cannot be read or is no `T`, or the member is ending. Return the error.
    pub fn read<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        let decode = |row: Vec<u8>| {
            decode_value(&row).map_err(|why| format!("a row cannot be decoded: {why}").into())
        };
        (self.read)()?.map(decode).transpose()
    }

    /// Reads the next row without decoding it.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub(crate) fn read_encoded(&mut self) -> Result<Option<Vec<u8>>> {
        (self.read)()
    }
}

/// Writes all rows of a view. A failure counts even if the database ignores it.
pub fn export<D: Database>(
    view: D::View,
    write: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut has_failed = false;
    let mut frame = |row: &[u8]| {
        let length = u32::try_from(row.len()).ok().filter(|length| *length <= MAX_ROW_BYTES);
        let length = length.ok_or_else(|| "a row has more than 1 GiB".into());
        let written =
            length.and_then(|length| write(&length.to_le_bytes())).and_then(|()| write(row));
        has_failed |= written.is_err();
        written
    };
    D::export(view, &mut Export::new(&mut frame))?;
    if has_failed {
        return Err("`export` has ignored an error from `Export::write`".into());
    }
    write(&0_u32.to_le_bytes())
}

/// Passes all rows to a database, until it `is_cancelled`.
pub fn import<D: Database>(
    database: &mut D,
    version: u32,
    source: &mut dyn Source,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<()> {
    let (mut has_ended, mut has_failed) = (false, false);
    let mut next = || {
        if has_ended {
            return Ok(None);
        }
        let row =
            if is_cancelled() { Err("the member is ending".into()) } else { read_row(source) };
        has_failed |= row.is_err();
        has_ended = matches!(row, Ok(None));
        row
    };
    database.import(&mut Import::new(version, &mut next))?;
    if next()?.is_some() || has_failed {
        return Err("`import` has returned before the last row".into());
    }
    Ok(())
}

fn read_row(source: &mut dyn Source) -> Result<Option<Vec<u8>>> {
    let unreadable = "the rows are damaged, or their file cannot be read";
    let mut length = [0; 4];
    source.read(&mut length).map_err(|_| unreadable)?;
    let length = u32::from_le_bytes(length);
    if length > MAX_ROW_BYTES || source.left().is_some_and(|left| left < length.into()) {
        return Err(unreadable.into());
    }
    let mut row = vec![0; length as usize];
    source.read(&mut row).map_err(|_| unreadable)?;
    Ok((length > 0).then_some(row))
}

impl fmt::Debug for Export<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").finish_non_exhaustive()
    }
}

impl fmt::Debug for Import<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Import").field("version", &self.version).finish_non_exhaustive()
    }
}

const MAX_ROW_BYTES: u32 = 1 << 30;
