//! `/v1/watch`: changes as server-sent events, each once and in order. A browser that has lost its connection
//! goes on where it was.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use coracle::Epoch;
use coracle_store::{Event, StoreError, Version, Watch, json};
use futures_util::stream::unfold;
use serde_json::json;
use tokio::sync::mpsc::{Sender, channel};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::clients::{Clients, RequestError};
use crate::reply::Problem;
use crate::routes::events::{self, LAST_ID, RETRY_MS, comment};
use crate::routes::parameters::{Parameters, checked, number, version};

/// How far a client has been told: what it has seen of this version, and all before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    version: u64,
    /// How many changes of this version it knows.
    known: u32,
}

/// A watch in a thread of its own, and its client.
struct Teller {
    watch: Watch,
    position: Position,
    /// How many changes of the first version are not told again.
    skipped: u32,
    client: Sender<String>,
    _permit: SemaphorePermit<'static>,
}

pub async fn watch(State(clients): State<Arc<Clients>>, uri: Uri, headers: HeaderMap) -> Response {
    events::respond(&headers, start(&clients, &uri, &headers).await)
}

async fn start(clients: &Arc<Clients>, uri: &Uri, headers: &HeaderMap) -> Result<Body, Problem> {
    let mut parameters = Parameters::of(uri)?;
    let key = parameters.take("key").map(checked).transpose()?;
    let prefix = parameters.take("prefix").map(checked).transpose()?;
    let from = parameters
        .version("from")?
        .map(|from| (Position { version: from.number, known: 0 }, from.epoch));
    parameters.end()?;
    if key.is_some() && prefix.is_some() {
        return Err(Problem::bad("watch a key or a prefix, not both"));
    }
    let last = headers.get(LAST_ID).filter(|id| !id.is_empty());
    let wrong = || Problem::bad("Last-Event-ID is not the id of an event");
    let last = last.map(|id| Position::read(id.as_bytes()).ok_or_else(wrong)).transpose()?;
    let from = last.or(from);
    let permit = WATCHES.try_acquire().map_err(|_| {
        let why = format!("this node's {MAX_WATCHES} watches are taken: ask another one");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })?;
    let begun = clients.with(move |client| {
        let is_prefix = key.is_none();
        let key = key.or(prefix).unwrap_or_default();
        let mut watch = match from {
            Some((position, epoch)) => {
                client.watch_from(key, is_prefix, Version { number: position.version, epoch })?
            }
            None => client.watch(key, is_prefix, None)?,
        };
        // What is forgotten is better said before anything else.
        let first = if from.is_some() { watch.next_within(FIRST_LOOK) } else { Ok(None) };
        match first {
            Ok(first) => Ok((watch, first)),
            Err(StoreError::Failure(_)) => Ok((watch, None)),
            Err(error) => Err(error),
        }
    });
    let (watch, first) = begun.await.map_err(|trouble| match trouble {
        RequestError::Store(StoreError::FormedAnew, _) => Problem::new(
            StatusCode::GONE,
            "the cluster has not got to that version, or was formed anew: list the keys, and watch from there",
        ),
        RequestError::Store(error @ StoreError::OtherEpoch, _) => Problem::new(StatusCode::GONE, error.to_string()),
        other => other.into(),
    })?;
    let position = from.map_or_else(
        || Position { version: watch.next_cursor().version, known: 0 },
        |(position, _)| position,
    );
    let (client, told) = channel(1);
    let skipped = position.known;
    let mut teller = Teller { watch, position, skipped, client, _permit: permit };
    thread::Builder::new()
        .name("watch".to_owned())
        .stack_size(STACK)
        .spawn(move || teller.tell(first))
        .map_err(|error| {
            let why = format!("no thread for a watch: {error}");
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
        })?;
    let events = unfold(told, |mut told| async move {
        let text = told.recv().await?;
        Some((Ok::<_, io::Error>(text), told))
    });
    Ok(Body::from_stream(events))
}

impl Teller {
    /// Streams changes until the client disconnects, history is lost, or the cluster is unreachable.
    fn tell(&mut self, first: Option<Event>) {
        if !self.send(format!("retry: {RETRY_MS}\nid: {}\n\n", self.id())) {
            return;
        }
        let mut next = Ok(first);
        loop {
            let text = match next {
                Ok(Some(event)) => self.event(&event),
                Ok(None) => Some(self.silence()),
                // An open stream would look like "no changes". The client resumes, perhaps elsewhere.
                Err(StoreError::Failure(_)) => {
                    self.send(comment("the cluster does not answer"));
                    return;
                }
                Err(error) => {
                    let mut data = json!({ "error": error.to_string() });
                    if let StoreError::Forgotten { from } = error {
                        data["from"] = from.into();
                    }
                    self.send(format!("event: forgotten\ndata: {data}\n\n"));
                    return;
                }
            };
            if text.is_some_and(|text| !self.send(text)) {
                return;
            }
            next = self.watch.next_within(SILENCE);
        }
    }

    /// What is told of a change, if the client does not know it.
    fn event(&mut self, event: &Event) -> Option<String> {
        if event.version != self.position.version {
            (self.position, self.skipped) = (Position { version: event.version, known: 0 }, 0);
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        self.position.known += 1;
        let data = json::tagged(json::event(event), Some(self.watch.epoch()));
        Some(format!("id: {}\ndata: {data}\n\n", self.id()))
    }

    /// Shows that the connection is alive, and how far the changes have come that were not for this client: they
    /// may be forgotten when it asks again.
    fn silence(&mut self) -> String {
        let next = self.watch.next_cursor();
        if next.skip > 0 || next.version <= self.position.version {
            return ":\n\n".to_owned();
        }
        (self.position, self.skipped) = (Position { version: next.version, known: 0 }, 0);
        format!("id: {}\n\n", self.id())
    }

    fn id(&self) -> String {
        self.position.id(self.watch.epoch())
    }

    /// Waits until there is room for it. False if the client has gone; one that takes nothing is closed.
    fn send(&self, text: String) -> bool {
        self.client.blocking_send(text).is_ok()
    }
}

impl Position {
    fn id(self, epoch: Epoch) -> String {
        let (version, known) = (Version { number: self.version, epoch: Some(epoch) }, self.known);
        if known == 0 { version.to_string() } else { format!("{version}.{known}") }
    }

    /// The ids of earlier releases have no epoch.
    fn read(id: &[u8]) -> Option<(Self, Option<Epoch>)> {
        let mut parts = id.splitn(2, |byte| *byte == b'.');
        let Version { number: version, epoch } = version(parts.next()?)?;
        let known = parts.next().map_or(Some(0), |known| u32::try_from(number(known)?).ok())?;
        Some((Self { version, known }, epoch))
    }
}

/// Each takes a thread, two sockets and a connection.
const MAX_WATCHES: usize = 200;
static WATCHES: Semaphore = Semaphore::const_new(MAX_WATCHES);
const STACK: usize = 256 << 10;
/// How long the first changes are waited for when there may be some.
const FIRST_LOOK: Duration = Duration::from_millis(200);
/// After this time without a change the client is told so.
const SILENCE: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_place_behind_its_event() {
        for position in [Position { version: 12, known: 0 }, Position { version: 12, known: 3 }] {
            assert_eq!(
                Position::read(position.id(Epoch(7)).as_bytes()),
                Some((position, Some(Epoch(7))))
            );
        }
        assert_eq!(Position::read(b"12.3"), Some((Position { version: 12, known: 3 }, None)));
        for id in ["", ".", "1.", ".1", "1.2.3", "-1", "1.99999999999"] {
            assert_eq!(Position::read(id.as_bytes()), None, "{id}");
        }
    }
}
