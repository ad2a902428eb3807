//! The methods of the API, independent of the transport.

use std::sync::Arc;

use bytes::Bytes;
use coracle_http::internal::{Grant, Lane, Lasting, Peer};
use coracle_server::internal::Class;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use prost::Message;
use tokio::select;

use crate::error::{self, Error, Result};
use crate::json::{self, Json};
use crate::member::EtcdApi;
use crate::messages::{
    AuthenticateRequest, AuthenticateResponse, Empty, LeaderResponse, WatchResponse,
};
use crate::quota::{Quota, StreamKind, Ticket};
use crate::share::Share;
use crate::stream::Messages;
use crate::{grpc, watch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Protobuf,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Unary(Unary),
    Streaming(Streaming),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unary {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Grant,
    Revoke,
    TimeToLive,
    Leases,
    MemberList,
    Status,
    Alarm,
    Defragment,
    Authenticate,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Resign,
    Health,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Streaming {
    Watch,
    KeepAlive,
    Observe,
    Health,
}

/// One call of a method.
#[derive(Clone)]
pub struct Call {
    pub member: Arc<EtcdApi>,
    pub peer: Arc<Peer>,
    /// The token that allows the call, if it needs one.
    pub grant: Option<Grant>,
    pub quota: Quota,
    pub format: Format,
    /// Whether the client would rather fail than wait at a member without a leader.
    pub needs_leader: bool,
}

impl Method {
    /// Finds a method by its gRPC path, or by its JSON path after `/v3/`.
    pub fn at(path: &str) -> Result<Self> {
        Ok(Self::Unary(match path.strip_prefix("/etcdserverpb.").unwrap_or(path) {
            "KV/Range" | "kv/range" => Unary::Range,
            "KV/Put" | "kv/put" => Unary::Put,
            "KV/DeleteRange" | "kv/deleterange" => Unary::DeleteRange,
            "KV/Txn" | "kv/txn" => Unary::Txn,
            "KV/Compact" | "kv/compaction" => Unary::Compact,
            "Lease/LeaseGrant" | "lease/grant" => Unary::Grant,
            "Lease/LeaseRevoke" | "lease/revoke" | "kv/lease/revoke" => Unary::Revoke,
            "Lease/LeaseTimeToLive" | "lease/timetolive" | "kv/lease/timetolive" => {
                Unary::TimeToLive
            }
            "Lease/LeaseLeases" | "lease/leases" | "kv/lease/leases" => Unary::Leases,
            "Cluster/MemberList" | "cluster/member/list" => Unary::MemberList,
            "Maintenance/Status" | "maintenance/status" => Unary::Status,
            "Maintenance/Alarm" | "maintenance/alarm" => Unary::Alarm,
            "Maintenance/Defragment" | "maintenance/defragment" => Unary::Defragment,
            "Auth/Authenticate" | "auth/authenticate" => Unary::Authenticate,
            "/v3lockpb.Lock/Lock" | "lock/lock" => Unary::Lock,
            "/v3lockpb.Lock/Unlock" | "lock/unlock" => Unary::Unlock,
            "/v3electionpb.Election/Campaign" | "election/campaign" => Unary::Campaign,
            "/v3electionpb.Election/Proclaim" | "election/proclaim" => Unary::Proclaim,
            "/v3electionpb.Election/Leader" | "election/leader" => Unary::Leader,
            "/v3electionpb.Election/Resign" | "election/resign" => Unary::Resign,
            "/v3electionpb.Election/Observe" | "election/observe" => {
                return Ok(Self::Streaming(Streaming::Observe));
            }
            "/grpc.health.v1.Health/Check" => Unary::Health,
            "/grpc.health.v1.Health/Watch" => return Ok(Self::Streaming(Streaming::Health)),
            "Watch/Watch" | "watch" => return Ok(Self::Streaming(Streaming::Watch)),
            "Lease/LeaseKeepAlive" | "lease/keepalive" => {
                return Ok(Self::Streaming(Streaming::KeepAlive));
            }
            other => return Err(unsupported(other)),
        }))
    }

    /// How a call counts for the node's admission. A stream counts only until it is open.
    pub const fn class(self) -> Class {
        use Unary::*;
        match self {
            Self::Unary(Put | DeleteRange | Txn | Compact) => Class::Change,
            // A lock needs a lease, but a flood of those must not take the place of renewals.
            Self::Unary(Grant | Revoke | Range | TimeToLive | Leases | Leader | Defragment)
            | Self::Streaming(Streaming::Watch | Streaming::Observe) => Class::Read,
            Self::Unary(Lock | Unlock | Campaign | Proclaim | Resign)
            | Self::Streaming(Streaming::KeepAlive) => Class::Reserved,
            Self::Unary(MemberList | Status | Alarm | Authenticate | Health)
            | Self::Streaming(Streaming::Health) => Class::Probe,
        }
    }

    /// Patroni 3.0 asks for the member list before it authenticates.
    pub const fn is_public(self) -> bool {
        matches!(
            self,
            Self::Unary(Unary::MemberList | Unary::Authenticate | Unary::Health)
                | Self::Streaming(Streaming::Health)
        )
    }
}

impl Unary {
    /// Whether it changes nothing, so that its response can be dropped and computed again.
    pub const fn is_read(self) -> bool {
        matches!(self, Self::Range | Self::TimeToLive | Self::Leases | Self::Leader)
    }

    /// Whether it can wait for any time, and so counts as a stream.
    pub const fn waits(self) -> bool {
        matches!(self, Self::Lock | Self::Campaign)
    }
}

impl Call {
    /// Returns the encoded response, which counts against the budget until it is dropped.
    pub async fn unary(&self, method: Unary, request: Bytes) -> Result<Bytes> {
        let (format, share) = (self.format, self.share(Lane::Responses));
        loop {
            let attempt = async {
                let response = self.respond(method, request.clone(), &share).await?;
                let bytes = response.bytes(format);
                if method.is_read() {
                    share.cover(bytes)?;
                } else {
                    share.cover_when_free(bytes).await?;
                }
                Ok(share.attach(response.encode_as(format, Lane::Responses, bytes)?, false))
            };
            match attempt.await {
                Err(error) if error == error::NO_MEMORY => Box::pin(share.wait()).await?,
                result => return result,
            }
        }
    }

    /// Until it is encoded, a response shares its values with the store.
    async fn respond(
        &self,
        method: Unary,
        request: Bytes,
        share: &Share,
    ) -> Result<Box<dyn Encode>> {
        let (member, format) = (&self.member, self.format);
        macro_rules! call {
            ($to:ident.$handler:ident $(, $share:ident)?) => {
                // Boxed, since the largest handler would otherwise set the size of every task.
                Box::new(Box::pin($to.$handler(format.decode(request)? $(, $share)?)).await?)
            };
            (waiting $to:ident.$handler:ident) => {
                Box::new(Box::pin(self.waiting($to.$handler(format.decode(request)?))).await?)
            };
        }
        Ok(match method {
            Unary::Range => call!(member.range, share),
            Unary::Put => call!(member.put, share),
            Unary::DeleteRange => call!(member.delete_range, share),
            Unary::Txn => call!(member.txn, share),
            Unary::Compact => call!(member.compact),
            Unary::Grant => call!(member.grant),
            Unary::Revoke => call!(member.revoke),
            Unary::TimeToLive => call!(member.time_to_live),
            Unary::Leases => call!(member.leases),
            Unary::MemberList => call!(member.member_list),
            Unary::Status => call!(member.status),
            Unary::Alarm => call!(member.alarm),
            Unary::Defragment => call!(member.defragment),
            Unary::Authenticate => call!(self.authenticate),
            Unary::Lock => call!(waiting member.lock),
            Unary::Unlock => call!(member.unlock),
            Unary::Campaign => call!(waiting member.campaign),
            Unary::Proclaim => call!(member.proclaim),
            Unary::Leader => call!(member.leader),
            Unary::Resign => call!(member.resign),
            Unary::Health => call!(member.health),
        })
    }

    /// Serves a stream, which ends with an error if the node stops, its token is removed, or a
    /// needed leader is lacking.
    pub fn streaming(self, method: Streaming, requests: Messages) -> Messages {
        let (member, format) = (Arc::clone(&self.member), self.format);
        let share = self.share(Lane::Streams);
        let responses = match method {
            Streaming::Watch => {
                let requests = requests.map(move |request| format.decode(request?)).boxed();
                let responses = watch::serve(member, self.quota.clone(), share.clone(), requests);
                let encode = move |response: WatchResponse| {
                    // Patroni 3.0 ignores a cancellation, and would keep its stale cache.
                    let is_last = format == Format::Json && response.compact_revision > 0;
                    let encoded = response.streamed(format);
                    let messages = [Some(encoded.map(|it| share.attach(it, response.fragment)))];
                    messages.into_iter().chain(is_last.then_some(None)).collect()
                };
                let messages = responses.flat_map(move |response| {
                    stream::iter(response.map_or_else(|error| vec![Some(Err(error))], &encode))
                });
                messages.scan((), |(), message| std::future::ready(message)).boxed()
            }
            Streaming::KeepAlive => {
                let renew = move |request: Result<Bytes>| {
                    let member = Arc::clone(&member);
                    async move {
                        let _admitted = member.admission.admit(Class::Reserved)?;
                        let response = member.keep_alive(format.decode(request?)?).await?;
                        Ok(response.streamed(format)?.into())
                    }
                };
                requests.map(renew).buffered(CONCURRENT_RENEWALS).boxed()
            }
            Streaming::Observe => {
                let observe = move |request| {
                    let member = Arc::clone(&member);
                    async move { member.observe(format.decode(request)?).await }
                };
                let responses = requests.take(1).and_then(observe).try_flatten();
                let encode = move |response: LeaderResponse| {
                    let share = share.clone();
                    async move {
                        share.cover_when_free(response.bytes(format)).await?;
                        Ok(share.attach(response.streamed(format)?, false))
                    }
                };
                responses.and_then(encode).boxed()
            }
            Streaming::Health => {
                let watch = move |request: Result<Bytes>| -> Result<_> {
                    let responses = member.watch_health(&format.decode(request?)?);
                    Ok(responses.map(move |response| Ok(response.streamed(format)?.into())))
                };
                requests.take(1).map(watch).try_flatten().boxed()
            }
        };
        let next = |(call, mut responses): (Self, Messages)| async move {
            let response = call.unless_ended(async { responses.next().await.transpose() }).await;
            Ok(response?.map(|response| (response, (call, responses))))
        };
        stream::try_unfold((self, responses), next).boxed()
    }

    /// Counts a stream against the limits of its connection and of the node.
    pub fn open(&self, kind: StreamKind) -> Result<([Ticket; 2], Option<Lasting>)> {
        let keep = |class, what| {
            let why =
                || format!("this node's connections for {what} are all in use: try another node");
            self.peer.keep(class).ok_or_else(|| Error::exhausted(&why()))
        };
        let lasting = match kind {
            StreamKind::Watch => Some(keep(Class::Read, "watches")?),
            StreamKind::Lease => Some(keep(Class::Reserved, "renewals and locks")?),
            // Anybody may open one, so it must not use up what others need.
            StreamKind::Health => None,
        };
        Ok(([self.quota.stream()?, self.member.streams.open(kind)?], lasting))
    }

    fn share(&self, lane: Lane) -> Share {
        Share::new(Arc::clone(&self.peer), lane, self.format.expansion())
    }

    /// Runs a call that can wait for any time.
    async fn waiting<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let _tickets = self.open(StreamKind::Lease)?;
        self.unless_ended(call).await
    }

    async fn unless_ended<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut is_leaderless = self.member.is_leaderless.subscribe();
        select! {
            biased;
            error = self.revoked() => Err(error),
            () = self.peer.ended() => Err(error::STOPPED),
            _ = is_leaderless.wait_for(|it| *it), if self.needs_leader => Err(error::NO_LEADER),
            result = work => result,
        }
    }

    /// Waits until the call's token is removed.
    pub async fn revoked(&self) -> Error {
        match &self.grant {
            Some(grant) => self.peer.revoked(grant).await,
            None => std::future::pending().await,
        }
        error::WRONG_TOKEN
    }

    /// Any user's password is a token of the HTTP API, which then also serves as etcd's token.
    async fn authenticate(&self, request: AuthenticateRequest) -> Result<AuthenticateResponse> {
        if !self.peer.accepts(&request.password) {
            // On this error, etcd's Go client continues without a token.
            let needs_token = self.peer.needs_token();
            return Err(if needs_token { error::WRONG_PASSWORD } else { error::NO_AUTHENTICATION });
        }
        let header = self.member.status(Empty {}).await?.header;
        Ok(AuthenticateResponse { header, token: request.password })
    }
}

impl Format {
    /// Its approximate size, as a multiple of the size in protobuf.
    const fn expansion(self) -> usize {
        match self {
            Self::Protobuf => 1,
            Self::Json => 2,
        }
    }

    fn decode<T: Message + Json + Default>(self, bytes: Bytes) -> Result<T> {
        match self {
            Self::Protobuf => T::decode(bytes).map_err(Error::invalid),
            Self::Json if bytes.trim_ascii().is_empty() => Ok(T::default()),
            Self::Json => {
                let value = serde_json::from_slice(&bytes).map_err(Error::invalid)?;
                T::read(&value, &[]).map_err(Error::invalid)
            }
        }
    }
}

trait Encode: Send {
    /// Roughly its encoded size.
    fn bytes(&self, format: Format) -> usize;

    /// Encodes it as it is sent, so that it need not be copied again. `bytes` is its rough size.
    fn encode_as(&self, format: Format, lane: Lane, bytes: usize) -> Result<Vec<u8>>;

    fn streamed(&self, format: Format) -> Result<Vec<u8>> {
        self.encode_as(format, Lane::Streams, self.bytes(format))
    }
}

impl<T: Message + Json> Encode for T {
    fn bytes(&self, format: Format) -> usize {
        self.encoded_len().saturating_mul(format.expansion())
    }

    fn encode_as(&self, format: Format, lane: Lane, bytes: usize) -> Result<Vec<u8>> {
        match format {
            Format::Protobuf => grpc::frame(self, bytes),
            Format::Json => Ok(json::encode(self, bytes, lane == Lane::Streams)),
        }
    }
}

/// The error for an unsupported method, with coracle's alternative.
fn unsupported(path: &str) -> Error {
    const ALTERNATIVES: [(&str, &str); 7] = [
        (
            "auth/",
            "there are no users or roles: use a token of the HTTP API as any user's password",
        ),
        ("member", "change members with `coracle member`"),
        ("snapshot", "take backups with `coracle backup`"),
        ("hash", "members compare their states themselves: see `coracle status`"),
        ("leader", "move the leadership with `coracle transfer`"),
        ("rangestream", "read the keys with Range, in pages if they are many"),
        ("/v2", "only etcd's v3 API is served: configure the client for it (`etcd3` in Patroni)"),
    ];
    let lower = path.to_ascii_lowercase();
    let alternative = ALTERNATIVES.iter().rev().find(|(word, _)| lower.contains(word));
    let alternative =
        alternative.map_or("coracle serves no method at this path", |(_, alternative)| alternative);
    Error::unsupported(&format!("{} is not supported: {alternative}", path.escape_debug()))
}

const CONCURRENT_RENEWALS: usize = 32;
