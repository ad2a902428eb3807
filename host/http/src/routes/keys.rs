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

use axum::routing::{get, post};

use super::Routes;
use crate::reply::Problem;

pub(super) fn routes() -> Routes {
    Routes::default()
        .route("/v1/kv", get(list::list))
        .route("/v1/kv/", get(async || Problem::bad("name a key: /v1/kv/KEY; /v1/kv lists them")))
        .route("/v1/kv/{*key}", get(value::get).put(value::put).delete(value::delete))
        .route("/v1/txn", post(transaction::commit))
        .route("/v1/watch", get(watch::watch))
        .route("/v1/integer", get(integer::get).post(integer::change))
        .route("/v1/leases", post(leases::grant))
        .route("/v1/leases/{id}", post(leases::keep_alive).delete(leases::revoke))
        .route("/v1/retry", post(retry::retry))
}
