//! Learns what a type does with a part of the bytes, which serde does not tell, by decoding them again
//! with that part spoiled.

use std::ops::Range;

use rmpv::ValueRef;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Document;
use super::item::{Head, Item, NO_NAME};
use super::written::{Sample, Samples};
use crate::service::fingerprint::{self, Fingerprint};

pub struct Trials<'a, 'b> {
    document: &'a mut Document<'b>,
    read: fn(&[u8]) -> Result<Fingerprint, String>,
    fingerprint: Fingerprint,
    left: usize,
}

impl<'a, 'b> Trials<'a, 'b> {
    /// `fingerprint` is that of the `T` that the document decodes to.
    pub fn new<T: Serialize + DeserializeOwned>(
        document: &'a mut Document<'b>,
        fingerprint: Fingerprint,
    ) -> Self {
        let read = |bytes: &[u8]| fingerprint::unordered(&super::decode::<T>(bytes)?);
        Self { document, read, fingerprint, left: TRIALS }
    }

    pub fn reads_variant(&mut self, sample: &Sample) -> Result<bool, String> {
        self.matters(sample.name.clone(), NO_NAME)
    }

    pub fn reads_field(&mut self, sample: &Sample) -> Result<bool, String> {
        self.matters(sample.name.end..sample.name.end, WRAPPER)
    }

    /// Whether another value in a field gives another result. `None` if the type accepts no other.
    pub fn keeps_value(&mut self, sample: &Sample) -> Result<Option<bool>, String> {
        let value = Item::first(&self.document.bytes[sample.name.end..])?;
        let Some(at) = last_byte_of_a_scalar(value).map(|at| sample.name.end + at) else {
            return Ok(Some(true));
        };
        let other = [self.document.bytes[at] ^ 1];
        Ok(self.spoil(at..at + 1, &other)?.map(|it| it != self.fingerprint))
    }

    /// Whether a field has its default this often, so that `skip_serializing_if` may explain its absence.
    pub fn has_defaults(&mut self, samples: &Samples, times: u64) -> Result<bool, String> {
        let mut left = times.saturating_sub(samples.excused);
        let mut values = Vec::from_iter(samples.values.values());
        values.sort_by_key(|(count, _)| *count != left);
        for (count, name) in values.into_iter().take(DEFAULTS) {
            if left > 0 && !self.matters(name.clone(), NO_NAME)? {
                // An ignored value has no effect either.
                if !self.matters(name.end..name.end, WRAPPER)? {
                    return Ok(false);
                }
                left = left.saturating_sub(*count);
            }
        }
        Ok(left == 0)
    }

    /// Whether replacing these bytes changes what the document decodes to.
    fn matters(&mut self, range: Range<usize>, by: &[u8]) -> Result<bool, String> {
        // A default that is random, or the time, changes the result by itself.
        Ok(self.spoil(range, by)?.is_none_or(|it| {
            it != self.fingerprint && (self.read)(&self.document.bytes) == Ok(self.fingerprint)
        }))
    }

    /// What the document decodes to with these bytes replaced, if anything.
    fn spoil(&mut self, range: Range<usize>, by: &[u8]) -> Result<Option<Fingerprint>, String> {
        let too_many = || format!("it differs in more than {TRIALS} ways, too many to compare");
        self.left = self.left.checked_sub(1).ok_or_else(too_many)?;
        // In place, since a state may be large.
        let bytes = self.document.bytes.to_mut();
        bytes.reserve_exact(by.len());
        let original: Vec<_> = bytes.splice(range.clone(), by.iter().copied()).collect();
        let spoiled = (self.read)(bytes);
        bytes.splice(range.start..range.start + by.len(), original);
        Ok(spoiled.ok())
    }
}

/// The offset of a byte whose lowest bit can flip without harm to the structure.
fn last_byte_of_a_scalar(value: Item<'_>) -> Option<usize> {
    match value.head() {
        Head::Some | Head::Array(_) => value.parts().find_map(last_byte_of_a_scalar),
        Head::Map(_) => value.entries().find_map(|(_, value)| last_byte_of_a_scalar(value)),
        Head::Scalar(ValueRef::Nil | ValueRef::Binary([]) | ValueRef::Ext(_, [])) => None,
        Head::Scalar(ValueRef::String(text)) if text.as_bytes().is_empty() => None,
        Head::Scalar(_) => Some(value.at + value.bytes.len() - 1),
    }
}

/// Turns the value after it into `{[nil, true]: value}`, which hardly any type accepts.
const WRAPPER: &[u8] = b"\x81\x92\xc0\xc3";
/// Each trial decodes the value up to the spoiled part.
pub const TRIALS: usize = 4096;
/// The values of a field that are tried as its default.
const DEFAULTS: usize = 32;
