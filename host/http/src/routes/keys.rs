//! The store: `/v1/kv`, `/v1/txn`, `/v1/watch`, `/v1/leases`, `/v1/integer` and `/v1/retry`.

mod change;
mod integer;
mod leases;
mod list;
mod retry;
mod tags;
mod transaction;
mod value;
mod watch;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::request::Parts;
use axum::routing::{get, post};

use super::Routes;
use crate::clients::Clients;
use crate::reply::Problem;
pub use value::serve as serve_key;
pub use watch::Watches;

pub(super) fn routes(watches: Arc<Watches>) -> Routes {
    let key = async |State(clients): State<Arc<Clients>>, request: Parts, body: Bytes| {
        serve_key(&clients, &request, body).await
    };
    Routes::default()
        .route("/v1/watch", get(watch::watch))
        .share(watches)
        .route("/v1/kv", get(list::list).delete(list::delete))
        .route("/v1/kv/", get(async || Problem::bad("name a key: /v1/kv/KEY; /v1/kv lists them")))
        .route("/v1/kv/{*key}", get(key).put(key).delete(key))
        // The frontend has already limited the body.
        .route("/v1/txn", post(transaction::commit).layer(DefaultBodyLimit::disable()))
        .route("/v1/integer", get(integer::get).post(integer::change))
        .route("/v1/leases", post(leases::grant))
        .route("/v1/leases/{id}", post(leases::keep_alive).delete(leases::revoke))
        .route("/v1/retry", post(retry::retry))
}
