//! Lists the holders and waiters of locks.

use std::collections::BTreeMap;

use super::keys::{LOCKS, MARKER, Marker, line, name_of};
use crate::client::{Reader, Span};
use crate::{Change, Client, StoreError};

/// The queue of one lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Line {
    /// The name of the lock.
    pub name: String,
    /// Whether the first place holds the lock. If not, the cluster has formed again and grants none
    /// yet.
    pub is_open: bool,
    /// The places, in order.
    pub places: Vec<QueueEntry>,
}

/// One place in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueEntry {
    /// Its description.
    pub who: String,
    /// The token that it has, or will have, as the holder.
    pub token: u64,
}

impl Client {
    /// Lists the non-empty queues of all locks by name, or only that of `name`. This does not raise
    /// the cluster's level.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn lines(&mut self, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
        Reader::Session(self).lines(name)
    }
}

impl Reader<'_> {
    /// See [`Client::lines`].
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn lines(&mut self, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
        let prefix = name.map_or_else(|| Some(LOCKS.to_vec()), line);
        let Some(prefix) = prefix else { return Ok(Vec::new()) };
        let places: Vec<_> = self.list(Span::all(&prefix), true)?.entries.collect();
        if places.is_empty() {
            return Ok(Vec::new());
        }
        let marker = self.get(MARKER, 0)?.map_or_default(|stored| Marker::decode(&stored.value));
        let mut lines: BTreeMap<&str, BTreeMap<_, QueueEntry>> = BTreeMap::new();
        for place in &places {
            let Some(name) = name_of(&place.key) else { continue };
            let who = String::from_utf8_lossy(place.value.as_deref().unwrap_or_default()).into();
            let entry = QueueEntry { who, token: marker.base.saturating_add(place.version) };
            lines.entry(name).or_default().insert((place.version, &place.key), entry);
        }
        let is_open = self.epoch() == marker.epoch;
        let lines = lines.into_iter().map(|(name, places)| Line {
            name: name.to_owned(),
            is_open,
            places: places.into_values().collect(),
        });
        Ok(lines.collect())
    }
}

/// Releases the places that a dead contender has left in a lock's queue, before they expire.
///
/// The next in line may start at once. So `who` must have been unique to that contender, and
/// both it and the protected work must be known to have ended.
///
/// # Errors
/// If the cluster does not answer. The places then expire.
pub fn release_places(client: &mut Client, name: &str, who: &str) -> Result<(), StoreError> {
    let Some(prefix) = line(name) else { return Ok(()) };
    for place in client.list(prefix, |_| {})?.items {
        if place.value.whole() == Some(who.as_bytes()) {
            client.step(&Change::new().delete(place.key))?;
        }
    }
    Ok(())
}
