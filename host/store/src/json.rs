//! The JSON form of keys, changes and results, shared by the command line and HTTP.
//!
//! A key or value that is not UTF-8 is written in hexadecimal, with `_hex` appended to its field
//! name.

use coracle::{EntryId, Epoch};
use coracle_machines::store::{Answer, LeaseId, Life, MAX_PIECE_BYTES, Query};
use coracle_server::Session;
use data_encoding::HEXLOWER;
use serde_json::{Map, Value, json};

use crate::client::ask;
use crate::direct::Stored;
use crate::{Applied, Content, Event, EventKind, Item, Version};

/// Inserts bytes as text under `name`, or in hexadecimal under `name_hex` if they are not UTF-8.
pub fn put(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (str::from_utf8(bytes), bytes)) {
        None => object.insert(name.to_owned(), Value::Null),
        Some((Ok(text), _)) => object.insert(name.to_owned(), json!(text)),
        Some((Err(_), bytes)) => {
            object.insert(format!("{name}_hex"), HEXLOWER.encode(bytes).into())
        }
    };
}

/// Adds `tag` to an object that has a `version` or an `index`: the same number with its epoch, as a [`Version`].
#[must_use]
pub fn tagged(mut object: Value, epoch: Option<Epoch>) -> Value {
    let number = object.get("version").or(object.get("index")).and_then(Value::as_u64);
    if let Some(number) = number.filter(|number| *number > 0 && epoch.is_some()) {
        object["tag"] = json!(Version { number, epoch }.to_string());
    }
    object
}

/// Renders a change that has taken effect.
#[must_use]
pub fn applied(EntryId { term, index }: EntryId, was_set: Option<bool>) -> Value {
    let mut applied = json!({ "term": term.0, "index": index.0 });
    if let Some(was_set) = was_set {
        applied["was_set"] = json!(was_set);
    }
    applied
}

/// Like [`applied`], with the number of keys that were deleted by prefix.
#[must_use]
pub fn change(change: &Applied) -> Value {
    let mut object = applied(change.entry, change.was_set);
    if let Some(deleted) = change.deleted {
        object["deleted"] = json!(deleted);
    }
    object
}

/// Renders a key with its value, if any, and from level 2 on its version and lifetime.
#[must_use]
pub fn found(key: &[u8], value: Option<&[u8]>, details: Option<(u64, Life)>) -> Value {
    let mut object = Map::new();
    put(&mut object, "key", Some(key));
    put(&mut object, "value", value);
    if let Some((version, life)) = details {
        object.insert("version".to_owned(), json!(version));
        match life {
            Life::Span(left) => object.insert("ttl_ms".to_owned(), json!(left)),
            Life::Lease(LeaseId(id)) => object.insert("lease".to_owned(), json!(id)),
            _ => None,
        };
    }
    Value::Object(object)
}

/// Renders a listed key, with or without its value.
#[must_use]
pub fn item(item: &Item, with_value: bool) -> Value {
    let Item { key, version, value } = item;
    let mut object = Map::new();
    put(&mut object, "key", Some(key));
    object.insert("version".to_owned(), json!(version));
    if with_value {
        put_content(&mut object, value);
    }
    Value::Object(object)
}

/// Renders a watch event.
#[must_use]
pub fn event(event: &Event) -> Value {
    let Event { version, key, what, .. } = event;
    let mut object = Map::new();
    object.insert("version".to_owned(), json!(version));
    object.insert("event".to_owned(), json!(what.name()));
    put(&mut object, "key", Some(key));
    if let EventKind::Set(value) = what {
        put_content(&mut object, value);
    }
    Value::Object(object)
}

/// An unavailable value is `null`, with its `value_length` beside it.
fn put_content(object: &mut Map<String, Value>, content: &Content) {
    put(object, "value", content.whole());
    if let Content::Long(length) = content {
        object.insert("value_length".to_owned(), json!(length));
    }
}

/// A condition that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

impl Unmet {
    /// Describes a failed condition, fetching the key's actual value.
    pub fn new(line: Option<usize>, key: &[u8], version: u64, session: &mut Session) -> Self {
        let query = Query::Read { key, offset: 0, version };
        let take = |answer: Answer<'_>| match answer {
            Answer::Piece(piece) => {
                let whole = piece.filter(|it| usize::try_from(it.length) == Ok(it.bytes.len()));
                Some(whole.map(|piece| piece.bytes.to_vec()))
            }
            _ => None,
        };
        let epoch = session.epoch();
        // The value is optional: if it cannot be read, it is omitted rather than shown as empty.
        let value = if version == 0 { None } else { ask(session, &query, take).ok().flatten() };
        let value = value.filter(|_| epoch.is_none() || session.epoch() == epoch);
        Self { line, key: key.to_vec(), version, value, epoch }
    }

    /// Like [`new`](Self::new), given what the store has for that key and version.
    #[must_use]
    pub fn with_value(
        line: Option<usize>,
        key: &[u8],
        version: u64,
        stored: Option<&Stored>,
        epoch: Option<Epoch>,
    ) -> Self {
        let short = stored.filter(|it| version > 0 && it.value.len() <= MAX_PIECE_BYTES);
        Self { line, key: key.to_vec(), version, value: short.map(|it| it.value.to_vec()), epoch }
    }

    /// Renders it as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let mut unmet = Map::new();
        if let Some(line) = self.line {
            unmet.insert("line".to_owned(), json!(line));
        }
        put(&mut unmet, "key", Some(&self.key));
        unmet.insert("version".to_owned(), json!(self.version));
        if self.version == 0 || self.value.is_some() {
            put(&mut unmet, "value", self.value.as_deref());
        }
        json!({ "unmet": tagged(Value::Object(unmet), self.epoch) })
    }
}
