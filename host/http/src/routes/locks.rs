//! `/v1/locks`: the locks of `coracle hold`.
//!
//! A gateway queues for a lock only while a request waits. Once the lock is granted it keeps no state:
//! the holder renews at any node, so the lock ends with the holder and survives the gateway.

mod steps;

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use coracle_store::internal::{Claim, Transport as _, Waiter, is_lock_name};
use coracle_store::lock::{self, DEFAULT_HOLD, Line, LockOptions, LockStatus, QueueEntry};
use coracle_store::{StoreError, Until};
use serde_json::{Value, json};
use tokio::select;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::parameters::{Parameters, decode};
use super::{Routes, Stopping};
use crate::clients::Clients;
use crate::reply::{Problem, object};

pub(super) fn routes() -> Routes {
    let permits = || Arc::new(Semaphore::new(MAX_WAITING));
    Routes::default()
        .route("/v1/locks", get(list))
        .route("/v1/locks/{*name}", get(show).post(take).put(renew).delete(release))
        .share(Permits { waiting: permits(), trying: permits() })
}

/// Limits the places in line. Requests that wait cannot crowd out those that only try.
#[derive(Clone)]
struct Permits {
    waiting: Arc<Semaphore>,
    trying: Arc<Semaphore>,
}

impl Permits {
    async fn acquire(self, wait: Duration) -> Result<OwnedSemaphorePermit, Problem> {
        let permit = if wait.is_zero() {
            timeout(JOIN_TIMEOUT, self.trying.acquire_owned()).await.ok().and_then(Result::ok)
        } else {
            self.waiting.try_acquire_owned().ok()
        };
        permit.ok_or_else(|| {
            unavailable(format!("{MAX_WAITING} requests already wait for locks at this node"))
        })
    }
}

pub fn holder(line: &Line) -> Option<&QueueEntry> {
    line.places.first().filter(|_| line.is_open)
}

pub fn waiting(line: &Line) -> impl Iterator<Item = &QueueEntry> {
    line.places.iter().skip(usize::from(line.is_open))
}

async fn list(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let lines = lines(&clients, None).await?;
    Ok(object(StatusCode::OK, &lines.iter().map(|line| describe(&line.name, Some(line))).collect()))
}

async fn show(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let name = name(&uri)?;
    Parameters::of(&uri)?.end()?;
    Ok(object(StatusCode::OK, &describe(&name, lines(&clients, Some(&name)).await?.first())))
}

/// All locks, or one.
async fn lines(clients: &Clients, name: Option<&str>) -> Result<Vec<Line>, Problem> {
    let name = name.map(str::to_owned);
    Ok(clients.link().await?.fetch(move |reader| reader.lines(name.as_deref())).await?)
}

/// The form of `coracle hold --list --json`.
fn describe(name: &str, line: Option<&Line>) -> Value {
    let (who, token) = line.and_then(holder).map(|place| (&place.who, place.token)).unzip();
    let waiting: Vec<_> = line.into_iter().flat_map(waiting).map(|place| &place.who).collect();
    json!({ "lock": name, "holder": who, "token": token, "waiting": waiting })
}

async fn take(
    State(clients): State<Arc<Clients>>,
    Extension(permits): Extension<Permits>,
    Extension(stopping): Extension<Stopping>,
    uri: Uri,
) -> Result<Response, Problem> {
    let arrived = lock::now();
    let name = name(&uri)?;
    let (options, wait) = parse_options(&uri)?;
    let permit = permits.acquire(wait).await?;
    // This saves a client that polls from writing to the log.
    if wait.is_zero() && lines(&clients, Some(&name)).await?.first().and_then(holder).is_some() {
        return Err(not_free(wait));
    }
    let (shared, lock_name) = (Arc::clone(&clients), name.clone());
    let (sender, outcome) = oneshot::channel();
    // The task outlives a client that disconnects, to give up its place.
    tokio::spawn(async move {
        match join(&shared, &lock_name, &options).await {
            Ok(waiter) => queue(&shared, waiter, wait, sender, stopping).await,
            Err(problem) => _ = sender.send(Err(problem)),
        }
        drop(permit);
    });
    let grant = outcome.await.map_err(|_| unavailable("the node is stopping".to_owned()))??;
    let Some((claim, held)) = grant else {
        // Without a majority, the position in line is stale. This then fails with the cause.
        lines(&clients, Some(&name)).await?;
        return Err(not_free(wait));
    };
    // The client counts from before its request, on a clock that may run slower than ours.
    let waited = held.since.saturating_sub(arrived);
    let valid = held.until.saturating_sub(arrived).saturating_sub(waited / 50);
    let (claim, valid) = (claim.to_string(), milliseconds(valid));
    let granted = json!({ "lock": name, "token": held.token, "claim": claim, "valid_ms": valid });
    Ok(object(StatusCode::OK, &granted))
}

async fn renew(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let (name, claim) = (name(&uri)?, claim(&uri)?);
    let until = claim.renew(&mut clients.link().await?, &name).await?;
    let valid = milliseconds(until.map_or_default(Until::left));
    if valid == 0 {
        return Err(Problem::new(StatusCode::NOT_FOUND, "the lock is lost: stop using it"));
    }
    Ok(object(StatusCode::OK, &json!({ "lock": name, "valid_ms": valid })))
}

async fn release(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let (name, claim) = (name(&uri)?, claim(&uri)?);
    let was_held = claim.release(&mut clients.link().await?, &name).await?;
    Ok(object(StatusCode::OK, &json!({ "lock": name, "was_held": was_held })))
}

/// `None` if others are still ahead when the wait is over.
type Grant = Result<Option<(Claim, lock::Held)>, Problem>;

async fn join(clients: &Clients, name: &str, options: &LockOptions) -> Result<Waiter, Problem> {
    Ok(Waiter::new(&mut clients.link().await?, name, options).await?)
}

/// Keeps a place until it holds the lock, the wait is over, or the client or the gateway ends.
async fn queue(
    clients: &Clients,
    mut waiter: Waiter,
    wait: Duration,
    mut sender: oneshot::Sender<Grant>,
    mut stopping: Stopping,
) {
    let is_granted = select! {
        grant = until_held(clients, &mut waiter, wait) => {
            let is_held = matches!(grant, Ok(Some(_)));
            sender.send(grant).is_ok() && is_held
        }
        () = sender.closed() => false,
        // The response waits until the sender is dropped, and the shutdown for the response.
        _ = stopping.0.wait_for(|is_stopping| *is_stopping) => false,
    };
    if !is_granted {
        waiter.leave();
        while steps::advance(clients, &mut waiter).await {}
    }
}

async fn until_held(clients: &Clients, waiter: &mut Waiter, wait: Duration) -> Grant {
    let end = Instant::now() + wait;
    loop {
        let status = waiter.stand();
        let deadline = if status == LockStatus::Coming { end + JOIN_TIMEOUT } else { end };
        let has_timed_out = Instant::now() >= deadline;
        match status {
            LockStatus::Held(held) => {
                if let Some(claim) = waiter.claim() {
                    return Ok(Some((claim, held)));
                }
            }
            LockStatus::Refused(refusal) => return Err(StoreError::Refused(refusal).into()),
            LockStatus::Waiting { .. } if has_timed_out => return Ok(None),
            LockStatus::Closed { longest } if has_timed_out => {
                let seconds = longest.as_secs() + 1;
                return Err(unavailable(format!(
                    "a new cluster grants no lock for another {seconds}s"
                )));
            }
            LockStatus::Left => return Err(unavailable("the cluster was formed again".to_owned())),
            LockStatus::Coming | LockStatus::Waiting { .. } | LockStatus::Closed { .. }
                if !has_timed_out =>
            {
                let _elapsed = timeout_at(deadline, steps::advance(clients, waiter)).await;
            }
            _ => return Err(unavailable("the cluster did not answer in time".to_owned())),
        }
    }
}

fn name(uri: &Uri) -> Result<String, Problem> {
    let name = decode(uri.path().strip_prefix("/v1/locks/").unwrap_or_default())?;
    let invalid = || Problem::bad("a lock's name is 1 to 128 bytes of UTF-8, without a zero byte");
    String::from_utf8(name).ok().filter(|name| is_lock_name(name)).ok_or_else(invalid)
}

/// Parses the lock's options, and how long to wait for it.
fn parse_options(uri: &Uri) -> Result<(LockOptions, Duration), Problem> {
    let mut parameters = Parameters::of(uri)?;
    let who = parameters.take("who").unwrap_or_else(|| b"an HTTP client".to_vec());
    let who = String::from_utf8(who).map_err(|_| Problem::bad("who must be UTF-8"))?;
    let ttl = parameters.span("ttl")?.unwrap_or(DEFAULT_HOLD);
    let wait = parameters.span("wait")?.unwrap_or_default();
    parameters.end()?;
    if !(MIN_TTL..=DEFAULT_HOLD).contains(&ttl) {
        return Err(Problem::bad(format!("ttl must be {MIN_TTL:?} to {DEFAULT_HOLD:?}")));
    }
    if wait > MAX_WAIT {
        return Err(Problem::bad(format!("wait must be at most {MAX_WAIT:?}")));
    }
    Ok((LockOptions::new().who(who).span(ttl), wait))
}

fn claim(uri: &Uri) -> Result<Claim, Problem> {
    let mut parameters = Parameters::of(uri)?;
    let claim = parameters.take("claim").unwrap_or_default();
    parameters.end()?;
    String::from_utf8_lossy(&claim).parse().map_err(|error| {
        Problem::bad(format!("pass the claim that came with the lock, as ?claim=CLAIM: {error}"))
    })
}

fn not_free(wait: Duration) -> Problem {
    let why = if wait.is_zero() {
        "the lock is not free: retry, or queue with ?wait=30s".to_owned()
    } else {
        format!("the lock is not free after {wait:?}: retry, or wait longer")
    };
    Problem::new(StatusCode::CONFLICT, why)
}

fn unavailable(why: String) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, why + "; the lock was not taken")
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Each costs the member a lookup after every commit, or a thread if there is no member.
const MAX_WAITING: usize = 64;
const MIN_TTL: Duration = Duration::from_secs(3);
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// How long the cluster may take to report a place's position in the queue.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
