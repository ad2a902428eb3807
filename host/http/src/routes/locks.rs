//! `/v1/locks`: the locks of `coracle hold`.
//!
//! A gateway queues for a lock only while a request waits. Once the lock is granted it keeps no state:
//! the holder renews at any node, so the lock ends with the holder and survives the gateway.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use coracle::Epoch;
use coracle_machines::store::{Answer, LOCK_PREFIX, Query};
use coracle_store::lock::{
    self, Claim, Contender, Line, MAX_HOLD, MIN_HOLD, Place, Stand, Standing, Wish,
};
use coracle_store::{Client, StoreError, Until};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Routes;
use super::parameters::{Parameters, decode};
use crate::clients::Clients;
use crate::reply::{Problem, object};

pub(super) fn routes() -> Routes {
    Routes::default()
        .route("/v1/locks", get(list))
        .route("/v1/locks/{*name}", get(show).post(take).put(renew).delete(release))
        .share(Arc::new(Semaphore::new(MAX_WAITING)))
}

/// All locks, or one. Unlike [`Client::lines`] this never raises the cluster's level, so monitoring
/// may call it.
pub fn lines(client: &mut Client, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
    let any = Query::List { prefix: LOCK_PREFIX, after: None };
    let has_places =
        client.session().ask(&any, |bytes| match postcard::from_bytes(bytes).ok()? {
            Answer::Keys { keys, .. } => Some(!keys.is_empty()),
            _ => None,
        })?;
    if has_places == Some(true) { client.lines(name) } else { Ok(Vec::new()) }
}

pub fn holder(line: &Line) -> Option<&Standing> {
    line.places.first().filter(|_| line.is_open)
}

pub fn waiting(line: &Line) -> impl Iterator<Item = &Standing> {
    line.places.iter().skip(usize::from(line.is_open))
}

async fn list(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let lines = clients.with(|client| lines(client, None)).await?;
    Ok(object(StatusCode::OK, &lines.iter().map(|line| describe(&line.name, Some(line))).collect()))
}

async fn show(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let name = name(&uri)?;
    Parameters::of(&uri)?.end()?;
    let found =
        clients.with(move |client| Ok(describe(&name, lines(client, Some(&name))?.first())));
    Ok(object(StatusCode::OK, &found.await?))
}

/// The form of `coracle hold --list --json`.
fn describe(name: &str, line: Option<&Line>) -> Value {
    let (who, token) = line.and_then(holder).map(|place| (&place.who, place.token)).unzip();
    let waiting: Vec<_> = line.into_iter().flat_map(waiting).map(|place| &place.who).collect();
    json!({ "lock": name, "holder": who, "token": token, "waiting": waiting })
}

async fn take(
    State(clients): State<Arc<Clients>>,
    Extension(permits): Extension<Arc<Semaphore>>,
    uri: Uri,
) -> Result<Response, Problem> {
    let arrived = lock::now();
    let name = name(&uri)?;
    let (wish, wait) = wish(&uri)?;
    let permit = permits.try_acquire_owned().map_err(|_| {
        unavailable(format!("{MAX_WAITING} requests already wait for locks at this node"))
    })?;
    let asked = name.clone();
    let joined = clients.with(move |client| {
        // This also tells the epoch, and saves a client that polls from writing to the log.
        let is_taken = client.lines(Some(&asked))?.first().and_then(holder).is_some();
        let Some(epoch) = client.epoch() else { return Err(StoreError::FormedAnew) };
        if is_taken && wait.is_zero() {
            return Ok(None);
        }
        Ok(Some((Waiter(Some((client.stand_in_line(&asked, &wish)?, permit))), epoch)))
    });
    let Some((waiter, epoch)) = joined.await? else { return Err(not_free()) };
    let (claim, held) = waiter.wait(epoch, wait).await?;
    // The client counts from before its request, on a clock that may run slower than ours.
    let waited = held.since.saturating_sub(arrived);
    let valid = held.until.saturating_sub(arrived).saturating_sub(waited / 50);
    let (claim, valid) = (claim.to_string(), milliseconds(valid));
    let granted = json!({ "lock": name, "token": held.token, "claim": claim, "valid_ms": valid });
    Ok(object(StatusCode::OK, &granted))
}

async fn renew(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let (name, claim) = (name(&uri)?, claim(&uri)?);
    let asked = name.clone();
    let until = clients.with(move |client| client.renew_claim(&asked, claim)).await?;
    let valid = milliseconds(until.map_or(Duration::ZERO, Until::left));
    if valid == 0 {
        return Err(Problem::new(StatusCode::NOT_FOUND, "the lock is lost: stop using it"));
    }
    Ok(object(StatusCode::OK, &json!({ "lock": name, "valid_ms": valid })))
}

async fn release(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let (name, claim) = (name(&uri)?, claim(&uri)?);
    let asked = name.clone();
    let was_held = clients.change(move |client| client.release_claim(&asked, claim)).await?;
    Ok(object(StatusCode::OK, &json!({ "lock": name, "was_held": was_held })))
}

/// A place in line, which is given up when its request ends or its client disconnects.
struct Waiter(Option<(Place, OwnedSemaphorePermit)>);

impl Waiter {
    async fn wait(self, epoch: Epoch, wait: Duration) -> Result<(Claim, lock::Held), Problem> {
        let started = Instant::now();
        while let Some((place, _)) = &self.0 {
            let is_over = started.elapsed() >= wait;
            match place.stand() {
                Stand::Held(held) => {
                    if let Some(claim) = place.detach(epoch) {
                        return Ok((claim, held));
                    }
                }
                Stand::Refused(refusal) => return Err(StoreError::Refused(refusal).into()),
                Stand::Waiting { .. } if is_over => return Err(not_free()),
                Stand::Closed { longest } if is_over => {
                    let seconds = longest.as_secs() + 1;
                    return Err(unavailable(format!(
                        "a new cluster grants no lock for another {seconds}s"
                    )));
                }
                Stand::Coming if started.elapsed() >= wait + JOIN_TIMEOUT => break,
                Stand::Lost(_) | Stand::Left => break,
                Stand::Coming | Stand::Waiting { .. } | Stand::Closed { .. } => {}
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(unavailable("the cluster did not answer in time".to_owned()))
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        // Dropping a place waits for the cluster, which the thread that serves connections must not.
        let place = self.0.take();
        if tokio::runtime::Handle::try_current().is_ok() {
            spawn_blocking(move || drop(place));
        }
    }
}

fn name(uri: &Uri) -> Result<String, Problem> {
    let name = decode(uri.path().strip_prefix("/v1/locks/").unwrap_or_default())?;
    let is_valid = |name: &String| Contender::new(name, "", 0, MAX_HOLD).is_some();
    let invalid = || Problem::bad("a lock's name is 1 to 128 bytes of UTF-8, without a zero byte");
    String::from_utf8(name).ok().filter(is_valid).ok_or_else(invalid)
}

/// How to stand in line, and for how long.
fn wish(uri: &Uri) -> Result<(Wish, Duration), Problem> {
    let mut parameters = Parameters::of(uri)?;
    let who = parameters.take("who").unwrap_or_else(|| b"an HTTP client".to_vec());
    let ttl = parameters.span("ttl")?.unwrap_or(MAX_HOLD);
    let wait = parameters.span("wait")?.unwrap_or_default();
    parameters.end()?;
    if !(MIN_HOLD..=MAX_HOLD).contains(&ttl) {
        return Err(Problem::bad(format!("ttl must be {MIN_HOLD:?} to {MAX_HOLD:?}")));
    }
    if wait > MAX_WAIT {
        return Err(Problem::bad(format!("wait must be at most {MAX_WAIT:?}")));
    }
    Ok((Wish::new().who(String::from_utf8_lossy(&who)).span(ttl), wait))
}

fn claim(uri: &Uri) -> Result<Claim, Problem> {
    let mut parameters = Parameters::of(uri)?;
    let claim = parameters.take("claim").unwrap_or_default();
    parameters.end()?;
    String::from_utf8_lossy(&claim).parse().map_err(|error| {
        Problem::bad(format!("pass the claim that came with the lock, as ?claim=CLAIM: {error}"))
    })
}

fn not_free() -> Problem {
    Problem::new(StatusCode::CONFLICT, "the lock is not free: retry, or queue with ?wait=30s")
}

fn unavailable(why: String) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, why + "; the lock was not taken")
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Each takes two threads and two sockets.
const MAX_WAITING: usize = 64;
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// How long the cluster may take to tell a place where it stands.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
