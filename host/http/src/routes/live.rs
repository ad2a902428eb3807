//! `/v1/live`, the event stream of the live page, and `/v1/prompt`, its commands.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::{Routes, events};
use crate::clients::Clients;
use crate::live::Live;
use crate::reply::Problem;

pub(super) fn routes() -> Routes {
    Routes::default()
        .route("/v1/live", get(watch))
        .route("/v1/prompt", post(order).layer(DefaultBodyLimit::max(MAX_BYTES)))
        .share(Live::new())
        .share(Arc::new(Semaphore::new(MAX_QUEUED_LINES)))
}

async fn watch(
    State(clients): State<Arc<Clients>>,
    Extension(live): Extension<Arc<Live>>,
    headers: HeaderMap,
) -> Response {
    events::respond(&headers, subscribe(&clients, &live))
}

fn subscribe(clients: &Arc<Clients>, live: &Arc<Live>) -> Result<Body, Problem> {
    let unavailable = |why: String| Problem::new(StatusCode::SERVICE_UNAVAILABLE, why);
    let watcher = live.watch(clients).map_err(|error| unavailable(error.to_string()))?;
    let watcher = watcher.ok_or_else(|| unavailable("too many watch already".to_owned()))?;
    Ok(Body::from_stream(watcher))
}

/// Runs a line of the prompt, and returns its output as text.
async fn order(
    State(clients): State<Arc<Clients>>,
    Extension(permits): Extension<Arc<Semaphore>>,
    line: String,
) -> Result<Response, Problem> {
    let busy =
        || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "other lines wait; nothing happened");
    let permit = permits.try_acquire_owned().map_err(|_| busy())?;
    let answered = spawn_blocking(move || {
        let _permit = permit;
        clients.backend().order(&line)
    });
    // Its thread has panicked.
    let unknown = |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the outcome is unknown");
    match answered.await.map_err(unknown)? {
        Some(Ok(answer)) => Ok(text(StatusCode::OK, answer)),
        Some(Err(why)) => Ok(text(StatusCode::UNPROCESSABLE_ENTITY, why)),
        None => Err(Problem::new(StatusCode::NOT_FOUND, "this program has no prompt")),
    }
}

/// Builds a response that browsers always show as plain text.
fn text(status: StatusCode, text: String) -> Response {
    (status, [(header::CONTENT_TYPE, "text/plain; charset=utf-8")], text).into_response()
}

/// The maximum number of queued lines. The prompt runs one at a time.
const MAX_QUEUED_LINES: usize = 8;
/// The maximum size of a line.
const MAX_BYTES: usize = 16 << 10;
