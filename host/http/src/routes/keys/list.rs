//! `/v1/kv`: lists or deletes the keys with a prefix. A long list is streamed, so only part of it
//! is in memory.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use coracle::Epoch;
use coracle_store::internal::{Entries, Entry, Transport as _, json, operations};
use coracle_store::{Change, StoreError, Version};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, try_unfold};

use super::change::{commit, respond};
use crate::budget::{BUFFER_BYTES, JSON_EXPANSION, Reservation};
use crate::clients::{Clients, RequestError};
use crate::reply::Problem;
use crate::routes::parameters::{Parameters, checked};

/// The unsent part of a list.
struct Rest {
    clients: Arc<Clients>,
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    /// The maximum number of further keys.
    limit: usize,
    with_values: bool,
    buffered: VecDeque<Entry>,
    /// Counts the long values of the buffered keys.
    reservation: Reservation,
    /// Whether the first page is the whole list, which must then show one state.
    is_snapshot: bool,
    /// Whether no keys follow the buffered ones.
    is_last: bool,
    is_begun: bool,
    is_ended: bool,
    /// The epoch of the first keys, which all later ones must share.
    epoch: Option<Epoch>,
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
    let mut rest = Rest {
        clients,
        prefix,
        after,
        limit: limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX)),
        with_values,
        buffered: VecDeque::new(),
        reservation: Reservation::default(),
        is_snapshot: false,
        is_last: false,
        is_begun: false,
        is_ended: false,
        epoch: None,
    };
    let next = rest.fetch().await?;
    let first = rest.part().await?;
    let tag = HeaderValue::try_from(Version { number: next, epoch: rest.epoch }.to_string());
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

impl Rest {
    /// Buffers the next page, and returns the first version that it may not reflect.
    async fn fetch(&mut self) -> Result<u64, RequestError> {
        let most = self.limit.min(PAGE);
        self.reservation = Reservation::default();
        let (Entries { entries, is_last, next, epoch }, reservation) = self.page(most).await?;
        if *self.epoch.get_or_insert(epoch) != epoch {
            return Err(StoreError::FormedAnew.into());
        }
        self.is_snapshot = self.after.is_none() && is_last;
        self.limit -= entries.len();
        self.is_last = is_last || self.limit == 0;
        self.after = entries.last().map(|entry| entry.key.to_vec()).or(self.after.take());
        (self.buffered, self.reservation) = (entries.into(), reservation);
        Ok(next)
    }

    /// Reads up to `most` keys, with their long values if there is memory to keep those.
    async fn page(&self, most: usize) -> Result<(Entries, Reservation), RequestError> {
        let mut link = self.clients.link().await?;
        operations::need_versions(&mut link).await?;
        let (prefix, after) = (self.prefix.clone(), self.after.clone());
        let mut page =
            link.fetch(move |reader| reader.page(&prefix, after.as_deref(), most)).await?;
        let Some(reservation) = self.reserve_values(&page.entries) else {
            page.entries.iter_mut().filter(|it| it.is_long()).for_each(|it| it.value = None);
            return Ok((page, Reservation::default()));
        };
        let missing = page.entries.iter().filter(|it| it.value.is_none()).map(|it| it.length).sum();
        if missing == 0 {
            return Ok((page, reservation));
        }
        // A snapshot fails if a value is replaced before it is read, so it fetches them now.
        if self.after.is_none() && page.is_last && (..=BUFFER_BYTES).contains(&missing) {
            let prefix = self.prefix.clone();
            let all = link.fetch(move |reader| reader.list(&prefix)).await?;
            // Keys may have been added meanwhile.
            if all.entries.len() <= most {
                return Ok((all, reservation));
            }
        }
        Ok((page, Reservation::default()))
    }

    fn reserve_values(&self, entries: &[Entry]) -> Option<Reservation> {
        let bytes = entries.iter().filter(|it| it.is_long()).map(|it| it.length).sum();
        self.with_values.then(|| self.clients.listed.try_resize(Reservation::default(), bytes))?
    }

    /// Renders the next part of the body.
    async fn part(&mut self) -> Result<Bytes, RequestError> {
        let (mut text, mut reservation) = (Vec::new(), Reservation::default());
        while text.len() < PART {
            let Some(mut entry) = self.buffered.pop_front() else {
                if self.is_last {
                    text.extend(if self.is_begun { &b"\n]\n"[..] } else { b"[]\n" });
                    self.is_ended = true;
                    break;
                }
                self.fetch().await?;
                continue;
            };
            if self.with_values && entry.is_long() {
                // The text so far is short. Waiting with its reservation could deadlock.
                drop(reservation);
                reservation = self.clients.streams.reserve(JSON_EXPANSION * entry.length).await;
                if entry.value.is_none() {
                    let Some(whole) = self.complete(entry).await? else { continue };
                    entry = whole;
                }
            }
            text.extend(if self.is_begun { b",\n" } else { b"[\n" });
            let object = json::tagged(json::item(&entry.to_item(), self.with_values), self.epoch);
            text.extend(object.to_string().into_bytes());
            self.is_begun = true;
        }
        Ok(reservation.attach(text))
    }

    /// Fetches a key's long value. Returns `None` if the key was deleted meanwhile.
    async fn complete(&self, entry: Entry) -> Result<Option<Entry>, RequestError> {
        let (is_snapshot, epoch) = (self.is_snapshot, self.epoch);
        let mut link = self.clients.link().await?;
        let read = link.fetch(move |reader| {
            let stored = match reader.get(&entry.key, entry.version)? {
                Some(stored) => Some(stored),
                // A later value would show part of a transaction.
                None if is_snapshot => return Err(StoreError::Restless),
                None => reader.get(&entry.key, 0)?,
            };
            if Some(reader.epoch()) == epoch { Ok(stored) } else { Err(StoreError::FormedAnew) }
        });
        Ok(read.await?.map(Entry::from))
    }
}

/// The version to watch from, to miss no change.
const NEXT: HeaderName = HeaderName::from_static("coracle-next");
/// That version with its epoch.
const NEXT_TAG: HeaderName = HeaderName::from_static("coracle-next-tag");
/// The number of keys fetched at a time.
const PAGE: usize = 1000;
/// The target size of one part of the body.
const PART: usize = 32 << 10;
