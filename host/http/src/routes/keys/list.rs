//! `/v1/kv`: lists or deletes the keys with a prefix. A list shows one state, and is rendered
//! while it is sent.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use coracle::Epoch;
use coracle_store::internal::{Entries, Entry, Span, Transport as _, json, operations};
use coracle_store::{Change, StoreError, Version};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, try_unfold};
use tokio::task::yield_now;

use super::change::{commit, respond};
use crate::budget::{BUFFER_BYTES, JSON_EXPANSION, Reservation};
use crate::clients::{Clients, RequestError, queue_for};
use crate::reply::Problem;
use crate::routes::parameters::{Parameters, checked};

/// The keys that a request asks for.
#[derive(Clone)]
struct Selection {
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    limit: usize,
    with_values: bool,
}

/// Keys as of one version.
struct Snapshot {
    entries: VecDeque<Entry>,
    /// The first version that they do not reflect.
    next: u64,
    epoch: Epoch,
}

/// The unsent part of a list.
struct ListBody {
    clients: Arc<Clients>,
    with_values: bool,
    snapshot: Snapshot,
    /// Count the keys of a long list, and the long values.
    _reservations: [Reservation; 2],
    has_started: bool,
    is_ended: bool,
}

pub async fn list(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let mut parameters = Parameters::of(&uri)?;
    let prefix = checked(parameters.take("prefix").unwrap_or_default())?;
    let after = parameters.take("after").map(checked).transpose()?;
    let limit = parameters.number("limit")?;
    let with_values = !parameters.flag("keys")?;
    parameters.end()?;
    if limit == Some(0) {
        return Err(Problem::bad("the parameter limit must be at least 1"));
    }
    let limit = limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    let mut rest = ListBody::new(clients, &Selection { prefix, after, limit, with_values }).await?;
    let Snapshot { next, epoch, .. } = rest.snapshot;
    let first = rest.part().await?;
    let tag = HeaderValue::try_from(Version { number: next, epoch: Some(epoch) }.to_string());
    let body = if rest.is_ended {
        Body::from(first)
    } else {
        let others = try_unfold(rest, |mut rest| async move {
            if rest.is_ended {
                return Ok(None);
            }
            // Closing the connection is the only way left to report an error.
            let part = rest.part().await.map_err(|error| io::Error::other(format!("{error:?}")))?;
            Ok(Some((part, rest)))
        });
        Body::from_stream(iter([Ok::<_, io::Error>(first)]).chain(others))
    };
    let kind = HeaderValue::from_static("application/json");
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (NEXT, next.into()),
    ];
    let mut response = (headers, body).into_response();
    response.headers_mut().extend(tag.map(|tag| (NEXT_TAG, tag)));
    Ok(response)
}

/// Deletes all keys with a prefix, atomically.
pub async fn delete(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let mut parameters = Parameters::of(&uri)?;
    let prefix = parameters.take("prefix").unwrap_or_default();
    parameters.end()?;
    let change = Change::new().delete_prefix(deletable(prefix)?);
    Ok(respond(&commit(&clients, change, &[]).await?))
}

/// Rejects the empty prefix, so that an unset variable in a script cannot empty the store.
pub fn deletable(prefix: Vec<u8>) -> Result<Vec<u8>, Problem> {
    if prefix.is_empty() {
        return Err(Problem::bad("the prefix to delete must not be empty; nothing happened"));
    }
    checked(prefix)
}

impl Selection {
    /// Reads up to `most` of its keys.
    async fn read(
        &self,
        clients: &Clients,
        most: usize,
        has_long_values: bool,
    ) -> Result<Snapshot, RequestError> {
        let mut link = clients.link().await?;
        operations::need_versions(&mut link).await?;
        let Self { prefix, after, .. } = self.clone();
        let read = link.fetch(move |reader| {
            reader.list(Span { prefix: &prefix, after: after.as_deref(), most }, has_long_values)
        });
        let Entries { entries: frozen, next, epoch } = read.await?;
        // Copy the entries, or a slow client would pin the whole old state of the store.
        let mut entries = VecDeque::new();
        for entry in frozen {
            entries.push_back(entry);
            if entries.len().is_multiple_of(4 * SHORT_KEYS) {
                yield_now().await;
            }
        }
        Ok(Snapshot { entries, next, epoch })
    }
}

impl Snapshot {
    fn bytes(&self, of: impl Fn(&Entry) -> usize) -> usize {
        self.entries.iter().map(of).sum()
    }
}

impl ListBody {
    async fn new(clients: Arc<Clients>, selection: &Selection) -> Result<Self, RequestError> {
        let (mut most, mut for_keys) =
            (selection.limit.min(SHORT_KEYS + 1), Reservation::default());
        let mut snapshot = selection.read(&clients, most, false).await?;
        if snapshot.entries.len() > SHORT_KEYS {
            drop(snapshot);
            // Its size is not known yet.
            (most, for_keys) = (selection.limit, queue_for(&clients.long_lists, usize::MAX).await?);
            snapshot = selection.read(&clients, most, false).await?;
            let short = |it: &Entry| if it.is_long() { 0 } else { it.length };
            for_keys.shrink_to(snapshot.bytes(|it| ENTRY_OVERHEAD + it.key.len() + short(it)));
        }
        let long = snapshot.bytes(|it| if it.is_long() { it.length } else { 0 });
        let missing = snapshot.bytes(|it| if it.value.is_none() { it.length } else { 0 });
        let reserve = || clients.listed.try_resize(Reservation::default(), long);
        let for_values = (selection.with_values && missing <= BUFFER_BYTES).then(reserve).flatten();
        if for_values.is_none() {
            snapshot.entries.iter_mut().filter(|it| it.is_long()).for_each(|it| it.value = None);
        } else if missing > 0 {
            // The list fails if a value is gone before it is read, so it fetches them now.
            let whole = selection.read(&clients, most, true).await?;
            // A short list may have grown beyond the keys that were asked for.
            if whole.entries.len() < most || most == selection.limit {
                snapshot = whole;
            }
        }
        Ok(Self {
            clients,
            with_values: selection.with_values,
            snapshot,
            _reservations: [for_keys, for_values.unwrap_or_default()],
            has_started: false,
            is_ended: false,
        })
    }

    /// Renders the next part of the body.
    async fn part(&mut self) -> Result<Bytes, RequestError> {
        let (mut text, mut reservation) = (Vec::new(), Reservation::default());
        while text.len() < PART_BYTES {
            let Some(mut entry) = self.snapshot.entries.pop_front() else {
                text.extend(if self.has_started { &b"\n]\n"[..] } else { b"[]\n" });
                self.is_ended = true;
                break;
            };
            if self.with_values && entry.is_long() {
                // The text so far is short. Waiting with its reservation could deadlock.
                drop(reservation);
                reservation = self.clients.streams.reserve(JSON_EXPANSION * entry.length).await;
                if entry.value.is_none() {
                    entry = self.complete(entry).await?;
                }
            }
            text.extend(if self.has_started { b",\n" } else { b"[\n" });
            let object = json::tagged(
                json::item(&entry.to_item(), self.with_values),
                Some(self.snapshot.epoch),
            );
            text.extend(object.to_string().into_bytes());
            self.has_started = true;
        }
        Ok(reservation.attach(text))
    }

    /// Fetches the long value that a key had in the snapshot.
    async fn complete(&self, entry: Entry) -> Result<Entry, RequestError> {
        let epoch = self.snapshot.epoch;
        let mut link = self.clients.link().await?;
        let read = link.fetch(move |reader| {
            // A later value would show part of a transaction.
            let stored = reader.get(&entry.key, entry.version)?.ok_or(StoreError::Restless)?;
            if reader.epoch() == epoch { Ok(stored) } else { Err(StoreError::FormedAnew) }
        });
        Ok(read.await?.into())
    }
}

/// The version to watch from, to miss no change.
const NEXT: HeaderName = HeaderName::from_static("coracle-next");
/// That version with its epoch.
const NEXT_TAG: HeaderName = HeaderName::from_static("coracle-next-tag");
/// A list of up to this many keys never waits for memory to keep them.
const SHORT_KEYS: usize = 1000;
/// An entry, and the headers of its two allocations.
const ENTRY_OVERHEAD: usize = size_of::<Entry>() + 32;
/// The target size of one part of the body.
const PART_BYTES: usize = 32 << 10;
