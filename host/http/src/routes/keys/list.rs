//! `/v1/kv`: lists the keys with a prefix. A long list is streamed, so only part of it is in
//! memory.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use coracle::Epoch;
use coracle_store::{Client, Content, Item, StoreError, Version, json};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, try_unfold};

use crate::clients::{Clients, RequestError};
use crate::reply::Problem;
use crate::routes::parameters::{Parameters, checked};

/// The unsent part of a list.
struct Rest {
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    /// The maximum number of further keys.
    most: usize,
    with_values: bool,
    at_hand: VecDeque<Item>,
    /// Whether no keys follow the buffered ones.
    is_last: bool,
    is_begun: bool,
    is_ended: bool,
    /// The epoch of the first keys. Other clients may read later parts.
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
        return Err(Problem::bad("the parameter limit is 1 at least"));
    }
    let is_whole = limit.is_none() && after.is_none();
    let most = limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    let mut rest = Rest {
        prefix,
        after,
        most,
        with_values,
        at_hand: VecDeque::new(),
        is_last: false,
        is_begun: false,
        is_ended: false,
        epoch: None,
    };
    let first = clients.with(move |client| {
        let next = rest.begin(client, is_whole)?;
        Ok((next, rest.part(client)?, rest))
    });
    let (next, first, rest) = first.await?;
    let tag = HeaderValue::try_from(Version { number: next, epoch: rest.epoch }.to_string());
    let body = if rest.is_ended {
        Body::from(first)
    } else {
        let others = try_unfold((clients, rest), |(clients, mut rest)| async move {
            if rest.is_ended {
                return Ok(None);
            }
            let part = clients.with(move |client| Ok((rest.part(client)?, rest))).await;
            // Closing the connection is the only way left to report it.
            let (part, rest) =
                part.map_err(|trouble: RequestError| io::Error::other(format!("{trouble:?}")))?;
            Ok(Some((part, (clients, rest))))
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

impl Rest {
    /// Fetches the first keys, and returns the first version that they may not reflect. A short
    /// list is a consistent snapshot.
    fn begin(&mut self, client: &mut Client, is_whole: bool) -> Result<u64, StoreError> {
        // An empty listing reveals the current version.
        let now = client.outline(UNLIKELY, |_| ())?.next().version;
        self.epoch = client.epoch();
        self.fetch(client)?;
        if !is_whole || !self.is_last {
            return Ok(now);
        }
        let all = client.outline(&self.prefix, |_| ())?;
        let next = all.next().version;
        self.at_hand = all.items.into();
        Ok(next)
    }

    fn fetch(&mut self, client: &mut Client) -> Result<(), StoreError> {
        let most = self.most.min(PAGE);
        let page = client.page(&self.prefix, self.after.as_deref(), most)?;
        self.check_epoch(client)?;
        self.most -= page.items.len();
        self.is_last = page.is_last || self.most == 0;
        self.after = page.items.last().map(|item| item.key.clone()).or(self.after.take());
        self.at_hand = page.items.into();
        Ok(())
    }

    fn check_epoch(&self, client: &Client) -> Result<(), StoreError> {
        if client.epoch() == self.epoch { Ok(()) } else { Err(StoreError::FormedAnew) }
    }

    /// Renders the next part of the body.
    fn part(&mut self, client: &mut Client) -> Result<Vec<u8>, StoreError> {
        let mut text = Vec::new();
        while text.len() < PART {
            let Some(item) = self.at_hand.pop_front() else {
                if self.is_last {
                    text.extend(if self.is_begun { &b"\n]\n"[..] } else { b"[]\n" });
                    self.is_ended = true;
                    break;
                }
                self.fetch(client)?;
                continue;
            };
            let Some(item) = self.completed(item, client)? else { continue };
            text.extend(if self.is_begun { b",\n" } else { b"[\n" });
            text.extend(
                json::tagged(json::item(&item, self.with_values), self.epoch)
                    .to_string()
                    .into_bytes(),
            );
            self.is_begun = true;
        }
        Ok(text)
    }

    /// Fetches a key's long value. If that version is gone, it returns the current one, or `None`
    /// if the key was deleted.
    fn completed(&self, mut item: Item, client: &mut Client) -> Result<Option<Item>, StoreError> {
        if !self.with_values || item.value.whole().is_some() {
            return Ok(Some(item));
        }
        let mut found = client.read_at(&item.key, item.version)?;
        if found.is_none() {
            found = client.read_at(&item.key, 0)?;
        }
        self.check_epoch(client)?;
        let Some(found) = found else { return Ok(None) };
        (item.version, item.value) = (found.version, Content::Whole(found.value));
        Ok(Some(item))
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
/// A prefix that no UTF-8 key has.
const UNLIKELY: [u8; 16] = [0xff; 16];
