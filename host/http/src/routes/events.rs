//! Responses that are streams of server-sent events.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::parameters::accepts;
use crate::reply::Problem;

/// Responds with a stream, or with the reason why there is none.
///
/// An `EventSource` reconnects after a stream ends, but never after a status other than 200. So it gets
/// a temporary failure as a stream that ends at once.
pub fn respond(request: &HeaderMap, stream: Result<Body, Problem>) -> Response {
    let body = match stream {
        Ok(body) => body,
        Err(problem)
            if problem.status() == StatusCode::SERVICE_UNAVAILABLE && accepts(request, KIND) =>
        {
            // Some clients forget their position when a stream does not repeat it.
            let id = request.get(LAST_ID).and_then(|id| id.to_str().ok());
            let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
            format!("retry: {RETRY_MS}\n{id}{}", comment(&problem.why())).into()
        }
        Err(problem) => return problem.into_response(),
    };
    let headers = [
        (header::CONTENT_TYPE.as_str(), KIND),
        (header::CACHE_CONTROL.as_str(), "no-store"),
        // By default nginx holds a response back until its buffer is full.
        ("x-accel-buffering", "no"),
    ];
    (headers, body).into_response()
}

/// A text for people that clients ignore.
pub fn comment(text: &str) -> String {
    format!(": {}\n\n", text.replace(['\r', '\n'], " "))
}

pub const LAST_ID: &str = "last-event-id";
/// How long a client waits before it reconnects.
pub const RETRY_MS: u32 = 1000;
const KIND: &str = "text/event-stream";
