//! The Lock and Election services.
//!
//! Each contender has the key `NAME/LEASE`, and the oldest key wins. etcd's client libraries do the
//! same, so their locks and these exclude each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_store::Store;
use coracle_store::internal::mvcc::{KeyRange, Keyspace as _};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::select;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tonic::Code;

use crate::error::{self, Error, Result};
use crate::member::EtcdApi;
use crate::messages::{
    CampaignRequest, CampaignResponse, Compare, DeleteRangeRequest, HeaderResponse, KeyValue,
    LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, LockRequest, LockResponse,
    ProclaimRequest, PutRequest, RangeRequest, RequestOp, ResignRequest, ResponseHeader,
    TxnRequest, UnlockRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use crate::quota::Quota;
use crate::share::Share;
use crate::watch;

/// The keys of a lock's contenders, or an election's.
#[derive(Clone)]
struct Queue {
    start: Bytes,
    end: Bytes,
}

/// A contender's key, as one call wrote it.
struct Contender {
    queue: Queue,
    kv: KeyValue,
    cluster_id: u64,
}

impl EtcdApi {
    pub async fn lock(self: &Arc<Self>, request: LockRequest) -> Result<LockResponse> {
        let LockRequest { name, lease } = request;
        let CampaignResponse { header, leader } =
            self.campaign(CampaignRequest { name, lease, value: Bytes::new() }).await?;
        Ok(LockResponse { header, key: leader.unwrap_or_default().key })
    }

    pub async fn unlock(&self, UnlockRequest { key }: UnlockRequest) -> Result<HeaderResponse> {
        let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        Ok(HeaderResponse { header: self.delete_range(request, &Share::default()).await?.header })
    }

    /// Waits until the caller leads. If the call is cancelled, the caller leaves the queue.
    pub async fn campaign(self: &Arc<Self>, request: CampaignRequest) -> Result<CampaignResponse> {
        let (member, (mut caller, outcome)) = (Arc::clone(self), oneshot::channel());
        // A task of its own outlives the call.
        tokio::spawn(async move {
            let contender = match member.enter(&request).await {
                Ok(contender) => contender,
                Err(error) => return drop(caller.send(Err(error))),
            };
            let result = select! {
                result = member.await_turn(&contender) => result,
                () = caller.closed() => Err(error::TIMED_OUT),
            };
            let KeyValue { key, create_revision, lease, .. } = contender.kv.clone();
            let leader =
                LeaderKey { name: request.name, key, rev: create_revision.cast_signed(), lease };
            let result = result
                .map(|header| CampaignResponse { header: Some(header), leader: Some(leader) });
            let has_failed = result.is_err();
            if caller.send(result).is_err() || has_failed {
                member.withdraw(&contender).await;
            }
        });
        outcome.await.map_err(|_| error::STOPPED)?
    }

    pub async fn proclaim(&self, request: ProclaimRequest) -> Result<HeaderResponse> {
        let (leader, value) = (request.leader.ok_or_else(missing_leader)?, request.value);
        let put = put(leader.key.clone(), value, leader.lease);
        let response = self.txn(while_leading(&leader, put), &Share::default()).await?;
        if response.succeeded {
            Ok(HeaderResponse { header: response.header })
        } else {
            Err(unknown_error("election: not leader"))
        }
    }

    pub async fn resign(&self, request: ResignRequest) -> Result<HeaderResponse> {
        let leader = request.leader.ok_or_else(missing_leader)?;
        let response =
            self.txn(while_leading(&leader, delete(leader.key.clone())), &Share::default()).await?;
        Ok(HeaderResponse { header: response.header })
    }

    pub async fn leader(&self, request: LeaderRequest) -> Result<LeaderResponse> {
        let (contenders, header) = self.contenders(&Queue::new(&request.name)).await?;
        let kv = first(&contenders).ok_or_else(|| unknown_error("election: no leader"))?;
        Ok(LeaderResponse { header: Some(header), kv: Some(kv.clone()) })
    }

    /// Reports the current leader, and then each new leader and each proclamation.
    pub async fn observe(
        self: Arc<Self>,
        request: LeaderRequest,
    ) -> Result<BoxStream<'static, Result<LeaderResponse>>> {
        let queue = Queue::new(&request.name);
        let (mut contenders, header) = self.contenders(&queue).await?;
        let mut reported = first(&contenders).cloned();
        let changes = self.changes([(queue.start, queue.end)], &header);
        let current =
            reported.clone().map(|kv| Ok(LeaderResponse { header: Some(header), kv: Some(kv) }));
        let later = changes.map_ok(move |WatchResponse { header, events, .. }| {
            let events: Vec<_> = events.into_iter().filter_map(|event| event.kv).collect();
            let mut responses = Vec::new();
            for revision in events.chunk_by(|a, b| a.mod_revision == b.mod_revision) {
                for kv in revision {
                    match kv.version {
                        0 => contenders.remove(&kv.key),
                        _ => contenders.insert(kv.key.clone(), kv.clone()),
                    };
                }
                let kv = first(&contenders).cloned();
                if kv.is_some() && kv != reported {
                    reported.clone_from(&kv);
                    responses.push(Ok(LeaderResponse { header: header.clone(), kv }));
                }
            }
            stream::iter(responses)
        });
        Ok(stream::iter(current).chain(later.try_flatten()).boxed())
    }

    /// Writes the caller's key. One that exists keeps its place.
    async fn enter(&self, request: &CampaignRequest) -> Result<Contender> {
        let lease = match request.lease {
            0 => self.grant(LeaseGrantRequest { ttl: DEFAULT_TTL, id: 0 }).await?.id,
            lease => lease,
        };
        let (queue, sign) = (Queue::new(&request.name), if lease < 0 { "-" } else { "" });
        let suffix = format!("{sign}{:x}", lease.unsigned_abs());
        let key = Bytes::from([&queue.start, suffix.as_bytes()].concat());
        let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let read = RequestOp { request_range: Some(read), ..RequestOp::default() };
        let success = vec![put(key, request.value.clone(), lease), read];
        let mut response =
            self.txn(TxnRequest { success, ..TxnRequest::default() }, &Share::default()).await?;
        let kv = response.responses.pop().and_then(|it| it.response_range?.kvs.pop());
        let (kv, header) = kv.zip(response.header).ok_or(error::TIMED_OUT)?;
        Ok(Contender { queue, kv, cluster_id: header.cluster_id })
    }

    /// Waits until no older key is left. It keeps waiting while the cluster has no leader.
    async fn await_turn(self: &Arc<Self>, contender: &Contender) -> Result<ResponseHeader> {
        let (own, range) = (&contender.kv, contender.queue.range());
        loop {
            let (view, header) = match self.read(Store::view).await {
                Err(error) if error.code == Code::Unavailable && self.handle.is_running() => {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
                read => read?,
            };
            let is_own = |key: &[u8], created| *key == own.key && created == own.create_revision;
            if header.cluster_id != contender.cluster_id
                || !view.items(&range).any(|it| is_own(&it.key, it.created))
            {
                return Err(unknown_error("mutex: session is expired"));
            }
            let older = view.items(&range).filter(|it| it.created < own.create_revision);
            let Some(ahead) = older.max_by_key(|it| it.created) else { return Ok(header) };
            // The view would keep old values in memory.
            drop(view);
            let keys = [Bytes::from_owner(ahead.key), own.key.clone()];
            let mut changes = self.changes(keys.map(|key| (key, Bytes::new())), &header);
            match changes.next().await {
                Some(Err(error)) if error.code == Code::ResourceExhausted => return Err(error),
                Some(Ok(_)) => {}
                Some(Err(_)) | None => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Deletes the key of a call that has failed, unless another call with its lease relies on it.
    async fn withdraw(&self, Contender { queue, kv, cluster_id }: &Contender) {
        let is_unchanged = Compare {
            target: MODIFIED,
            key: kv.key.clone(),
            mod_revision: kv.mod_revision.cast_signed(),
            ..Compare::default()
        };
        let mut removal = delete(kv.key.clone());
        if kv.version > 1 {
            // An earlier call may have been told that it leads, unless an older key is left.
            let is_first = Compare {
                result: GREATER,
                target: CREATED,
                key: queue.start.clone(),
                range_end: queue.end.clone(),
                create_revision: kv.create_revision.cast_signed() - 1,
                ..Compare::default()
            };
            let txn =
                TxnRequest { compare: vec![is_first], success: Vec::new(), failure: vec![removal] };
            removal = RequestOp { request_txn: Some(txn), ..RequestOp::default() };
        }
        let txn =
            TxnRequest { compare: vec![is_unchanged], success: vec![removal], failure: Vec::new() };
        // Revisions repeat in a cluster that has formed again.
        while self.look(|_| ()).await.is_ok_and(|(_, header)| header.cluster_id == *cluster_id) {
            match self.txn(txn.clone(), &Share::default()).await {
                Err(error) if error.code == Code::Unavailable => sleep(RETRY_INTERVAL).await,
                Err(error) => {
                    return log::warn!("a lock's key stays until its lease ends: {}", error.text);
                }
                Ok(_) => return,
            }
        }
    }

    async fn contenders(
        &self,
        queue: &Queue,
    ) -> Result<(BTreeMap<Bytes, KeyValue>, ResponseHeader)> {
        let ((view, header), range) = (self.read(Store::view).await?, queue.range());
        let all = view.items(&range).map(|item| KeyValue::from(&item));
        Ok((all.map(|kv| (kv.key.clone(), kv)).collect(), header))
    }

    /// The events in some ranges after the revision of a read.
    fn changes(
        self: &Arc<Self>,
        ranges: impl IntoIterator<Item = (Bytes, Bytes)>,
        after: &ResponseHeader,
    ) -> BoxStream<'static, Result<WatchResponse>> {
        let (start_revision, cluster_id) = (after.revision.cast_signed() + 1, after.cluster_id);
        let create = |(key, range_end)| {
            let create = WatchCreateRequest { key, range_end, start_revision, ..<_>::default() };
            Ok(WatchRequest { create_request: Some(create), ..WatchRequest::default() })
        };
        let requests = stream::iter(ranges.into_iter().map(create).collect::<Vec<_>>());
        let check = move |response: WatchResponse| {
            let is_same = response.header.as_ref().is_some_and(|it| it.cluster_id == cluster_id);
            std::future::ready(if response.compact_revision > 0 || !is_same {
                Err(error::COMPACTED)
            } else if response.canceled {
                Err(Error::new(Code::ResourceExhausted, response.cancel_reason))
            } else {
                Ok(Some(response).filter(|it| !it.events.is_empty()))
            })
        };
        // The call has counted as one of its connection's streams.
        watch::serve(Arc::clone(self), Quota::new(), Share::default(), requests.boxed())
            .try_filter_map(check)
            .boxed()
    }
}

impl Queue {
    fn new(name: &[u8]) -> Self {
        Self { start: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
    }

    fn range(&self) -> KeyRange {
        KeyRange { start: self.start.to_vec(), end: Some(self.end.to_vec()) }
    }
}

fn first(contenders: &BTreeMap<Bytes, KeyValue>) -> Option<&KeyValue> {
    contenders.values().min_by_key(|kv| kv.create_revision)
}

fn while_leading(leader: &LeaderKey, operation: RequestOp) -> TxnRequest {
    let (key, create_revision) = (leader.key.clone(), leader.rev);
    let compare = Compare { target: CREATED, key, create_revision, ..Compare::default() };
    // A missing key compares as zero.
    let exists = Compare { result: GREATER, create_revision: 0, ..compare.clone() };
    TxnRequest { compare: vec![compare, exists], success: vec![operation], failure: Vec::new() }
}

fn put(key: Bytes, value: Bytes, lease: i64) -> RequestOp {
    let put = PutRequest { key, value, lease, ..PutRequest::default() };
    RequestOp { request_put: Some(put), ..RequestOp::default() }
}

fn delete(key: Bytes) -> RequestOp {
    let delete = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    RequestOp { request_delete_range: Some(delete), ..RequestOp::default() }
}

/// etcd gives these errors no code.
fn unknown_error(text: &'static str) -> Error {
    Error::new(Code::Unknown, text)
}

fn missing_leader() -> Error {
    unknown_error(r#""leader" field must be provided"#)
}

/// The seconds of the lease that a call without one gets, as in etcd.
const DEFAULT_TTL: i64 = 60;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The result and the targets of comparisons.
const GREATER: i32 = 1;
const CREATED: i32 = 1;
const MODIFIED: i32 = 2;
