//! The entity tags of a key, and changes that depend on them.

use std::fmt::{Arguments, Write as _};
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use coracle::Epoch;
use coracle_machines::store::MAX_PIECE_BYTES;
use coracle_store::internal::json::Unmet;
use coracle_store::internal::{Transport as _, operations};
use coracle_store::{Change, Life, Precondition, Stored, Version};

use super::change::{Done, attempt, commit};
use crate::clients::Clients;
use crate::reply::Problem;
use crate::routes::conditions::{Field, Preconditions, Tag};
use crate::routes::parameters::{JSON_SUFFIX, version};

/// The `ETag` of a key's raw value.
pub fn raw(version: Version) -> Option<(HeaderName, HeaderValue)> {
    quoted(format_args!("{version}"))
}

/// The `ETag` of a key as JSON. A strong tag names exact bytes, and those include the time to live.
pub fn json(version: Version, life: Life) -> Option<(HeaderName, HeaderValue)> {
    let left = if let Life::Span(left) = life { format!("-{left}") } else { String::new() };
    quoted(format_args!("{version}{JSON_SUFFIX}{left}"))
}

fn quoted(opaque: Arguments<'_>) -> Option<(HeaderName, HeaderValue)> {
    let mut tag = String::with_capacity(48);
    write!(tag, "\"{opaque}\"").ok()?;
    Some((header::ETAG, HeaderValue::try_from(tag).ok()?))
}

/// Reads a key and the epoch of its version, without raising the cluster's level.
pub async fn read(clients: &Clients, key: Vec<u8>) -> Result<(Option<Stored>, Epoch), Problem> {
    let mut link = clients.link().await?;
    Ok(link.fetch(move |reader| Ok((reader.get(&key, 0)?, reader.epoch()))).await?)
}

/// The preconditions of a `PUT` or `DELETE`. The tag of either representation names a version.
pub struct Guard<'a> {
    key: &'a [u8],
    preconditions: Preconditions,
}

impl<'a> Guard<'a> {
    /// # Errors
    /// When a header is malformed: guessing could overwrite a value.
    pub fn new(key: &'a [u8], headers: &HeaderMap) -> Result<Self, Problem> {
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
        Ok(Self { key, preconditions })
    }

    /// Commits a change to the key if the preconditions hold at that moment.
    pub async fn commit(
        &self,
        clients: &Arc<Clients>,
        mut change: Change,
    ) -> Result<Done, Problem> {
        if let Some(conditions) = self.as_conditions() {
            change
                .conditions
                .extend(conditions.map(|precondition| (self.key.to_vec(), precondition)));
            return commit(clients, change, &[]).await;
        }
        // The store has neither "or" nor "not": evaluate here, and commit only if the key is unchanged.
        operations::need_versions(&mut clients.writer().await?).await?;
        let own = change.conditions.len();
        for _ in 0..MAX_ATTEMPTS {
            let unchanged = self.evaluate(clients).await?;
            let conditions = &mut change.conditions;
            conditions.truncate(own);
            conditions.push((self.key.to_vec(), unchanged));
            match attempt(clients, &change).await? {
                Ok(done) => return Ok(done),
                Err((condition, _)) if condition == own => {}
                Err((_, unmet)) => return Err(unmet.into()),
            }
        }
        let why = "the key changes too often to evaluate this condition; nothing happened";
        Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    /// Checks the preconditions against the key, and returns the condition that it is unchanged.
    async fn evaluate(&self, clients: &Clients) -> Result<Precondition, Problem> {
        let (stored, epoch) = read(clients, self.key.to_vec()).await?;
        let (number, epoch) = (stored.as_ref().map(|stored| stored.version), Some(epoch));
        let is_current = |opaque: &[u8]| {
            version(opaque).is_some_and(|named| {
                Some(named.number) == number && (named.epoch.is_none() || named.epoch == epoch)
            })
        };
        if !self.preconditions.hold(number.is_some(), is_current) {
            let short = stored.filter(|it| it.value.len() <= MAX_PIECE_BYTES);
            let (key, value) = (self.key.to_vec(), short.map(|it| it.value.to_vec()));
            return Err(
                Unmet { line: None, key, version: number.unwrap_or(0), value, epoch }.into()
            );
        }
        Ok(number.map_or(Precondition::Absent, |number| Version { number, epoch }.into()))
    }

    /// The usual preconditions, which the store can check in one round trip.
    fn as_conditions(&self) -> Option<impl Iterator<Item = Precondition>> {
        let must = match &self.preconditions.if_match {
            None => None,
            Some(Field::Any) => Some(Precondition::Present),
            Some(Field::Tags(tags)) => match &tags[..] {
                [Tag { is_weak: false, opaque }] => Some(version(opaque)?.into()),
                _ => return None,
            },
            Some(Field::Malformed) => return None,
        };
        let must_not = match &self.preconditions.if_none_match {
            None => None,
            Some(Field::Any) => Some(Precondition::Absent),
            Some(Field::Tags(_) | Field::Malformed) => return None,
        };
        Some(must.into_iter().chain(must_not))
    }
}

const MAX_ATTEMPTS: u32 = 16;
