//! Finds the defaults of a state's fields.
//!
//! An earlier version may drop a field that it does not know only if nothing is lost by that. serde
//! does not tell defaults, so each field is hidden in turn, in a short copy of the state.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decode;
use super::item::{Item, NO_NAME};
use super::writer::{DEFAULT_BYTES, DefaultValue, Defaults, Writer};
use crate::service::fingerprint;

/// The defaults that occur in a value. A field without an entry never counts as having its default.
pub fn of<T: Serialize + DeserializeOwned>(value: &T) -> Defaults {
    // A type may insist on the length of a collection.
    [FEW, usize::MAX].into_iter().find_map(|elements| find(value, elements)).unwrap_or_default()
}

fn find<T: Serialize + DeserializeOwned>(value: &T, elements: usize) -> Option<Defaults> {
    let digest = |bytes: &[u8]| fingerprint::ordered(&decode::<T>(bytes).ok()?).ok();
    let sample = Writer::sampling(elements).write(value).ok()?;
    let (whole, expected) = (Item::first(&sample.bytes).ok()?, digest(&sample.bytes)?);
    let default = |(field, at, value_digest)| {
        let item = |at| Item::first(&sample.bytes[at..]).ok().map(|item| Item { at, ..item });
        let name = item(at)?;
        let value = item(at + name.bytes.len()).filter(|it| it.bytes.len() <= DEFAULT_BYTES)?;
        (digest(&whole.replacing(name, NO_NAME))? == expected)
            .then(|| (field, DefaultValue { bytes: value.bytes.to_vec(), digest: value_digest }))
    };
    Some(sample.fields().filter_map(default).collect())
}

/// The elements that each long collection keeps.
const FEW: usize = 4;
