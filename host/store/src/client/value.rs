//! Reading values, piece by piece.

use coracle_machines::store::{Answer, Life, Query};
use coracle_server::Session;

use super::{Client, StoreError, ask};
use crate::numbers::lease_id;

/// A key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The value.
    pub value: Vec<u8>,
    /// The version at which it was set.
    pub version: u64,
    /// How long the key lives: a span is what is left of it.
    pub life: Life,
}

impl Client {
    /// The value of a key with its version, or `None` if it is not set.
    ///
    /// # Errors
    /// When no node could answer.
    pub fn read(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Found>, StoreError> {
        self.need_versions()?;
        self.read_at(key, 0)
    }

    /// The value that a key got at this version, or `None` if the cluster does not remember it any more.
    /// Zero stands for the present value.
    ///
    /// # Errors
    /// When no node could answer.
    pub fn read_at(
        &mut self,
        key: impl AsRef<[u8]>,
        version: u64,
    ) -> Result<Option<Found>, StoreError> {
        read(&mut self.session, key.as_ref(), version, &mut self.progress)
    }

    /// The value of a key alone. Members of every version answer this, and the cluster stays at its level.
    ///
    /// # Errors
    /// When no node could answer.
    pub fn value(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, StoreError> {
        match self.read_at(&key, 0) {
            Err(StoreError::OldMember) => {
                self.ask(&Query::Get(key.as_ref()), |answer| match answer {
                    Answer::Value(value) => Some(value.map(<[u8]>::to_vec)),
                    _ => None,
                })
            }
            found => Ok(found?.map(|found| found.value)),
        }
    }
}

/// Reads a value of any length. All its pieces are of one version.
pub(super) fn read(
    session: &mut Session,
    key: &[u8],
    version: u64,
    progress: &mut dyn FnMut(usize, usize),
) -> Result<Option<Found>, StoreError> {
    for _ in 0..MOST_ATTEMPTS {
        let Some((mut found, length)) = piece(session, key, 0, version)? else { return Ok(None) };
        while found.value.len() < length {
            progress(found.value.len(), length);
            let more = piece(session, key, found.value.len(), found.version)?;
            let Some((more, _)) = more.filter(|(more, _)| found.is_continued_by(more)) else {
                break;
            };
            found.value.extend(more.value);
        }
        if found.value.len() == length {
            if let (Life::Lease(lease), Some(epoch)) = (&mut found.life, session.epoch()) {
                *lease = lease_id(lease.0, epoch);
            }
            return Ok(Some(found));
        }
        // It was changed, and the cluster has forgotten what it was.
        if version != 0 {
            return Ok(None);
        }
    }
    Err(StoreError::Restless)
}

impl Found {
    fn is_continued_by(&self, piece: &Self) -> bool {
        piece.version == self.version && !piece.value.is_empty()
    }
}

/// A piece, and the length of the whole value.
fn piece(
    session: &mut Session,
    key: &[u8],
    offset: usize,
    version: u64,
) -> Result<Option<(Found, usize)>, StoreError> {
    let offset = u32::try_from(offset).unwrap_or(u32::MAX);
    ask(session, &Query::Read { key, offset, version }, |answer| match answer {
        Answer::Piece(None) => Some(None),
        Answer::Piece(Some(piece)) => {
            let found =
                Found { value: piece.bytes.to_vec(), version: piece.version, life: piece.life };
            Some(Some((found, usize::try_from(piece.length).ok()?)))
        }
        _ => None,
    })
}

/// How often a value is read from its beginning. Each time, the cluster has forgotten the old one, and more was
/// changed since than it remembers.
const MOST_ATTEMPTS: u32 = 5;
