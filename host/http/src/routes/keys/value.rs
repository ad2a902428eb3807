//! `/v1/kv/KEY`: one key.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use coracle_store::internal::json::{found, tagged};
use coracle_store::{Change, LeaseId, Life, Mutation, Precondition, Stored, Version};

use super::change::{respond, respond_to_put};
use super::tags::{self, Guard, read};
use crate::clients::Clients;
use crate::reply::{Problem, object, respond_with};
use crate::routes::parameters::{Parameters, key, wants_json};

/// Serves a `GET`, `HEAD`, `PUT` or `DELETE`.
pub async fn serve(clients: &Arc<Clients>, request: &Parts, body: Bytes) -> Response {
    let result = match request.method {
        Method::PUT => change(clients, request, Some(body)).await,
        Method::DELETE => change(clients, request, None).await,
        _ => get(clients, request).await,
    };
    result.into_response()
}

async fn get(clients: &Arc<Clients>, request: &Parts) -> Result<Response, Problem> {
    let key = key(&request.uri)?;
    let mut parameters = Parameters::of(&request.uri)?;
    let is_json = parameters.flag("json")? || wants_json(&request.headers);
    parameters.end()?;
    let (stored, epoch) = read(clients, key).await?;
    let not_set = || Problem::new(StatusCode::NOT_FOUND, "the key is not set");
    let (Stored { key, value, version, life, .. }, epoch) =
        (stored.ok_or_else(not_set)?, Some(epoch));
    // Versions are zero below level 2.
    let details = (version > 0).then_some((version, life));
    let tag = details.and_then(|(number, life)| {
        let version = Version { number, epoch };
        if is_json { tags::json(version, life) } else { tags::raw(version) }
    });
    let mut response = if is_json {
        object(StatusCode::OK, &tagged(found(&key, Some(&value), details), epoch))
    } else {
        respond_with(StatusCode::OK, "application/octet-stream", Bytes::from_owner(value).into())
    };
    let headers = response.headers_mut();
    headers.extend(tag);
    headers.extend(details.and_then(|(_, life)| expiry_header(life)));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    Ok(response)
}

/// Sets the key to `value`, or deletes it.
async fn change(
    clients: &Arc<Clients>,
    request: &Parts,
    value: Option<Bytes>,
) -> Result<Response, Problem> {
    let key = key(&request.uri)?;
    let mut parameters = Parameters::of(&request.uri)?;
    if value.is_some() && request.headers.contains_key(header::CONTENT_RANGE) {
        return Err(Problem::bad(
            "a PUT replaces the whole value, so it takes no Content-Range; nothing happened",
        ));
    }
    let conditions = conditions(&key, &mut parameters)?;
    let guard = Guard::new(&key, &request.headers)?;
    let (key, is_put) = (key.clone(), value.is_some());
    let operation = match value {
        Some(value) => Mutation::Set { key, value: value.into(), life: parameters.life()? },
        None => Mutation::Delete { key },
    };
    parameters.end()?;
    let done = guard.commit(clients, Change { conditions, operations: vec![operation] }).await?;
    Ok(if is_put { respond_to_put(&done) } else { respond(&done) })
}

/// The header that describes a key's expiry.
fn expiry_header(life: Life) -> Option<(HeaderName, HeaderValue)> {
    match life {
        Life::Span(left) => Some((TTL, left.into())),
        Life::Lease(LeaseId(id)) => Some((LEASE, id.into())),
        _ => None,
    }
}

/// Takes the conditions from the query parameters.
fn conditions(
    key: &[u8],
    parameters: &mut Parameters,
) -> Result<Vec<(Vec<u8>, Precondition)>, Problem> {
    let mut all = Vec::new();
    all.extend(parameters.flag("if-absent")?.then_some(Precondition::Absent));
    all.extend(parameters.flag("if-present")?.then_some(Precondition::Present));
    all.extend(parameters.version("if-version")?.map(Precondition::from));
    all.extend(parameters.take("if-value").map(Precondition::Value));
    Ok(all.into_iter().map(|precondition| (key.to_vec(), precondition)).collect())
}

/// The key's remaining lifetime, in milliseconds.
const TTL: HeaderName = HeaderName::from_static("coracle-ttl-ms");
/// The key's lease.
const LEASE: HeaderName = HeaderName::from_static("coracle-lease");
