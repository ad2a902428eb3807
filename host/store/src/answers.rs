//! The results of changes, reads, lists and watches.

use coracle::{EntryId, Epoch};
use coracle_machines::store::Life;

use crate::machine::Place;

/// A change that has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// Its log entry.
    pub entry: EntryId,
    /// Whether the key existed. Known only for a change that just deletes one key.
    pub was_set: Option<bool>,
    /// How many keys its deletions by prefix removed, if it has any.
    pub deleted: Option<u64>,
}

impl Applied {
    /// The new version of the changed keys.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.entry.index.0
    }
}

/// A key's value and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The value.
    pub value: Vec<u8>,
    /// The version at which it was set.
    pub version: u64,
    /// The key's lifetime. A span is the time remaining.
    pub life: Life,
}

/// A key in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The key.
    pub key: Vec<u8>,
    /// The version at which it was set.
    pub version: u64,
    /// Its value.
    pub value: Content,
}

/// A value, or only its length.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// The value.
    Whole(Vec<u8>),
    /// The length of a value that was too long to include; fetch it with [`Client::read_at`](crate::Client::read_at).
    Long(usize),
}

impl Content {
    /// The bytes, if the value is included.
    #[must_use]
    pub fn whole(&self) -> Option<&[u8]> {
        match self {
            Self::Whole(value) => Some(value),
            Self::Long(_) => None,
        }
    }
}

/// A change to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The version of the change, shared by all keys of one transaction.
    pub version: u64,
    /// The key.
    pub key: Vec<u8>,
    /// The kind of change.
    pub what: EventKind,
    pub(crate) place: Place,
}

impl Event {
    pub(crate) const fn new(version: u64, key: Vec<u8>, what: EventKind) -> Self {
        Self { version, key, what, place: Place(None) }
    }
}

/// The number of earlier changes in an event's transaction, for a long value of a
/// [`LocalWatch`](crate::local::LocalWatch). With the version it identifies the change, as a cache needs.
#[must_use]
pub fn event_position(event: &Event) -> Option<u32> {
    event.place.0.map(|(from, _)| from.skip)
}

/// The kind of change to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// It was set to this value. If a long value has already left the history, only its length
    /// remains.
    Set(Content),
    /// It was deleted.
    Deleted,
    /// Its TTL or lease expired.
    Ended,
}

impl EventKind {
    /// A one-word name for machine-readable output.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Set(_) => "set",
            Self::Deleted => "deleted",
            Self::Ended => "expired",
        }
    }
}

/// A condition that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmet {
    /// Its line in the input, if it has one.
    pub line: Option<usize>,
    /// Its key.
    pub key: Vec<u8>,
    /// The key's actual version, or zero if it was not set.
    pub version: u64,
    /// The value at that version, if it is short and still in the history.
    pub value: Option<Vec<u8>>,
    /// The epoch of the version.
    pub epoch: Option<Epoch>,
}
