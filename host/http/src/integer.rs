//! The HTTP interface of raft-homework: reads of a node's integer, and commands that change it.

mod form;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use coracle_server::Failure;
use tokio::time::timeout;

use crate::gateway::{Gateway, Settings};

/// A node's replica of the integer.
pub trait Integer: Send + Sync + 'static {
    /// Commits `add`, `sub` or `mul` with this operand.
    ///
    /// # Errors
    /// If the operand is invalid. Nothing is sent then.
    fn change(&self, verb: &'static str, operand: &str) -> Result<Waiting<Changed>, String>;

    /// Reads this node's value, including all earlier commits.
    fn value(&self) -> Waiting<String>;

    /// The node's status, as text.
    fn status(&self) -> Waiting<String>;
}

/// An operation in progress.
pub type Waiting<T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send>>;

/// The result of a committed command.
#[derive(Debug)]
pub enum Changed {
    /// It has taken effect.
    Done,
    /// It would have made the integer too large, and changed nothing.
    TooLarge(String),
}

/// Serves the integer on a loopback port, until the gateway is dropped.
///
/// # Errors
/// If the port cannot be bound.
pub fn serve(port: u16, integer: Arc<dyn Integer>) -> io::Result<Gateway> {
    let settings = Settings::new(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    Gateway::with_routes(&settings, routes(integer))
}

fn routes(integer: Arc<dyn Integer>) -> Router {
    let changed_by = |verb| {
        post(move |State(integer): Shared, headers: HeaderMap, body: Bytes| {
            change(integer, verb, headers, body)
        })
    };
    Router::new()
        .route("/", get(page))
        .route("/add", changed_by("add"))
        .route("/sub", changed_by("sub"))
        .route("/mul", changed_by("mul"))
        .route("/get", get(async |State(integer): Shared| respond_with(integer.value()).await))
        .route(
            "/get_status",
            get(async |State(integer): Shared| respond_with(integer.status()).await),
        )
        .with_state(integer)
}

type Shared = State<Arc<dyn Integer>>;

async fn page() -> impl IntoResponse {
    ([(header::CONTENT_SECURITY_POLICY, POLICY)], Html(PAGE))
}

async fn change(
    integer: Arc<dyn Integer>,
    verb: &'static str,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Some(operand) = form::field(&headers, &body, "value") else {
        return text_response(StatusCode::BAD_REQUEST, "the form has no field `value`");
    };
    let waiting = match integer.change(verb, operand.trim()) {
        Ok(waiting) => waiting,
        Err(why) => return text_response(StatusCode::INTERNAL_SERVER_ERROR, &why),
    };
    match within_limit(waiting).await {
        // The exercise spells it so, and its users' scripts compare it.
        Ok(Changed::Done) => (StatusCode::OK, "commited").into_response(),
        Ok(Changed::TooLarge(why)) => text_response(StatusCode::INTERNAL_SERVER_ERROR, &why),
        Err(failure) => failed(failure),
    }
}

async fn respond_with(waiting: Waiting<String>) -> Response {
    within_limit(waiting).await.map_or_else(failed, IntoResponse::into_response)
}

/// Guards against a stuck node. Normally the node times out first.
async fn within_limit<T>(waiting: Waiting<T>) -> Result<T, Failure> {
    let late = |_| Err(Failure::unknown("the node does not answer"));
    timeout(LIMIT, waiting).await.unwrap_or_else(late)
}

fn failed(failure: Failure) -> Response {
    let status = match failure {
        Failure::Refused(_) => StatusCode::SERVICE_UNAVAILABLE,
        Failure::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    text_response(status, &failure.to_string())
}

fn text_response(status: StatusCode, why: &str) -> Response {
    (status, format!("{why}\n")).into_response()
}

/// The exercise requires a response within five seconds.
const LIMIT: Duration = Duration::from_millis(4500);
const PAGE: &str = include_str!("integer/page.html");
/// The page loads no other resources.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; \
                      form-action 'self'";
