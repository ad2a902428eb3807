//! Lists the holders and waiters of locks.

use std::collections::BTreeMap;

use coracle::Epoch;

use super::keys::{LOCKS, MARKER, Marker, line, name_of};
use crate::{Change, Client, LocalClient, StoreError};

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
    /// Lists the non-empty queues of all locks by name, or only that of `name`.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn lines(&mut self, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
        let prefix = name.map_or_else(|| Some(LOCKS.to_vec()), line);
        let Some(prefix) = prefix else { return Ok(Vec::new()) };
        let places = self.list(prefix, |_| {})?;
        let marker = self.read(MARKER)?.map(|found| Marker::decode(&found.value));
        let places = places
            .items
            .iter()
            .map(|it| (&*it.key, it.value.whole().unwrap_or_default(), it.version));
        Ok(group(places, marker.unwrap_or_default(), self.session().query_epoch()))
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

impl LocalClient {
    /// Like [`Client::lines`], but never raises the cluster's level.
    ///
    /// # Errors
    /// If no majority answers in time.
    pub async fn lines(&self, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
        let prefix = name.map_or_else(|| Some(LOCKS.to_vec()), line);
        let Some(prefix) = prefix else { return Ok(Vec::new()) };
        let read =
            self.read(move |store| (store.page(&prefix, None, usize::MAX).0, Marker::of(store)));
        let ((places, marker), epoch) = read.await?;
        Ok(group(places.iter().map(|it| (&*it.key, &*it.value, it.version)), marker, Some(epoch)))
    }
}

/// Sorts places, given as key, value and version, into their queues.
fn group<'a>(
    places: impl Iterator<Item = (&'a [u8], &'a [u8], u64)>,
    marker: Marker,
    epoch: Option<Epoch>,
) -> Vec<Line> {
    let mut lines: BTreeMap<&str, BTreeMap<_, QueueEntry>> = BTreeMap::new();
    for (key, who, version) in places {
        let Some(name) = name_of(key) else { continue };
        let (who, token) =
            (String::from_utf8_lossy(who).into(), marker.base.saturating_add(version));
        lines.entry(name).or_default().insert((version, key), QueueEntry { who, token });
    }
    let is_open = epoch == Some(marker.epoch);
    let lines = lines.into_iter().map(|(name, places)| Line {
        name: name.to_owned(),
        is_open,
        places: places.into_values().collect(),
    });
    lines.collect()
}
