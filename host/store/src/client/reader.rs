//! Reads of a member's own store, or through a session.

use std::sync::Arc;

use coracle::{Epoch, StateMachine as _};
use coracle_machines::Refusal;
use coracle_machines::store::{Answer, Cursor, MAX_SHOWN_BYTES, Query};

use super::{Client, Span};
use crate::answers::Unmet;
use crate::direct::named;
use crate::machine::{Key, Stored};
use crate::{Content, Item, Store, StoreError};

/// The source of a [transport](super::transport::Transport::fetch)'s reads. None of them raises the
/// cluster's level.
pub enum Reader<'a> {
    /// A member's store, which is up to date in this epoch. Results share its bytes.
    Store(&'a Store, Epoch),
    /// A session, in which each read is a request.
    Session(&'a mut Client),
}

/// Keys in order as of one version, which may share their bytes with the store.
pub struct Entries {
    /// The keys. From a store, they keep its whole state in memory until they are dropped.
    pub entries: Box<dyn Iterator<Item = Entry> + Send>,
    /// The first version that they do not reflect.
    pub next: u64,
    /// The epoch of their versions.
    pub epoch: Epoch,
}

/// A listed key.
#[derive(Debug)]
pub struct Entry {
    /// The key.
    pub key: Arc<[u8]>,
    /// The version at which it was set.
    pub version: u64,
    /// The length of its value.
    pub length: usize,
    /// Its value, unless that is [long](Self::is_long) and was left out.
    pub value: Option<Arc<[u8]>>,
}

impl Reader<'_> {
    /// The epoch of the last answer. Before the first, it is one that no cluster has.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        match self {
            Self::Store(_, epoch) => *epoch,
            Self::Session(client) => client.epoch().unwrap_or_default(),
        }
    }

    /// Runs a query, and extracts a result from its answer.
    ///
    /// # Errors
    /// If no node can answer, or `take` returns `None`.
    pub fn ask<T>(
        &mut self,
        query: &Query<Key>,
        take: impl Fn(Answer<'_>) -> Option<T>,
    ) -> Result<T, StoreError> {
        match self {
            Self::Store(store, _) => {
                Ok(take(store.query(query)).ok_or_else(coracle_server::internal::unknown_answer)?)
            }
            Self::Session(client) => client.ask(query, take),
        }
    }

    /// Reads the value that a key was given at `version`, or `None` if that has left the history.
    /// Zero means the current value.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn get(&mut self, key: &[u8], version: u64) -> Result<Option<Stored>, StoreError> {
        Ok(match self {
            Self::Store(store, epoch) => store
                .get(key, version)
                .map(|stored| Stored { life: named(stored.life, Some(*epoch)), ..stored }),
            Self::Session(client) => client.read_at(key, version)?.map(|found| Stored {
                key: key.into(),
                value: found.value.into(),
                version: found.version,
                life: found.life,
            }),
        })
    }

    /// Lists keys as of one version. A store takes no time for that, and always includes long
    /// values.
    ///
    /// # Errors
    /// If no node can answer, and [`StoreError::Restless`].
    pub fn list(&mut self, span: Span<'_>, has_long_values: bool) -> Result<Entries, StoreError> {
        let (entries, at): (Box<dyn Iterator<Item = Entry> + Send>, _) = match self {
            Self::Store(store, _) => {
                let keys = store.freeze_keys(span.prefix, span.after).take(span.most);
                let entries = keys.map(|(key, version, value)| Entry {
                    key,
                    version,
                    length: value.len(),
                    value: Some(value),
                });
                (Box::new(entries), store.version())
            }
            Self::Session(client) => {
                let (listing, _) = client.gather(span, |_| (), has_long_values)?;
                (Box::new(listing.items.into_iter().map(Entry::from)), listing.at)
            }
        };
        Ok(Entries { entries, next: at + 1, epoch: self.epoch() })
    }

    /// Whether any key has this prefix.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn has_prefix(&mut self, prefix: &[u8]) -> Result<bool, StoreError> {
        let Some(prefix) = Key::new(prefix) else {
            return Err(StoreError::Refused(Refusal::KeyTooLong));
        };
        self.ask(&Query::List { prefix, after: None }, |answer| match answer {
            Answer::Keys { keys, .. } => Some(!keys.is_empty()),
            _ => None,
        })
    }

    /// Describes a condition that failed in `epoch`. The value is left out if it cannot be read.
    pub fn unmet(&mut self, key: Vec<u8>, version: u64, epoch: Option<Epoch>) -> Unmet {
        let short = |answer: Answer<'_>| {
            let Answer::Piece(piece) = answer else { return None };
            let whole = piece.filter(|it| usize::try_from(it.length) == Ok(it.bytes.len()));
            Some(whole.map(|piece| piece.bytes.to_vec()))
        };
        let query = Key::new(&key).map(|key| Query::Read { key, offset: 0, version });
        let value = query.filter(|_| version > 0).and_then(|it| self.ask(&it, short).ok()?);
        let value = value.filter(|_| Some(self.epoch()) == epoch);
        Unmet { line: None, key, version, value, epoch }
    }

    pub(crate) fn has_versions(&mut self) -> Result<bool, StoreError> {
        // No history reaches back to version zero, so the answer says where it starts.
        let all = Query::Changes { key: Key::default(), is_prefix: true, from: Cursor::default() };
        self.ask(&all, |answer| match answer {
            Answer::Forgotten { from } => Some(from > 0),
            Answer::Changes { .. } => Some(true),
            _ => None,
        })
    }
}

impl Entry {
    /// Whether its value is too long for a short answer.
    #[must_use]
    pub const fn is_long(&self) -> bool {
        self.length > MAX_SHOWN_BYTES
    }

    /// Copies it into an item.
    #[must_use]
    pub fn to_item(&self) -> Item {
        let whole = self.value.as_ref().map(|value| Content::Whole(value.to_vec()));
        let value = whole.unwrap_or(Content::Long(self.length));
        Item { key: self.key.to_vec(), version: self.version, value }
    }
}

impl From<Stored> for Entry {
    fn from(Stored { key, value, version, .. }: Stored) -> Self {
        Self { key, version, length: value.len(), value: Some(value) }
    }
}

impl From<Item> for Entry {
    fn from(Item { key, version, value }: Item) -> Self {
        let (length, value) = match value {
            Content::Whole(value) => (value.len(), Some(value.into())),
            Content::Long(length) => (length, None),
        };
        Self { key: key.into(), version, length, value }
    }
}
