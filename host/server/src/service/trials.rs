//! Lets `coracle-testing` try what a member would make of a value.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Service;
use super::build::Build;
use super::encoding::{self, Document, Rules, Stamp};

/// Writes a state as a snapshot would, and returns what a restarted member would read.
///
/// # Errors
/// Why it cannot be written, or would lose structure.
pub fn round_trip<S: Service>(state: &S) -> Result<S, String> {
    encoding::encode(state, encoding::STATE, Build::of::<S>().stamp()).map(|it| it.decoded)
}

/// The places whose scalars another type reads differently. `root` is `"state"` or `"command"`.
///
/// # Errors
/// Why the value cannot be encoded or decoded, or would lose structure.
pub fn changes<T: Serialize + DeserializeOwned>(
    value: &(impl Serialize + DeserializeOwned),
    root: &'static str,
    retired: &[&str],
) -> Result<Vec<String>, String> {
    changes_under::<T>(value, Rules { root, retired, converted: &[], stamp: None })
}

/// Like [`changes`], with the retired and converted places of the service `Reader`.
///
/// # Errors
/// As that function.
pub fn changes_for<Reader: Service, T: Serialize + DeserializeOwned>(
    value: &(impl Serialize + DeserializeOwned),
    root: &'static str,
) -> Result<Vec<String>, String> {
    let (retired, converted) = (Reader::RETIRED_FIELDS, Reader::CONVERTED_FIELDS);
    changes_under::<T>(value, Rules { root, retired, converted, stamp: None })
}

fn changes_under<T: Serialize + DeserializeOwned>(
    value: &(impl Serialize + DeserializeOwned),
    rules: Rules<'_>,
) -> Result<Vec<String>, String> {
    let encoded = encoding::encode(value, rules.root, Stamp::default())?;
    let (_, findings) = Document::parse(encoded.bytes)?.read::<T>(rules)?;
    if let Some(loss) = findings.loss {
        return Err(loss.with_place());
    }
    Ok(findings.changed.difference(&encoded.changed).cloned().collect())
}

/// Encodes a value as a response, and decodes it as another type, whatever that loses.
///
/// # Errors
/// Why it cannot be encoded or decoded.
pub fn convert<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    encoding::decode_response(&encoding::encode_response(value)?)
}
