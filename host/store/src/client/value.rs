//! Reads values: in one answer, or in pieces from a node that has only short ones.

use coracle_machines::store::{Answer, Cursor, Piece, Query};
use coracle_server::Session;

use super::{Client, Fallback, Progress, StoreError, ask};
use crate::Found;
use crate::direct::named;

impl Client {
    /// Reads a key's value and version, or `None` if it is not set.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn read(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Found>, StoreError> {
        self.need_versions()?;
        self.read_at(key, 0)
    }

    /// Reads the value that a key was given at `version`, or `None` if that has left the history.
    /// Zero means the current value.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn read_at(
        &mut self,
        key: impl AsRef<[u8]>,
        version: u64,
    ) -> Result<Option<Found>, StoreError> {
        read(&mut self.session, &mut self.short_answers, key.as_ref(), version, &self.progress)
    }

    /// Reads only a key's value. This does not raise the level.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn value(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.read_at(key, 0)?.map(|found| found.value))
    }
}

/// Reads a value of any length, with all pieces from one version.
pub(super) fn read(
    session: &mut Session,
    fallback: &mut Fallback,
    key: &[u8],
    version: u64,
    progress: &Progress,
) -> Result<Option<Found>, StoreError> {
    for _ in 0..MAX_ATTEMPTS {
        let queries = [Query::LongRead { key, version }, Query::Read { key, offset: 0, version }];
        let Some(first) = fallback.ask(session, queries, piece)? else { return Ok(None) };
        let rest = |offset, version| Query::Read { key, offset, version };
        if let Some(mut found) = complete(session, first, rest, progress)? {
            found.life = named(found.life, session.epoch());
            return Ok(Some(found));
        }
        // The value changed, and the old one has left the history.
        if version != 0 {
            return Ok(None);
        }
    }
    Err(StoreError::Restless)
}

/// Reads the value of the change to `key` that follows `passed` others after the cursor.
pub(super) fn read_change(
    session: &mut Session,
    key: &[u8],
    from: Cursor,
    passed: u32,
) -> Result<Option<Found>, StoreError> {
    let query = |offset, is_long| Query::ReadChange { key, from, passed, offset, is_long };
    let first = Fallback::default().ask(session, [query(0, true), query(0, false)], piece)?;
    let Some(first) = first else { return Ok(None) };
    complete(session, first, |offset, _| query(offset, false), &Progress::default())
}

/// Reads the remaining pieces of a value, unless it leaves the history. `rest` makes the query for an
/// offset and a version.
fn complete<'k>(
    session: &mut Session,
    (mut found, length): (Found, usize),
    rest: impl Fn(u32, u64) -> Query<&'k [u8]>,
    progress: &Progress,
) -> Result<Option<Found>, StoreError> {
    while found.value.len() < length {
        progress.report(found.value.len(), length);
        let offset = u32::try_from(found.value.len()).unwrap_or(u32::MAX);
        let more = ask(session, &rest(offset, found.version), piece)?;
        let Some((more, _)) = more.filter(|(more, _)| found.is_continued_by(more)) else {
            return Ok(None);
        };
        found.value.extend(more.value);
    }
    Ok((found.value.len() == length).then_some(found))
}

impl Found {
    fn is_continued_by(&self, piece: &Self) -> bool {
        piece.version == self.version && !piece.value.is_empty()
    }
}

/// Extracts a piece, if the key has one, and the length of the whole value.
fn piece(answer: Answer<'_>) -> Option<Option<(Found, usize)>> {
    let Answer::Piece(piece) = answer else { return None };
    Some(piece.map(|Piece { version, life, length, bytes }| {
        (Found { value: bytes.to_vec(), version, life }, length as usize)
    }))
}

/// How many times a read starts over because the value has left the history.
const MAX_ATTEMPTS: u32 = 5;
