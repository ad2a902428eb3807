//! MessagePack with names, and the checks that nothing is lost in it.

use std::collections::BTreeMap;

use rmpv::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fingerprint;

/// A value's bytes, and what they decode to.
pub struct Encoded<T> {
    pub bytes: Vec<u8>,
    pub shape: u64,
    pub decoded: T,
}

/// Encodes in the human-readable style, which serde assumes inside `tag`, `untagged` and `flatten`.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut serializer =
        rmp_serde::Serializer::new(Vec::new()).with_struct_map().with_human_readable();
    value.serialize(&mut serializer).map_err(|error| error.to_string())?;
    Ok(serializer.into_inner())
}

/// Like [`encode`], but fails unless the bytes decode to the same value.
pub fn encode_verified<T: Serialize + DeserializeOwned>(value: &T) -> Result<Encoded<T>, String> {
    let bytes = encode(value).map_err(|why| format!("it cannot be encoded: {why}"))?;
    let decoded = decode(&bytes).map_err(|why| format!("it cannot be read back: {why}"))?;
    let written = fingerprint::unordered(value)?;
    if fingerprint::unordered(&decoded)? != written {
        return Err("it reads back as another value: look for `skip_deserializing`, and for \
            `Some(None)`, `Some(())` or `Some(Value::Null)`, which become `None`"
            .to_owned());
    }
    Ok(Encoded { bytes, shape: written.shape, decoded })
}

/// Decodes a value, and ignores the fields that its type lacks.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let mut deserializer = rmp_serde::Deserializer::new(bytes);
    deserializer.set_max_depth(DEPTH);
    T::deserialize(&mut deserializer.with_human_readable()).map_err(|error| {
        let why = error.to_string();
        let is_missing = why.starts_with("missing field");
        if is_missing { format!("{why}, which needs a `#[serde(default)]`") } else { why }
    })
}

/// Like [`decode_all`], but quicker if the value keeps the shape that its sender saw.
pub fn decode_shaped<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    shape: u64,
) -> Result<T, String> {
    let value = decode(bytes)?;
    if fingerprint::unordered(&value)?.shape == shape { Ok(value) } else { decode_all(bytes) }
}

/// Decodes a value, and fails if its type would ignore a field.
///
/// serde does not report ignored fields inside `tag`, `untagged` or `flatten`. So the value is encoded
/// again. A field that is then missing may have been renamed or skipped. It is unknown only if decoding
/// still succeeds with nonsense in its place.
pub fn decode_all<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let value = decode(bytes)?;
    let again = encode(&value)?;
    if again == bytes {
        return Ok(value);
    }
    let mut tree = read_tree(bytes)?;
    let kept = count_fields(&mut read_tree(&again)?);
    for (path, count) in count_fields(&mut tree) {
        if kept.get(&path).is_some_and(|kept| *kept >= count) {
            continue;
        }
        for place in 0..count.min(TRIALS) {
            if decode::<T>(&spoil(tree.clone(), &path, place)?).is_ok() {
                return Err(format!("unknown field `{}`", path.last().map_or("", String::as_str)));
            }
        }
    }
    Ok(value)
}

fn read_tree(mut bytes: &[u8]) -> Result<Value, String> {
    rmpv::decode::read_value(&mut bytes).map_err(|error| error.to_string())
}

/// Counts how often each path of field names occurs.
fn count_fields(tree: &mut Value) -> BTreeMap<Vec<String>, usize> {
    let mut counts = BTreeMap::new();
    visit(tree, &mut Vec::new(), &mut |path, _| *counts.entry(path.to_vec()).or_default() += 1);
    counts
}

/// Encodes a tree in which one occurrence of a field has a value that no type accepts.
fn spoil(mut tree: Value, wanted: &[String], place: usize) -> Result<Vec<u8>, String> {
    let mut places = 0..;
    visit(&mut tree, &mut Vec::new(), &mut |path, value| {
        if path == wanted && places.next() == Some(place) {
            let key = Value::Array(vec![Value::Nil, Value::F64(0.5), Value::Boolean(true)]);
            *value = Value::Map(vec![(key, Value::Nil)]);
        }
    });
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &tree).map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// Calls `found` with each value that has a text as its key.
fn visit(tree: &mut Value, path: &mut Vec<String>, found: &mut dyn FnMut(&[String], &mut Value)) {
    match tree {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, path, found)),
        Value::Map(entries) => {
            for (key, value) in entries {
                let Some(name) = key.as_str() else {
                    visit(key, path, found);
                    visit(value, path, found);
                    continue;
                };
                path.push(name.to_owned());
                found(path, value);
                visit(value, path, found);
                path.pop();
            }
        }
        _ => {}
    }
}

/// The deepest nesting of a value, which must fit a thread's stack.
const DEPTH: usize = 256;
/// How many occurrences of one field are tried. Each costs a pass over the whole value.
const TRIALS: usize = 16;

#[cfg(test)]
mod tests;
