//! The router. Each module has the routes of one subject.

mod backup;
mod cluster;
mod conditions;
mod dispatch;
pub mod events;
mod keys;
mod live;
mod locks;
mod page;
mod parameters;

use std::sync::Arc;

use axum::http::{StatusCode, header};
use axum::middleware::from_fn;
use axum::routing::{MethodRouter, get};
use axum::{Extension, Router};

use crate::clients::Clients;
use crate::reply::Problem;
pub use cluster::Failovers;
pub use dispatch::Dispatcher;
use keys::Watches;

/// An extension of `POST` requests, which becomes true when the gateway begins to shut down.
#[derive(Clone)]
pub struct Stopping(pub tokio::sync::watch::Receiver<bool>);

/// All routes.
pub fn all(clients: Arc<Clients>, failovers: Arc<Failovers>) -> Router {
    let watches = Watches::new(clients.local().is_some());
    let router = table(failovers, watches).router.route_layer(from_fn(conditions::evaluate));
    router
        .fallback(async || Problem::new(StatusCode::NOT_FOUND, "there is nothing at this path"))
        .method_not_allowed_fallback(async || {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "this path does not take this method")
        })
        .with_state(clients)
}

fn table(failovers: Arc<Failovers>, watches: Arc<Watches>) -> Routes {
    let describe = async || ([(header::CONTENT_TYPE, "application/json")], DESCRIPTION);
    let subjects = [
        keys::routes(watches),
        locks::routes(),
        cluster::routes(failovers),
        backup::routes(),
        live::routes(),
        page::routes(),
    ];
    subjects
        .into_iter()
        .fold(Routes::default(), Routes::merge)
        .route("/v1/openapi.json", get(describe))
}

/// A router that can list its paths, so that a test compares them with the OpenAPI description.
#[derive(Default)]
struct Routes {
    router: Router<Arc<Clients>>,
    paths: Vec<&'static str>,
}

impl Routes {
    fn route(mut self, path: &'static str, methods: MethodRouter<Arc<Clients>>) -> Self {
        self.paths.push(path);
        Self { router: self.router.route(path, methods), ..self }
    }

    /// Shares a value among the routes added so far.
    fn share(self, value: impl Clone + Send + Sync + 'static) -> Self {
        Self { router: self.router.layer(Extension(value)), ..self }
    }

    fn merge(mut self, other: Self) -> Self {
        self.paths.extend(other.paths);
        Self { router: self.router.merge(other.router), ..self }
    }
}

const DESCRIPTION: &str = include_str!("../openapi.json");

#[cfg(test)]
mod tests;
