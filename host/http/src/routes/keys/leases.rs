//! `/v1/leases`: grants, renews and revokes leases.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use coracle_store::LeaseId;
use coracle_store::internal::operations;
use serde_json::json;

use crate::clients::Clients;
use crate::reply::{Problem, object};
use crate::routes::parameters::{Parameters, number};

pub async fn grant(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let mut parameters = Parameters::of(&uri)?;
    let span = parameters.span("ttl")?;
    parameters.end()?;
    let span = span.ok_or_else(|| Problem::bad("a lease needs a duration, such as ?ttl=10s"))?;
    let LeaseId(id) = operations::lease(&mut clients.writer().await?, span).await?;
    Ok(object(StatusCode::OK, &json!({ "lease": id })))
}

/// Renews a lease, and reports how long it remains valid.
pub async fn keep_alive(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let id = read(&id)?;
    let renewed = operations::renew(&mut clients.link().await?, LeaseId(id)).await?;
    let left = renewed.map_or_default(|(until, _)| until.left());
    if left.is_zero() {
        return Err(Problem::new(StatusCode::NOT_FOUND, "the lease has ended"));
    }
    let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    Ok(object(StatusCode::OK, &json!({ "lease": id, "ttl_ms": left })))
}

pub async fn revoke(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let id = read(&id)?;
    let was_there = operations::release(&mut clients.writer().await?, LeaseId(id)).await?;
    Ok(object(StatusCode::OK, &json!({ "lease": id, "was_there": was_there })))
}

fn read(id: &str) -> Result<u64, Problem> {
    let invalid = || Problem::bad("a lease's id must be a number");
    number(id.as_bytes()).ok_or_else(invalid)
}
