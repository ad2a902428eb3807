//! The JSON form of keys, changes and results, shared by the command line and HTTP.
//!
//! A key or value that is not UTF-8 is written in hexadecimal, with `_hex` appended to its field
//! name.

use coracle::{EntryId, Epoch};
use coracle_machines::store::{LeaseId, Life};
use data_encoding::HEXLOWER;
use serde_json::{Map, Value, json};

pub use crate::answers::Unmet;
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

impl Unmet {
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
