//! The entity tags of a key, and changes that depend on them.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use coracle_store::{Applied, Change, Client, Is, Life, StoreError, Version};

use crate::reply::Problem;
use crate::routes::conditions::{Field, Preconditions, Tag};
use crate::routes::parameters::{JSON_SUFFIX, version};

/// The `ETag` of a key's raw value.
pub fn raw(version: Version) -> Option<(HeaderName, HeaderValue)> {
    quoted(&version.to_string())
}

/// The `ETag` of a key as JSON. A strong tag names exact bytes, and those include the time to live.
pub fn json(version: Version, life: Life) -> Option<(HeaderName, HeaderValue)> {
    let left = if let Life::Span(left) = life { format!("-{left}") } else { String::new() };
    quoted(&format!("{version}{JSON_SUFFIX}{left}"))
}

fn quoted(opaque: &str) -> Option<(HeaderName, HeaderValue)> {
    Some((header::ETAG, HeaderValue::try_from(format!("\"{opaque}\"")).ok()?))
}

/// The preconditions of a `PUT` or `DELETE`. The tag of either representation names a version.
pub struct Guard {
    key: Vec<u8>,
    preconditions: Preconditions,
}

impl Guard {
    /// # Errors
    /// When a header is malformed: guessing could overwrite a value.
    pub fn new(key: &[u8], headers: &HeaderMap) -> Result<Self, Problem> {
        let preconditions = Preconditions::of(headers);
        let fields = [
            ("If-Match", &preconditions.if_match),
            ("If-None-Match", &preconditions.if_none_match),
        ];
        if let Some((name, _)) = fields.iter().find(|(_, field)| **field == Some(Field::Malformed))
        {
            return Err(Problem::bad(format!(
                "{name} must be * or a list of quoted tags, as in ETag; nothing happened"
            )));
        }
        Ok(Self { key: key.to_vec(), preconditions })
    }

    /// Applies a change to the key if the preconditions hold at that moment. It appends a condition.
    pub fn apply(&self, client: &mut Client, change: &mut Change) -> Result<Applied, StoreError> {
        let own = change.conditions.len();
        if let Some(conditions) = self.as_conditions() {
            change.conditions.extend(conditions.map(|is| (self.key.clone(), is)));
            return client.change(change);
        }
        // The store has neither "or" nor "not": evaluate here, and commit only if the key is unchanged.
        for _ in 0..MAX_ATTEMPTS {
            let number = client.read(&self.key)?.map(|found| found.version);
            let epoch = client.epoch();
            let unchanged = number.map_or(Is::Absent, |number| Version { number, epoch }.into());
            change.conditions.truncate(own);
            change.conditions.push((self.key.clone(), unchanged));
            let is_current = |opaque: &[u8]| {
                version(opaque).is_some_and(|named| {
                    Some(named.number) == number && (named.epoch.is_none() || named.epoch == epoch)
                })
            };
            if !self.preconditions.hold(number.is_some(), is_current) {
                return Err(StoreError::Unmet { condition: own, version: number.unwrap_or(0) });
            }
            match client.change(change) {
                Err(StoreError::Unmet { condition, .. }) if condition == own => {}
                outcome => return outcome,
            }
        }
        let why = "the key changes too often to evaluate this condition; nothing happened";
        Err(coracle_server::Failure::Refused(why.to_owned()).into())
    }

    /// The usual preconditions, which the store can check in one round trip.
    fn as_conditions(&self) -> Option<impl Iterator<Item = Is>> {
        let must = match &self.preconditions.if_match {
            None => None,
            Some(Field::Any) => Some(Is::Present),
            Some(Field::Tags(tags)) => match &tags[..] {
                [Tag { is_weak: false, opaque }] => Some(version(opaque)?.into()),
                _ => return None,
            },
            Some(Field::Malformed) => return None,
        };
        let must_not = match &self.preconditions.if_none_match {
            None => None,
            Some(Field::Any) => Some(Is::Absent),
            Some(Field::Tags(_) | Field::Malformed) => return None,
        };
        Some(must.into_iter().chain(must_not))
    }
}

const MAX_ATTEMPTS: u32 = 16;
