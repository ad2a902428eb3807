//! Passes a request to its handler.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Request};
use axum::response::Response;
use coracle_server::internal::{Admission, HandleInternals as _};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

use super::conditions::Preconditions;
use super::keys;
use crate::clients::Clients;

/// A router, with a shortcut for the most frequent requests.
pub struct Dispatcher {
    router: TowerToHyperService<Router>,
    /// Requests for one key skip the router, whose layers allocate more than their handlers do.
    keys: Option<Arc<Clients>>,
}

impl Dispatcher {
    /// Serves a router that has the store's routes, with these clients.
    pub fn with_store(router: Router, clients: Arc<Clients>) -> Self {
        Self { keys: Some(clients), ..router.into() }
    }

    /// The admission of the member in this process, or else a new one.
    pub fn admission(&self) -> Arc<Admission> {
        let member = self.keys.as_ref().and_then(|clients| clients.local());
        member.map_or_default(|member| member.handle().admission())
    }

    /// Whether a list or watch is waiting for memory.
    pub fn has_waiting_stream(&self) -> bool {
        self.keys.as_ref().is_some_and(|clients| clients.streams.is_contended())
    }

    pub async fn call(&self, request: &Parts, body: Bytes) -> Response {
        let is_key = request.uri.path().strip_prefix("/v1/kv/").is_some_and(|key| !key.is_empty());
        match (self.keys.as_ref().filter(|_| is_key), &request.method) {
            (Some(clients), &Method::GET) => {
                let response = keys::serve_key(clients, request, body).await;
                Preconditions::of(&request.headers).on_read(response)
            }
            (Some(clients), &Method::PUT | &Method::DELETE) => {
                keys::serve_key(clients, request, body).await
            }
            _ => {
                let request = Request::from_parts(request.clone(), Body::from(body));
                let Ok(response) = self.router.call(request).await;
                response
            }
        }
    }
}

impl From<Router> for Dispatcher {
    fn from(router: Router) -> Self {
        Self { router: TowerToHyperService::new(router), keys: None }
    }
}
