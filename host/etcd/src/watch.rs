//! The Watch service: the watches of one stream.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use coracle::Epoch;
use coracle_store::internal::mvcc::{Archive, KeyRange, Keyspace as _, RevisionError, Update};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream, Fuse, ReadyChunks};
use prost::Message as _;
use tokio::select;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Code;

use crate::error::{self, Error, Result};
use crate::feed::{Delivery, Feed, Mailbox, Subscription};
use crate::member::EtcdApi;
use crate::messages::{Event, KeyValue, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::quota::{MAX_WATCHES, Quota, Ticket};
use crate::range::{key_range, positive};
use crate::share::{Share, Size};
use crate::turns::Searcher;

type Requests = BoxStream<'static, Result<WatchRequest>>;

struct Stream {
    member: Arc<EtcdApi>,
    quota: Quota,
    /// The memory of the events in `output`.
    share: Share,
    requests: Fuse<ReadyChunks<Requests>>,
    /// The rest of the requests that arrived together.
    batch: std::vec::IntoIter<Result<WatchRequest>>,
    /// Whether the cluster was asked for its revision since then.
    has_read_revision: bool,
    /// The deliveries to handle before the next request.
    pending_deliveries: usize,
    /// Joined with the first watch.
    feed: Option<Arc<Feed>>,
    mailbox: Arc<Mailbox>,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    /// A watch that needs these revisions from the history, before anything else is handled.
    backlog: Option<(i64, u64, u64)>,
    /// Progress to report once the feed has reached this revision, by watch id.
    progress: BTreeMap<i64, u64>,
    timer: Interval,
    output: VecDeque<WatchResponse>,
}

struct Watch {
    request: WatchCreateRequest,
    subscription: Arc<Subscription>,
    _ticket: Ticket,
}

/// Serves a stream. It continues after the last request, until the client disconnects.
pub fn serve(
    member: Arc<EtcdApi>,
    quota: Quota,
    share: Share,
    requests: Requests,
) -> BoxStream<'static, Result<WatchResponse>> {
    let interval = member.options.progress_interval;
    let mut timer = interval_at(Instant::now() + interval, interval);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let state = Stream {
        member,
        quota,
        share,
        requests: requests.ready_chunks(BATCH_REQUESTS).fuse(),
        batch: Vec::new().into_iter(),
        has_read_revision: false,
        pending_deliveries: 0,
        feed: None,
        mailbox: Arc::default(),
        watches: BTreeMap::new(),
        next_id: 0,
        backlog: None,
        progress: BTreeMap::new(),
        timer,
        output: VecDeque::new(),
    };
    let next = |mut state: Stream| async move {
        loop {
            if let Some(response) = state.output.pop_front() {
                return Ok(Some((response, state)));
            }
            state.advance().await?;
        }
    };
    stream::try_unfold(state, next).boxed()
}

impl Stream {
    async fn advance(&mut self) -> Result<()> {
        if let Some((id, from, through)) = self.backlog.take() {
            return self.catch_up(id, from, through).await;
        }
        if self.report_progress() {
            return Ok(());
        }
        if self.pending_deliveries > 0 {
            self.pending_deliveries -= 1;
            let Some(delivery) = self.mailbox.take() else { return Ok(()) };
            return self.on_delivery(delivery).await;
        }
        if let Some(request) = self.batch.next() {
            self.on_request(request?).await?;
            // Events and requests take turns, so that neither waits for a flood of the other.
            self.pending_deliveries = self.mailbox.len();
            return Ok(());
        }
        let awaited = self.progress.values().min().copied();
        let (feed, mailbox) = (self.feed.clone(), Arc::clone(&self.mailbox));
        select! {
            biased;
            Some(batch) = self.requests.next() => {
                (self.batch, self.has_read_revision) = (batch.into_iter(), false);
            }
            delivery = mailbox.next() => self.on_delivery(delivery).await?,
            has_ended = await_revision(feed.as_deref(), awaited) => if has_ended {
                return Err(new_epoch());
            },
            _ = self.timer.tick() => {
                let subscribed = self.watches.iter().filter(|(_, it)| it.request.progress_notify);
                self.progress.extend(subscribed.map(|(id, _)| (*id, 0)));
            }
        }
        Ok(())
    }

    async fn on_request(&mut self, request: WatchRequest) -> Result<()> {
        if let Some(create) = request.create_request {
            self.create(create).await?;
        } else if let Some(cancel) = request.cancel_request {
            if self.remove(cancel.watch_id) {
                let (_, header) = self.member.look(|_| ()).await?;
                let response = self.response(cancel.watch_id, header.revision);
                self.output.push_back(WatchResponse { canceled: true, ..response });
            }
        } else if request.progress_request.is_some() {
            let revision = self.join(true).await?;
            self.progress.insert(NO_WATCH, revision);
        }
        Ok(())
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<()> {
        let start = positive(request.start_revision);
        let revision = self.join(start.is_none()).await?;
        let key: &[u8] = if request.key.is_empty() { &[0] } else { &request.key };
        let range = key_range(key, &request.range_end);
        let ticket = match self.admit(&request, &range) {
            Ok(ticket) => ticket,
            Err(reason) => {
                let (response, cancel_reason) = (self.response(NO_WATCH, revision), reason.into());
                let refused =
                    WatchResponse { created: true, canceled: true, cancel_reason, ..response };
                self.output.push_back(refused);
                return Ok(());
            }
        };
        let mut id = request.watch_id;
        if id == 0 {
            id = (self.next_id..).find(|id| !self.watches.contains_key(id)).unwrap_or(i64::MAX);
            self.next_id = id + 1;
        }
        let from = start.unwrap_or(revision + 1);
        // Clients resume after the revision in a header, so its events must have been sent.
        let response = self.response(id, revision.min(from - 1));
        self.output.push_back(WatchResponse { created: true, ..response });
        let subscription = self.subscribe(id, range, from);
        self.watches.insert(id, Watch { request, subscription, _ticket: ticket });
        Ok(())
    }

    fn admit(
        &self,
        request: &WatchCreateRequest,
        range: &KeyRange,
    ) -> std::result::Result<Ticket, &'static str> {
        let on_node = self.feed.as_ref().map_or(0, |feed| feed.subscriptions());
        if range.end.as_ref().is_some_and(|end| *end <= range.start) {
            Err("mvcc: watcher range is empty")
        } else if request.watch_id < 0 || request.start_revision < 0 {
            Err("coracle: a watch's id and revision must not be negative")
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            Err("mvcc: duplicate watch ID provided on the WatchStream")
        } else if on_node.max(self.watches.len()) >= MAX_WATCHES {
            Err("coracle: this node has reached its limit of 65,536 watches")
        } else {
            self.quota
                .watch()
                .ok_or("coracle: this connection has reached its limit of 32,768 watches")
        }
    }

    /// Joins the feed, and returns the current revision. `is_fresh` asks the cluster for it, so
    /// that a lagging member does not report old changes as new.
    async fn join(&mut self, is_fresh: bool) -> Result<u64> {
        // Without a majority a watch stays open, and continues from this member's state.
        if is_fresh
            && self.member.has_leader()
            && !std::mem::replace(&mut self.has_read_revision, true)
            && let Err(error) = self.member.read(|_| ()).await
            && error.code != Code::Unavailable
        {
            return Err(error);
        }
        let (_, header) = self.member.look(|_| ()).await?;
        let epoch = Epoch(header.cluster_id);
        let feed = self.feed.get_or_insert_with(|| self.member.feeds.of(epoch, header.revision));
        if feed.epoch == epoch { Ok(header.revision) } else { Err(new_epoch()) }
    }

    fn subscribe(&mut self, id: i64, range: KeyRange, from: u64) -> Arc<Subscription> {
        let mailbox = Arc::clone(&self.mailbox);
        let subscription = Arc::new(Subscription { id, range, from, mailbox });
        let through = self.feed.as_ref().map_or(0, |feed| feed.subscribe(&subscription));
        // Even if nothing is missing, the revision may have been compacted.
        self.backlog = Some((id, from, through));
        subscription
    }

    async fn catch_up(&mut self, id: i64, from: u64, through: u64) -> Result<()> {
        let Some(watch) = self.watches.get(&id) else { return Ok(()) };
        let range = watch.subscription.range.clone();
        let page = move |archive: &Archive| archive.revisions(&range, (from, through), PAGE_BYTES);
        let (archive, header) = self.member.look(|node| node.machine().archive()).await?;
        let (page, header) =
            self.member.search(Searcher::Watch, archive, header, from, page).await?;
        if self.feed.as_ref().is_some_and(|feed| feed.epoch.0 != header.cluster_id) {
            return Err(new_epoch());
        }
        match page {
            Ok((revisions, next)) => {
                let size = self.size(id, revisions.iter().flat_map(|it| &it.updates));
                let taken = self.share.add(size);
                if taken == Err(error::NO_MEMORY) {
                    // Each waiting stream would keep a page of its own.
                    drop(revisions);
                    self.backlog = Some((id, from, through));
                    return self.share.wait().await;
                }
                taken?;
                let mut updates = revisions
                    .iter()
                    .flat_map(|it| it.updates.iter().map(|update| (it.number, update)));
                self.send(id, &mut updates);
                self.backlog = (next <= through).then_some((id, next, through));
            }
            Err(error) => {
                self.remove(id);
                let RevisionError::Compacted(compact_revision) = error else {
                    return Err(error.into());
                };
                let response = self.response(id, from - 1);
                self.output.push_back(WatchResponse {
                    canceled: true,
                    compact_revision,
                    ..response
                });
            }
        }
        Ok(())
    }

    async fn on_delivery(&mut self, Delivery { to, revision, updates }: Delivery) -> Result<()> {
        // The watch may have been canceled, and its id used again.
        if !self.watches.get(&to.id).is_some_and(|watch| Arc::ptr_eq(&watch.subscription, &to)) {
            return Ok(());
        }
        if let Some(updates) = updates {
            let size = self.size(to.id, updates.iter().map(Arc::as_ref));
            self.share.add_when_free(size).await?;
            self.send(to.id, &mut updates.iter().map(|update| (revision, &**update)));
        } else {
            let subscription = self.subscribe(to.id, to.range.clone(), revision);
            self.watches.entry(to.id).and_modify(|watch| watch.subscription = subscription);
        }
        Ok(())
    }

    /// The size of a watch's events for these updates.
    fn size<'a>(&self, id: i64, updates: impl Iterator<Item = &'a Update>) -> Size {
        let Some(Watch { request, .. }) = self.watches.get(&id) else { return Size::default() };
        let size = |update: &Update| {
            let removed = Size { keys: 1, bytes: update.key.len() };
            let before = update.before.as_ref().filter(|_| request.prev_kv);
            update.after.as_ref().map_or(removed, Size::from)
                + before.map(Size::from).unwrap_or_default()
        };
        updates.filter(|update| request.wants(update)).map(size).sum()
    }

    /// Queues the events of whole revisions as one response, or as its fragments.
    fn send(&mut self, id: i64, updates: &mut dyn Iterator<Item = (u64, &Update)>) {
        let Some(Watch { request, .. }) = self.watches.get(&id) else { return };
        let wanted = updates.filter(|(_, update)| request.wants(update));
        let events: Vec<_> =
            wanted.map(|(revision, it)| event(it, revision, request.prev_kv)).collect();
        let Some(last) = events.last().and_then(|event| event.kv.as_ref()) else {
            return self.share.release();
        };
        let empty = self.response(id, last.mod_revision);
        let (mut response, mut bytes) = (empty.clone(), 0);
        for event in events {
            bytes += event.encoded_len();
            if request.fragment && bytes > PAGE_BYTES && !response.events.is_empty() {
                let part = std::mem::replace(&mut response, empty.clone());
                self.output.push_back(WatchResponse { fragment: true, ..part });
                bytes = event.encoded_len();
            }
            response.events.push(event);
        }
        self.output.push_back(response);
    }

    /// Returns whether any progress was due.
    fn report_progress(&mut self) -> bool {
        let feed = self.feed.as_ref().filter(|_| !self.progress.is_empty());
        let Some(settled) = feed.and_then(|feed| feed.settled(&self.mailbox)) else { return false };
        let due: Vec<_> = self.progress.extract_if(.., |_, awaited| *awaited <= settled).collect();
        for (id, _) in &due {
            // A watch that starts at a future revision would resume too early.
            let has_begun = |watch: &Watch| watch.subscription.from <= settled + 1;
            if self.watches.get(id).map_or_else(|| self.watches.values().all(has_begun), has_begun)
            {
                self.output.push_back(self.response(*id, settled));
            }
        }
        !due.is_empty()
    }

    fn remove(&mut self, id: i64) -> bool {
        let Some((watch, feed)) = self.watches.remove(&id).zip(self.feed.as_ref()) else {
            return false;
        };
        feed.unsubscribe(&watch.subscription);
        self.progress.remove(&id);
        true
    }

    fn response(&self, watch_id: i64, revision: u64) -> WatchResponse {
        let epoch = self.feed.as_ref().map_or(Epoch(0), |feed| feed.epoch);
        let header = Some(self.member.header(epoch, revision));
        WatchResponse { header, watch_id, ..WatchResponse::default() }
    }
}

impl WatchCreateRequest {
    /// Filters have the numbers of the events that they remove.
    fn wants(&self, update: &Update) -> bool {
        !self.filters.contains(&i32::from(update.after.is_none()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if let Some(feed) = &self.feed {
            self.watches.values().for_each(|watch| feed.unsubscribe(&watch.subscription));
        }
        // Deliveries refer to their own mailbox.
        while self.mailbox.take().is_some() {}
    }
}

/// Waits until the feed has dispatched a revision. Returns true if it ends first.
async fn await_revision(feed: Option<&Feed>, revision: Option<u64>) -> bool {
    let Some(feed) = feed else { return std::future::pending().await };
    // Idle streams must not wake for every revision.
    let mut updates = if revision.is_some() { &feed.dispatched } else { &feed.running }.clone();
    updates.wait_for(|now| revision.is_some_and(|revision| *now >= revision)).await.is_err()
}

fn event(update: &Update, revision: u64, has_previous: bool) -> Event {
    let removed = || KeyValue {
        key: Bytes::from_owner(update.key.clone()),
        mod_revision: revision,
        ..KeyValue::default()
    };
    Event {
        kind: i32::from(update.after.is_none()),
        kv: Some(update.after.as_ref().map_or_else(removed, KeyValue::from)),
        prev_kv: update.before.as_ref().filter(|_| has_previous).map(KeyValue::from),
    }
}

fn new_epoch() -> Error {
    Error::new(Code::Unavailable, "coracle: the cluster has formed again, or this node has stopped")
}

const NO_WATCH: i64 = -1;
/// The requests that share one linearizable read.
const BATCH_REQUESTS: usize = 128;
/// The size of a page of history, and of a fragment.
const PAGE_BYTES: usize = 1 << 20;
