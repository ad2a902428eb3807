//! Monitoring: probes, metrics, status, members, health and failovers.

mod contents;
mod counters;
mod exposition;
mod failovers;
mod lookout;
mod metrics;
mod process;

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use coracle::{Condition, NodeId, RoleName, Status};
use coracle_server::{Listing, Report};
use coracle_store::health::{Health, check};
use serde::Serialize;

use super::Routes;
use crate::clients::Clients;
use crate::gateway::Expiry;
use crate::reply::Problem;
use contents::Contents;
pub use failovers::Failovers;
use lookout::{Lookout, PATIENCE};

pub(super) fn routes(failovers: Arc<Failovers>) -> Routes {
    let lookouts = Lookouts {
        report: Lookout::new(|client| Ok(client.session().report()?)),
        listing: Lookout::new(|client| Ok(client.session().listing(PATIENCE)?)),
        health: Lookout::new(|client| Ok(check(client, HEALTH_STEP))),
        contents: Lookout::new(Contents::read),
    };
    Routes::default()
        .route("/health", get(health))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/v1/status", get(status))
        .route("/v1/members", get(members))
        .route("/v1/health", get(cluster_health))
        .route("/v1/failovers", get(async move || object(Ok(Arc::new(failovers.recent())))))
        .share(lookouts)
}

/// The queries that requests share.
#[derive(Clone)]
struct Lookouts {
    report: Arc<Lookout<Report>>,
    listing: Arc<Lookout<Listing>>,
    health: Arc<Lookout<Health>>,
    contents: Arc<Lookout<Contents>>,
}

async fn health(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
) -> Response {
    let looked = lookouts.report.look(clients).await;
    probed(looked.map(|report| format!("node {} answers", report.status.member.id)))
}

async fn ready(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
) -> Response {
    let looked = lookouts.report.look(clients).await;
    probed(looked.and_then(|report| readiness(&report.status)))
}

/// Responds to a probe. Load balancers read the status, and people the text.
fn probed(told: Result<String, String>) -> Response {
    let (status, line) = match told {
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
        Condition::CatchingUp => "is catching up, or the members are being changed",
        Condition::Hopeless => "has no leader, and too many members have lost their data",
        Condition::Halted => "has halted: its cluster can never elect a leader again",
    };
    Err(format!("node {id} {why}"))
}

async fn metrics(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
    expiry: Option<Extension<Expiry>>,
) -> Response {
    let traffic = clients.backend().traffic();
    let report = lookouts.report.look(Arc::clone(&clients)).await.ok();
    // Only the leader reports contents, so that each has one series and a cut-off node answers at once.
    let leads = report.as_ref().is_some_and(|report| report.status.role == RoleName::Leader);
    let contents = if leads { lookouts.contents.look(clients).await.ok() } else { None };
    let expiry = expiry.map(|expiry| expiry.0);
    let page = metrics::page(report.as_deref(), traffic, contents.as_deref(), expiry);
    ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], page).into_response()
}

async fn status(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
) -> Response {
    object(lookouts.report.look(clients).await)
}

async fn members(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
) -> Response {
    object(lookouts.listing.look(clients).await)
}

/// The status is 200 whatever the verdict: a probe of this would take all nodes out of service at once.
async fn cluster_health(
    State(clients): State<Arc<Clients>>,
    Extension(lookouts): Extension<Lookouts>,
) -> Response {
    object(lookouts.health.look(clients).await)
}

/// Serializes like the command line, with the same order of fields.
fn object<T: Serialize>(looked: Result<Arc<T>, String>) -> Response {
    let written = |seen: Arc<T>| serde_json::to_string(&*seen).map_err(|error| error.to_string());
    match looked.and_then(written) {
        Ok(json) => {
            ([(header::CONTENT_TYPE, "application/json")], format!("{json}\n")).into_response()
        }
        Err(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
    }
}

/// The time limit of each step of a health check.
const HEALTH_STEP: Duration = Duration::from_millis(700);
