//! `/v1/watch`: changes as server-sent events, each once and in order. A client that reconnects
//! resumes where it was.

mod long;
mod source;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use coracle::Epoch;
use coracle_store::internal::{CommandError, json};
use coracle_store::{Content, Event, EventKind, StoreError, Version};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, unfold};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::clients::{Clients, RequestError};
use crate::reply::Problem;
use crate::routes::events::{self, LAST_ID, RETRY_MS, comment};
use crate::routes::parameters::{Parameters, checked, number, version};
use long::LongEvents;
use source::{Source, Target, Update};

/// The state that a gateway's watches share.
pub struct Watches {
    limit: usize,
    permits: Arc<Semaphore>,
    long: LongEvents,
}

/// A client's progress: it has seen all changes before this version, and some of this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    version: u64,
    /// The number of changes of this version that it has seen.
    seen: u32,
}

/// The response to one watch.
struct EventStream {
    clients: Arc<Clients>,
    watches: Arc<Watches>,
    source: Source,
    position: Position,
    /// The number of changes to skip, because the client saw them before it reconnected.
    skipped: u32,
    /// The second half of an event with a long value.
    rest: Option<Bytes>,
    is_ended: bool,
}

impl Watches {
    pub fn new(has_member: bool) -> Arc<Self> {
        let limit = if has_member { MAX_WATCHES } else { MAX_SESSION_WATCHES };
        let permits = Arc::new(Semaphore::new(limit));
        Arc::new(Self { limit, permits, long: LongEvents::default() })
    }
}

pub async fn watch(
    State(clients): State<Arc<Clients>>,
    Extension(watches): Extension<Arc<Watches>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    events::respond(&headers, start(clients, watches, &uri, &headers).await)
}

async fn start(
    clients: Arc<Clients>,
    watches: Arc<Watches>,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Body, Problem> {
    let (target, seen) = parse(uri, headers)?;
    let permit = Arc::clone(&watches.permits).try_acquire_owned().map_err(|_| {
        let why = format!("this node's {} watches are all in use: try another node", watches.limit);
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })?;
    let source = Source::open(&clients, target, permit).await.map_err(|error| match error {
        RequestError::Store(CommandError { error: StoreError::FormedAnew, .. }) => Problem::new(
            StatusCode::GONE,
            "the cluster has not reached that version, or was formed again: list the keys, and \
             watch from there",
        ),
        RequestError::Store(CommandError { error: error @ StoreError::OtherEpoch, .. }) => {
            Problem::new(StatusCode::GONE, error.to_string())
        }
        other => other.into(),
    })?;
    let position = Position { version: source.start, seen };
    let first = format!("retry: {RETRY_MS}\nid: {}\n\n", position.id(source.epoch));
    let (skipped, rest, is_ended) = (seen, None, false);
    let stream = EventStream { clients, watches, source, position, skipped, rest, is_ended };
    let events = unfold(stream, |mut stream| async { Some((stream.next().await?, stream)) });
    Ok(Body::from_stream(iter([first.into()]).chain(events).map(Ok::<Bytes, Infallible>)))
}

/// Parses what to watch, and how many changes of the first version the client has seen.
fn parse(uri: &Uri, headers: &HeaderMap) -> Result<(Target, u32), Problem> {
    let mut parameters = Parameters::of(uri)?;
    let key = parameters.take("key").map(checked).transpose()?;
    let prefix = parameters.take("prefix").map(checked).transpose()?;
    let from = parameters.version("from")?;
    parameters.end()?;
    if key.is_some() && prefix.is_some() {
        return Err(Problem::bad("watch a key or a prefix, not both"));
    }
    let last = headers.get(LAST_ID).filter(|id| !id.is_empty());
    let invalid = || Problem::bad("Last-Event-ID is not the id of an event");
    let last = last.map(|id| Position::read(id.as_bytes()).ok_or_else(invalid)).transpose()?;
    let (from, seen) = last.map_or((from, 0), |(Position { version, seen }, epoch)| {
        (Some(Version { number: version, epoch }), seen)
    });
    let is_prefix = key.is_none();
    Ok((Target { key: key.or(prefix).unwrap_or_default(), is_prefix, from }, seen))
}

impl EventStream {
    /// The next chunk. The stream ends when history is lost or the cluster is unreachable.
    async fn next(&mut self) -> Option<Bytes> {
        if self.is_ended || self.rest.is_some() {
            return self.rest.take();
        }
        let error = match self.advance().await {
            Ok(chunk) => return Some(chunk.into()),
            Err(error) => error,
        };
        self.is_ended = true;
        // An open stream would look like "no changes". The client resumes, perhaps elsewhere.
        if let StoreError::Failure(_) = error {
            return Some(comment("the cluster does not answer").into());
        }
        let mut data = json!({ "error": error.to_string() });
        if let StoreError::Forgotten { from } = error {
            data["from"] = from.into();
        }
        Some(format!("event: forgotten\ndata: {data}\n\n").into())
    }

    async fn advance(&mut self) -> Result<String, StoreError> {
        let epoch = self.source.epoch;
        let event = loop {
            match self.source.next().await? {
                Update::Changed(event) if self.is_new(&event) => break event,
                Update::Changed(_) => {}
                Update::Quiet(next) => return Ok(self.keep_alive(next)),
            }
        };
        let id = self.position.id(epoch);
        match (&event.what, self.clients.local()) {
            (EventKind::Set(Content::Long(_)), Some(local)) => {
                let data = self.watches.long.render(local, &self.clients.streams, epoch, &event);
                self.rest = Some(data.await?);
                Ok(format!("id: {id}\n"))
            }
            _ => Ok(format!("id: {id}\n{}", data(&event, epoch))),
        }
    }

    /// Advances past a change, and returns whether the client has yet to see it.
    const fn is_new(&mut self, event: &Event) -> bool {
        if event.version != self.position.version {
            (self.position, self.skipped) = (Position { version: event.version, seen: 0 }, 0);
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return false;
        }
        self.position.seen += 1;
        true
    }

    /// Shows that the connection is alive. It also moves the client past changes to other keys,
    /// which may have left the history by the time it reconnects.
    fn keep_alive(&mut self, next: Option<u64>) -> String {
        let Some(version) = next.filter(|next| *next > self.position.version) else {
            return ":\n\n".to_owned();
        };
        (self.position, self.skipped) = (Position { version, seen: 0 }, 0);
        format!("id: {}\n\n", self.position.id(self.source.epoch))
    }
}

/// The `data` line that ends an event.
fn data(event: &Event, epoch: Epoch) -> String {
    format!("data: {}\n\n", json::tagged(json::event(event), Some(epoch)))
}

impl Position {
    fn id(self, epoch: Epoch) -> String {
        let (version, seen) = (Version { number: self.version, epoch: Some(epoch) }, self.seen);
        if seen == 0 { version.to_string() } else { format!("{version}.{seen}") }
    }

    fn read(id: &[u8]) -> Option<(Self, Option<Epoch>)> {
        let mut parts = id.splitn(2, |byte| *byte == b'.');
        let Version { number: version, epoch } = version(parts.next()?)?;
        let seen = parts.next().map_or(Some(0), |seen| u32::try_from(number(seen)?).ok())?;
        Some((Self { version, seen }, epoch))
    }
}

const MAX_WATCHES: usize = 10_000;
/// Without a local member, each watch takes a thread and two sockets.
const MAX_SESSION_WATCHES: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_position_after_its_event() {
        for position in [Position { version: 12, seen: 0 }, Position { version: 12, seen: 3 }] {
            assert_eq!(
                Position::read(position.id(Epoch(7)).as_bytes()),
                Some((position, Some(Epoch(7))))
            );
        }
        assert_eq!(Position::read(b"12.3"), Some((Position { version: 12, seen: 3 }, None)));
        for id in ["", ".", "1.", ".1", "1.2.3", "-1", "1.99999999999"] {
            assert_eq!(Position::read(id.as_bytes()), None, "{id}");
        }
    }
}
