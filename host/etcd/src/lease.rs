//! The Lease service.

use bytes::Bytes;
use coracle_machines::store::{Answer, Response};
use coracle_server::internal::{HandleInternals, Submitted};
use coracle_store::Store;
use coracle_store::internal::mvcc::{self, Command, Keyspace as _, MIN_LEASE_ID, MIN_SPAN};

use crate::error::{self, Error, Result};
use crate::member::{EtcdApi, TIMEOUT, random};
use crate::messages::{
    Empty, HeaderResponse, Lease, LeaseGrantRequest, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, ResponseHeader,
};
use crate::range::positive;

impl EtcdApi {
    pub async fn grant(&self, request: LeaseGrantRequest) -> Result<LeaseResponse> {
        if request.ttl > MAX_TTL {
            return Err(error::LEASE_TOO_LONG);
        }
        let span = span_of(positive(request.ttl).unwrap_or(0).max(MIN_SPAN / 1000));
        let id = match request.id {
            ..MIN_LEASE_ID => {
                let why =
                    format!("coracle: lease ids below {MIN_LEASE_ID} are reserved: use another");
                return Err(Error::invalid(why));
            }
            id @ MIN_LEASE_ID..0 => self.raise().await.map(|()| id)?,
            // Random, so that a later epoch does not reuse it, and exact in JavaScript.
            0 => (random()? >> 12).max(1).cast_signed(),
            id => id,
        };
        let (_, header) = self.commit(Command::Grant { id, span }.encode()).await?;
        Ok(LeaseResponse { header: Some(header), id, ttl: ttl_of(span) })
    }

    pub async fn revoke(&self, Lease { id }: Lease) -> Result<HeaderResponse> {
        match self.commit(mvcc::encode_release(id)).await? {
            (Response::Deleted(true), header) => Ok(HeaderResponse { header: Some(header) }),
            _ => Err(error::NO_SUCH_LEASE),
        }
    }

    /// A lease that has ended gets a TTL of zero.
    pub async fn keep_alive(&self, Lease { id }: Lease) -> Result<LeaseResponse> {
        let (span, header) = self.ask_leader(mvcc::encode_renewal(id)).await?;
        Ok(LeaseResponse { header: Some(header), id, ttl: span.map_or(0, ttl_of) })
    }

    pub async fn time_to_live(
        &self,
        LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        let look = move |store: &Store| {
            let (span, all) = store.granted_lease(id)?;
            Some((span, all.take_while(|_| keys).cloned().collect::<Vec<_>>()))
        };
        let (lease, header) = self.read(look).await?;
        let (left, _) = self.ask_leader(mvcc::encode_time_left(id)).await?;
        let (ttl, granted_ttl, keys) = match left.zip(lease) {
            Some((left, (span, keys))) => {
                ((left / 1000).min(ttl_of(span)).cast_signed(), ttl_of(span), keys)
            }
            None => (-1, 0, Vec::new()),
        };
        let keys = keys.into_iter().map(Bytes::from_owner).collect();
        Ok(LeaseTimeToLiveResponse { header: Some(header), id, ttl, granted_ttl, keys })
    }

    pub async fn leases(&self, _: Empty) -> Result<LeaseLeasesResponse> {
        let (ids, header) = self.read(Store::granted_leases).await?;
        let leases = ids.into_iter().map(|id| Lease { id }).collect();
        Ok(LeaseLeasesResponse { header: Some(header), leases })
    }

    /// Sends a query that the leader answers with a lease's milliseconds.
    async fn ask_leader(&self, query: Vec<u8>) -> Result<(Option<u64>, ResponseHeader)> {
        let submitted = self.handle.begin_renewal_within(TIMEOUT, query).await?;
        let Submitted::Applied { epoch, entry, response } = submitted else {
            return Err(error::NO_LEADER);
        };
        let Ok(Answer::Lease(span)) = postcard::from_bytes(&response) else {
            return Err(error::TIMED_OUT);
        };
        // The leader's index may belong to an entry that is no revision, such as a configuration.
        let (_, local) = self.look(|_| ()).await?;
        Ok((span, self.header(epoch, local.revision.min(entry.index.0))))
    }
}

/// The milliseconds that the cluster counts for a TTL. etcd's clients rely on all of it, so this adds 1 %
/// for clock drift.
const fn span_of(ttl: u64) -> u64 {
    ttl * 1010 + 1
}

/// The inverse of [`span_of`]. A store may also hold leases of whole seconds.
const fn ttl_of(span: u64) -> u64 {
    if span.is_multiple_of(1000) { span / 1000 } else { span / 1010 }
}

/// etcd's limit, in seconds.
const MAX_TTL: i64 = 9_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_lasts_a_hundredth_longer_than_its_client_is_told() {
        for ttl in [2, 99, 100, 1000, MAX_TTL.cast_unsigned()] {
            assert!(span_of(ttl) > ttl * 1010);
            assert_eq!([ttl_of(span_of(ttl)), ttl_of(ttl * 1000)], [ttl; 2]);
        }
    }
}
