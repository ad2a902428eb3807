//! `/v1/kv/KEY`: one key.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use coracle_store::json::{found, tagged};
use coracle_store::{Change, Client, Do, Is, LeaseId, Life, StoreError, Version};

use super::change::commit;
use super::tags::{self, Guard};
use crate::clients::Clients;
use crate::reply::{Problem, object};
use crate::routes::parameters::{Parameters, key, wants_json};

/// A value, with its version and lifetime if keys have versions.
type Read = (Vec<u8>, Option<(u64, Life)>);

pub async fn get(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let key = key(&uri)?;
    let mut parameters = Parameters::of(&uri)?;
    let is_json = parameters.flag("json")? || wants_json(&headers);
    parameters.end()?;
    let asked = key.clone();
    let (value, epoch) =
        clients.with(move |client| Ok((read(client, &asked)?, client.epoch()))).await?;
    let none = || Problem::new(StatusCode::NOT_FOUND, "the key is not set");
    let (value, details) = value.ok_or_else(none)?;
    let tag = details.and_then(|(number, life)| {
        let version = Version { number, epoch };
        if is_json { tags::json(version, life) } else { tags::raw(version) }
    });
    let mut response = if is_json {
        object(StatusCode::OK, &tagged(found(&key, Some(&value), details), epoch))
    } else {
        value.into_response()
    };
    let headers = response.headers_mut();
    headers.extend(tag);
    headers.extend(details.and_then(|(_, life)| end(life)));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    Ok(response)
}

pub async fn put(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    headers: HeaderMap,
    value: Bytes,
) -> Result<Response, Problem> {
    let key = key(&uri)?;
    let mut parameters = Parameters::of(&uri)?;
    let conditions = conditions(&key, &mut parameters)?;
    let guard = Some(Guard::new(&key, &headers)?);
    let life = parameters.life()?;
    parameters.end()?;
    let operations = vec![Do::Set { key, value: value.to_vec(), life }];
    let done = commit(&clients, Change { conditions, operations }, Vec::new(), guard).await?;
    Ok(done.answer(true))
}

pub async fn delete(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let key = key(&uri)?;
    let mut parameters = Parameters::of(&uri)?;
    let conditions = conditions(&key, &mut parameters)?;
    let guard = Some(Guard::new(&key, &headers)?);
    parameters.end()?;
    let operations = vec![Do::Delete { key }];
    let done = commit(&clients, Change { conditions, operations }, Vec::new(), guard).await?;
    Ok(done.answer(false))
}

/// Reads a key without raising the cluster's level.
fn read(client: &mut Client, key: &[u8]) -> Result<Option<Read>, StoreError> {
    match client.read_at(key, 0) {
        Err(StoreError::OldMember) => Ok(client.value(key)?.map(|value| (value, None))),
        found => Ok(found?.map(|found| {
            // Versions are zero below level 2.
            let details = (found.version > 0).then_some((found.version, found.life));
            (found.value, details)
        })),
    }
}

/// The header that describes a key's expiry.
fn end(life: Life) -> Option<(HeaderName, HeaderValue)> {
    match life {
        Life::Span(left) => Some((TTL, left.into())),
        Life::Lease(LeaseId(id)) => Some((LEASE, id.into())),
        _ => None,
    }
}

/// Takes the conditions from the query parameters.
fn conditions(key: &[u8], parameters: &mut Parameters) -> Result<Vec<(Vec<u8>, Is)>, Problem> {
    let mut all = Vec::new();
    all.extend(parameters.flag("if-absent")?.then_some(Is::Absent));
    all.extend(parameters.flag("if-present")?.then_some(Is::Present));
    all.extend(parameters.version("if-version")?.map(Is::from));
    all.extend(parameters.take("if-value").map(Is::Value));
    Ok(all.into_iter().map(|is| (key.to_vec(), is)).collect())
}

/// The key's remaining lifetime, in milliseconds.
const TTL: HeaderName = HeaderName::from_static("coracle-ttl-ms");
/// The key's lease.
const LEASE: HeaderName = HeaderName::from_static("coracle-lease");
