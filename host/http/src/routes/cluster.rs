//! Monitoring: probes, metrics, status, members, health and failovers.

mod cached;
mod contents;
mod counters;
mod exposition;
mod failovers;
mod metrics;
mod process;
mod services;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use coracle::{Condition, NodeId, RoleName, Status};
use coracle_server::internal::HandleInternals as _;
use coracle_server::{Listing, Report, Versions};
use coracle_service::Overview;
use serde::Serialize;

use super::Routes;
use crate::clients::Clients;
use crate::expiry::Expiry;
use crate::reply::Problem;
use cached::{CachedQuery, TIMEOUT};
use contents::Contents;
pub use failovers::Failovers;

pub(super) fn routes(failovers: Arc<Failovers>) -> Routes {
    let queries = Queries {
        report: CachedQuery::new(|client, _| Ok(client.session().report()?)),
        listing: CachedQuery::new(|client, _| Ok(client.session().listing(TIMEOUT)?)),
        health: CachedQuery::new(|client, backend| {
            // A clock before 1970 only mislabels ages.
            let date = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            Ok(Overview::check(client, HEALTH_STEP, &backend.names(), date))
        }),
        contents: CachedQuery::new(|client, _| Contents::read(client)),
        versions: CachedQuery::new(|client, _| {
            Ok(Versions::of(&client.session().statuses(VERSIONS_LIMIT)?))
        }),
    };
    Routes::default()
        .route("/health", get(health))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/v1/status", get(status))
        .route("/v1/members", get(members))
        .route("/v1/health", get(cluster_health))
        .route("/v1/failovers", get(async move || object(Ok(Arc::new(failovers.recent())))))
        .share(Arc::new(queries))
}

/// The queries that requests share.
struct Queries {
    report: CachedQuery<Report>,
    listing: CachedQuery<Listing>,
    health: CachedQuery<Overview>,
    contents: CachedQuery<Contents>,
    versions: CachedQuery<Versions>,
}

async fn health(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
) -> Response {
    let result = queries.report.get(clients).await;
    probe_response(result.map(|report| format!("node {} answers", report.status.member.id)))
}

async fn ready(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
) -> Response {
    let result = queries.report.get(clients).await;
    probe_response(result.and_then(|report| readiness(&report.status)))
}

/// Responds to a probe. Load balancers read the status, and people the text.
fn probe_response(result: Result<String, String>) -> Response {
    let (status, line) = match result {
        Ok(line) => (StatusCode::OK, line),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    };
    (status, format!("{line}\n")).into_response()
}

/// Describes why a node is ready to serve, or why it is not.
fn readiness(status: &Status) -> Result<String, String> {
    let (NodeId(id), term) = (status.member.id, status.term);
    let why = match status.condition {
        Condition::Ready => match status.leader {
            Some(NodeId(leader)) if leader == id => {
                return Ok(format!("node {id} leads in term {term}"));
            }
            Some(leader) => return Ok(format!("node {id} follows node {leader} in term {term}")),
            None => "knows no leader",
        },
        Condition::Blank => "holds no data: it waits for the other nodes, or for a leader",
        Condition::CatchingUp if status.leader.is_none() => "knows no leader",
        Condition::CatchingUp => "is catching up, or the members are being changed",
        Condition::Hopeless => "has no leader, and too many members have lost their data",
        Condition::Halted if status.contradicted_by().is_some() => {
            "has halted: the leader lacks committed changes that it has"
        }
        Condition::Halted => "has halted: its cluster can never elect a leader again",
    };
    Err(format!("node {id} {why}"))
}

async fn metrics(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
    expiry: Option<Extension<Expiry>>,
) -> Response {
    let traffic = clients.backend().traffic();
    let report = queries.report.get(Arc::clone(&clients)).await.ok();
    // Only the leader reports contents, so that each has one series and a cut-off node answers at once.
    let leads = report.as_ref().is_some_and(|report| report.status.role == RoleName::Leader);
    let (contents, versions) = if leads {
        let (contents, versions) = (&queries.contents, &queries.versions);
        let both =
            tokio::join!(contents.get(Arc::clone(&clients)), versions.get(Arc::clone(&clients)));
        (both.0.ok(), both.1.unwrap_or_default())
    } else {
        (None, Arc::default())
    };
    // The status also covers the clients of the node's other listeners.
    let reported = report.as_ref().and_then(|it| it.status.stale.certificate_expires);
    let expiry = expiry.map(|expiry| expiry.0).into_iter().chain(reported.map(Expiry)).min();
    let refused = clients.backend().member().map(|member| member.admission().refusals());
    let mut page =
        metrics::page(report.as_deref(), traffic, refused, contents.as_deref(), &versions, expiry);
    if contents.is_some_and(|contents| contents.has_services)
        && let Ok(overview) = queries.health.get(clients).await
    {
        page.push_str(&services::page(overview.services.as_deref().unwrap_or_default()));
    }
    ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], page).into_response()
}

async fn status(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
) -> Response {
    object(queries.report.get(clients).await)
}

async fn members(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
) -> Response {
    object(queries.listing.get(clients).await)
}

/// The status is 200 whatever the verdict: a probe of this would take all nodes out of service at once.
async fn cluster_health(
    State(clients): State<Arc<Clients>>,
    Extension(queries): Extension<Arc<Queries>>,
) -> Response {
    object(queries.health.get(clients).await)
}

/// Serializes like the command line, with the same order of fields.
fn object<T: Serialize>(result: Result<Arc<T>, String>) -> Response {
    let written = |value: Arc<T>| serde_json::to_string(&*value).map_err(|error| error.to_string());
    match result.and_then(written) {
        Ok(json) => {
            ([(header::CONTENT_TYPE, "application/json")], format!("{json}\n")).into_response()
        }
        Err(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
    }
}

/// The time limit of each step of a health check.
const HEALTH_STEP: Duration = Duration::from_millis(700);
/// How long a scrape waits for the version of a member that is down.
const VERSIONS_LIMIT: Duration = Duration::from_millis(350);
