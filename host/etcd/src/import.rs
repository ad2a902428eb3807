//! Copies a running etcd into a backup. It only reads, and needs no call that is newer than etcd 3.4.

mod channel;
mod endpoint;
mod pages;
mod tls;

use std::time::Duration;

use bytes::Bytes;
use coracle::Epoch;
use coracle_machines::store::{Capacity, MAX_VALUE_BYTES};
use coracle_store::Backup;
use coracle_store::internal::imported_backup;
use coracle_store::internal::mvcc::{Foreign, Import, Lifetime, Misfit};
use prost::Message;
use tokio_rustls::TlsConnector;
use tonic::Code;

pub use endpoint::Endpoint;
pub use tls::Tls;

use crate::messages::{
    AuthenticateResponse, KeyValue, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest,
    RangeResponse, ResponseHeader,
};
use channel::{CallError, Channel};
use pages::{Page, Pages};

/// An etcd cluster, and how to get access to it.
pub struct Source {
    /// Its members. The first that answers is used.
    pub endpoints: Vec<Endpoint>,
    /// The files for TLS, if it is used.
    pub tls: Option<Tls>,
    /// The user, if it needs one.
    pub login: Option<Login>,
    /// How long it may be silent.
    pub timeout: Duration,
}

/// A user of etcd. This is also the message of its Authenticate call.
#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct Login {
    /// The user's name.
    #[prost(string)]
    pub name: String,
    /// The user's password.
    #[prost(string)]
    pub password: String,
}

/// A finished copy.
pub struct Copied {
    /// The backup, whose version is etcd's revision.
    pub backup: Backup,
    /// Its keys and bytes.
    pub used: Capacity,
    /// The number of leases that have keys.
    pub leases: usize,
    /// Whether a value is too long to be written without `--etcd-large`.
    pub has_large_values: bool,
    /// The revision of etcd at the end of the copy. Only keys with a lease have changed until then.
    pub latest: u64,
}

/// Why there is no copy.
#[derive(Debug)]
pub enum CopyError {
    /// The reason why etcd cannot be read, with a remedy if one is known.
    Unreadable(String),
    /// What the store cannot hold.
    Misfits(Vec<Misfit>),
    /// A key without a lease has changed during the copy. A deleted one is not named.
    Outdated(Option<Vec<u8>>),
}

impl Source {
    /// Copies all keys as of the current revision. `progress` gets the number of keys so far, and
    /// of all.
    ///
    /// # Errors
    /// If etcd cannot be read, its keys do not fit a store of this capacity, or one without a lease
    /// changes meanwhile.
    pub fn copy(
        &self,
        capacity: Capacity,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<Copied, CopyError> {
        let (mut client, header, total) = self.connect()?;
        let (mut import, mut has_large_values) = (Import::new(header.revision, capacity), false);
        let mut unleased = 0;
        client.visit(header.revision, total, &mut progress, |client, found| {
            has_large_values |= found.value.len() > MAX_VALUE_BYTES;
            unleased += u64::from(found.lease == 0);
            if import.add(foreign(found)) {
                import.set_lifetime(found.lease, client.lifetime(found.lease)?);
            }
            Ok(())
        })?;
        let (used, leases) = (import.used(), import.leases());
        // Restores of imports from one etcd then know that they are related.
        let epoch = Epoch(header.cluster_id.max(1));
        let backup = imported_backup(import, epoch).map_err(CopyError::Misfits)?;
        let latest = client.check_unchanged(header.revision, unleased)?;
        Ok(Copied { backup, used, leases, has_large_values, latest })
    }

    /// Finds a member that serves, and returns what it [counts](Client::count).
    fn connect(&self) -> Result<(Client<'_>, ResponseHeader, u64), String> {
        self.endpoints.iter().try_for_each(|it| it.check_scheme(self.tls.is_some()))?;
        let tls = self.tls.as_ref().map(Tls::connector).transpose()?;
        let mut failures = Vec::new();
        for endpoint in &self.endpoints {
            let opened = Client::open(self, endpoint, tls.as_ref());
            match opened.and_then(|mut client| Ok((client.count()?, client))) {
                Ok(((header, total), client)) => return Ok((client, header, total)),
                Err(why) => failures.push(why),
            }
        }
        Err(failures.join("\n  "))
    }
}

/// A connection to one member, as the source's user. Its errors name the member.
struct Client<'a> {
    source: &'a Source,
    endpoint: &'a Endpoint,
    channel: Channel,
    token: Option<String>,
}

impl<'a> Client<'a> {
    fn open(
        source: &'a Source,
        endpoint: &'a Endpoint,
        tls: Option<&TlsConnector>,
    ) -> Result<Self, String> {
        let channel = Channel::open(endpoint, tls, source.timeout);
        let channel = channel.map_err(|why| format!("{endpoint}: {why}"))?;
        let mut client = Self { source, endpoint, channel, token: None };
        client.log_in()?;
        Ok(client)
    }

    fn log_in(&mut self) -> Result<(), String> {
        let Some(login) = &self.source.login else { return Ok(()) };
        self.token = match self.channel.call(AUTHENTICATE, login, None) {
            Ok(AuthenticateResponse { token, .. }) => Some(token),
            // Authentication is not enabled. A wrong password is an invalid argument.
            Err(CallError::Refused(status)) if status.code() == Code::FailedPrecondition => None,
            Err(error) => return Err(self.explain(error)),
        };
        Ok(())
    }

    /// The current revision and its number of keys, from a linearizable read.
    fn count(&mut self) -> Result<(ResponseHeader, u64), String> {
        let request = RangeRequest { count_only: true, ..everything() };
        let RangeResponse { header, count, .. } = self.call(RANGE, &request)?;
        match header.filter(|it| (1..=MAX_REVISION).contains(&it.revision)) {
            Some(header) => Ok((header, count)),
            None => Err(self.failure(&format!("its revision is not from 1 to {MAX_REVISION}"))),
        }
    }

    /// Passes each of the `total` keys of a revision to `take`, in order.
    fn visit(
        &mut self,
        revision: u64,
        total: u64,
        mut progress: impl FnMut(u64, u64),
        mut take: impl FnMut(&mut Self, &KeyValue) -> Result<(), CopyError>,
    ) -> Result<(), CopyError> {
        let revision = revision.cast_signed();
        let mut request = RangeRequest { revision, limit: FIRST_PAGE_KEYS, ..everything() };
        let (mut pages, mut done) = (Pages::new(), 0);
        while let Some((start, end)) = pages.next_range().filter(|_| done < total) {
            request.key = Bytes::copy_from_slice(start);
            request.range_end = Bytes::copy_from_slice(end);
            let page: RangeResponse = self.call(RANGE, &request)?;
            if page.more {
                request.limit = next_limit(request.limit, page.encoded_len());
            }
            for found in &page.kvs {
                if found.key < request.key {
                    return Err(self.failure("it lists its keys out of order").into());
                }
                request.key = [&found.key[..], &[0]].concat().into();
                take(self, found)?;
                done += 1;
            }
            pages.advance(summary(&page).as_ref());
            progress(done, total);
        }
        let miscounted = || self.failure(&format!("it counted {total} keys, but sent {done}"));
        Ok((done == total).ok_or_else(miscounted)?)
    }

    /// Checks that the `unleased` keys without a lease are still those of the `copied` revision,
    /// and returns the current one.
    fn check_unchanged(&mut self, copied: u64, unleased: u64) -> Result<u64, CopyError> {
        let (ResponseHeader { revision: latest, .. }, total) = self.count()?;
        if latest == copied {
            return Ok(latest);
        }
        let mut unchanged = 0;
        self.visit(
            latest,
            total,
            |_, _| (),
            |_, found| {
                if found.lease == 0 && found.mod_revision > copied {
                    return Err(CopyError::Outdated(Some(found.key.to_vec())));
                }
                unchanged += u64::from(found.lease == 0);
                Ok(())
            },
        )?;
        if unchanged == unleased { Ok(latest) } else { Err(CopyError::Outdated(None)) }
    }

    /// A lease that has ended since the copied revision has no time left.
    fn lifetime(&mut self, id: i64) -> Result<Lifetime, String> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let LeaseTimeToLiveResponse { ttl, granted_ttl, .. } = self.call(TIME_TO_LIVE, &request)?;
        // etcd rounds down to seconds.
        let left = u64::try_from(ttl).map_or(0, |ttl| (ttl + 1).min(granted_ttl));
        Ok(Lifetime { span: granted_ttl.saturating_mul(1000), left: left.saturating_mul(1000) })
    }

    fn call<R: Message + Default>(
        &mut self,
        path: &str,
        request: &impl Message,
    ) -> Result<R, String> {
        let mut result = self.channel.call(path, request, self.token.as_deref());
        // A token may expire during a long copy.
        if matches!(&result, Err(CallError::Refused(it)) if it.code() == Code::Unauthenticated) {
            self.log_in()?;
            result = self.channel.call(path, request, self.token.as_deref());
        }
        result.map_err(|error| self.explain(error))
    }

    fn explain(&self, error: CallError) -> String {
        let status = match error {
            CallError::Refused(status) => status,
            CallError::Failed(why) => return self.failure(&why),
        };
        let remedy = match status.code() {
            Code::PermissionDenied => "; name a --user who may read all keys, such as root",
            Code::OutOfRange => "; stop the clients of etcd, and repeat the command",
            // The requests are well-formed, so what they lack is a user.
            Code::InvalidArgument if self.source.login.is_none() => "; pass --user",
            _ => "",
        };
        self.failure(&format!("{}{remedy}", status.message()))
    }

    fn failure(&self, why: &str) -> String {
        format!("{}: {why}", self.endpoint)
    }
}

impl From<String> for CopyError {
    fn from(why: String) -> Self {
        Self::Unreadable(why)
    }
}

fn everything() -> RangeRequest {
    let zero = Bytes::from_static(&[0]);
    RangeRequest { key: zero.clone(), range_end: zero, ..RangeRequest::default() }
}

fn summary(page: &RangeResponse) -> Option<Page<'_>> {
    let (first, last) = (&page.kvs.first()?.key, &page.kvs.last()?.key);
    Some(Page { first, last, keys: page.kvs.len() as u64, count: page.count })
}

fn foreign(found: &KeyValue) -> Foreign<'_> {
    Foreign {
        key: &found.key,
        value: &found.value,
        created: found.create_revision,
        modified: found.mod_revision,
        count: found.version,
        lease: found.lease,
    }
}

/// etcd limits a page only by its number of keys, and builds it in memory.
fn next_limit(limit: i64, page_bytes: usize) -> i64 {
    let next = if page_bytes > PAGE_BYTES { limit / 2 } else { limit * 2 };
    next.clamp(1, MAX_PAGE_KEYS)
}

const RANGE: &str = "/etcdserverpb.KV/Range";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";

const PAGE_BYTES: usize = 8 << 20;
const FIRST_PAGE_KEYS: i64 = 16;
/// This many of the longest values stay below the 2 GiB of a gRPC message.
const MAX_PAGE_KEYS: i64 = 1024;
/// Leaves room for restores below 2^53, up to which JavaScript counts exactly.
const MAX_REVISION: u64 = 1 << 52;
