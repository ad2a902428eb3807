//! `/v1/kv`: the keys with a prefix. A long list is read while it is sent, so that no more than a part of it is
//! here at a time.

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

use crate::clients::{Clients, Trouble};
use crate::reply::Problem;
use crate::routes::parameters::{Parameters, checked};

/// What is left of a list.
struct Rest {
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    /// How many keys are wanted at most.
    most: usize,
    with_values: bool,
    at_hand: VecDeque<Item>,
    /// Whether there are no keys behind those at hand.
    is_last: bool,
    is_begun: bool,
    is_ended: bool,
    /// That of the first keys. Later parts may be read by other clients.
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
            // The end of the connection is all that can still tell of it.
            let (part, rest) =
                part.map_err(|trouble: Trouble| io::Error::other(format!("{trouble:?}")))?;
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
    /// Gets the first keys, and the version from which on changes may not be among them. If there are few keys, all
    /// are as of one version.
    fn begin(&mut self, client: &mut Client, is_whole: bool) -> Result<u64, StoreError> {
        // The shortest list says at which version the cluster is.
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

    /// The next part of the text.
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

    /// The same key with its whole value. One that has been replaced and forgotten meanwhile comes with its new
    /// version, and none if it is gone.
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

/// The version from which on changes are to be watched to miss none.
const NEXT: HeaderName = HeaderName::from_static("coracle-next");
/// The same with its epoch.
const NEXT_TAG: HeaderName = HeaderName::from_static("coracle-next-tag");
/// How many keys are asked for at a time.
const PAGE: usize = 1000;
/// How long a part of the text is, but for a longer value.
const PART: usize = 32 << 10;
/// No text begins with this.
const UNLIKELY: [u8; 16] = [0xff; 16];
