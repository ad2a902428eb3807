//! Lists the holders and waiters of locks.

use std::collections::BTreeMap;

use super::keys::{LOCKS, MARKER, Marker, line, name_of};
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
    pub places: Vec<Standing>,
}

/// One place in a queue; also available as [`QueueEntry`](super::QueueEntry).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// Its description.
    pub who: String,
    /// The token that it has, or will have, as the holder.
    pub token: u64,
}

impl Client {
    /// Lists the non-empty queues of all locks by name, or only that of `name`.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn lines(&mut self, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
        let prefix = name.map_or_else(|| Some(LOCKS.to_vec()), line);
        let Some(prefix) = prefix else { return Ok(Vec::new()) };
        let places = self.list(prefix, |_| {})?;
        let marker = self.read(MARKER)?.map(|found| Marker::decode(&found.value));
        let marker = marker.unwrap_or_default();
        let is_open = self.session().world() == Some(marker.epoch);
        let mut lines: BTreeMap<String, Vec<(u64, Standing)>> = BTreeMap::new();
        for place in places.items {
            let Some(name) = name_of(&place.key) else { continue };
            let who = String::from_utf8_lossy(place.value.whole().unwrap_or_default()).into_owned();
            let token = marker.base.saturating_add(place.version);
            let line = lines.entry(name.to_owned()).or_default();
            line.push((place.version, Standing { who, token }));
        }
        let sorted = lines.into_iter().map(|(name, mut places)| {
            places.sort_unstable_by_key(|(version, _)| *version);
            let places = places.into_iter().map(|(_, standing)| standing).collect();
            Line { name, is_open, places }
        });
        Ok(sorted.collect())
    }

    /// Releases the places that a dead contender has left in a lock's queue, before they expire.
    ///
    /// The next in line may start at once. So `who` must have been unique to that contender, and
    /// both it and the protected work must be known to have ended.
    ///
    /// # Errors
    /// If the cluster does not answer. The places then expire.
    pub fn release_places(&mut self, name: &str, who: &str) -> Result<(), StoreError> {
        let Some(prefix) = line(name) else { return Ok(()) };
        for place in self.list(prefix, |_| {})?.items {
            if place.value.whole() == Some(who.as_bytes()) {
                self.change(&Change::new().delete(place.key))?;
            }
        }
        Ok(())
    }
}
