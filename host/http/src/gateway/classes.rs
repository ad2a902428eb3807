//! How the routes count for a node's admission, and what a refusal says.

use axum::http::{Method, StatusCode};
use coracle_server::internal::{Class, Overload};

use crate::reply::Problem;

/// The class of a request of the HTTP API.
pub fn class_of(method: &Method, path: &str) -> Class {
    let mut segments = path.strip_prefix("/v1/").unwrap_or_default().split('/');
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    match (segments.next(), segments.next()) {
        (Some("locks" | "leases"), Some(_)) if matches!(*method, Method::POST | Method::PUT) => {
            Class::Reserved
        }
        (Some("locks"), _) if !is_read => Class::Reserved,
        (Some("retry"), _) => Class::Reserved,
        (Some("kv" | "txn" | "integer" | "leases" | "prompt"), _) if !is_read => Class::Change,
        (Some("kv" | "integer" | "locks" | "watch" | "live" | "backup"), _) => Class::Read,
        _ => Class::Probe,
    }
}

/// Whether the response keeps its connection for any time.
pub fn is_watch(path: &str) -> bool {
    matches!(path, "/v1/watch" | "/v1/live")
}

/// Corrects a refusal for a retry, whose command may have taken effect before.
pub fn refusal(path: &str, problem: Problem) -> Problem {
    if path == "/v1/retry" { problem.of_retry() } else { problem }
}

impl From<Overload> for Problem {
    fn from(overload: Overload) -> Self {
        Self::unavailable(overload.to_string())
    }
}

/// The refusal of a watch that would leave too few connections to other requests.
pub fn too_many_watchers() -> Problem {
    let why = "this node's connections for watches are all in use: try another node";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_locks_and_health_checks_do_not_count_as_ordinary_requests() {
        let expected = [
            (Method::PUT, "/v1/kv/locks/a", Class::Change),
            (Method::DELETE, "/v1/kv", Class::Change),
            (Method::POST, "/v1/txn", Class::Change),
            (Method::POST, "/v1/leases", Class::Change),
            (Method::DELETE, "/v1/leases/7", Class::Change),
            (Method::GET, "/v1/kv/a", Class::Read),
            (Method::GET, "/v1/locks/a", Class::Read),
            (Method::POST, "/v1/leases/7", Class::Reserved),
            (Method::POST, "/v1/locks/a", Class::Reserved),
            (Method::PUT, "/v1/locks/a", Class::Reserved),
            (Method::DELETE, "/v1/locks/a", Class::Reserved),
            (Method::POST, "/v1/retry", Class::Reserved),
            (Method::GET, "/health", Class::Probe),
            (Method::GET, "/v1/health", Class::Probe),
            (Method::GET, "/metrics", Class::Probe),
        ];
        for (method, path, class) in expected {
            assert_eq!(class_of(&method, path), class, "{method} {path}");
        }
    }
}
