//! The store's operations, over any [`Transport`]. [`Client`](super::Client) documents their results
//! and errors.

use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::{Command, LeaseId};

use super::Until;
use super::transport::{CommandError, Committed, Renewal, Request, Transport};
use crate::encoding::{encode, without_drift};
use crate::numbers::{has_offset, lease_id, lease_index};
use crate::{Applied, Change, StoreError, direct};

/// Raises the cluster to level 2 if necessary, so that keys have versions. Returns the epoch that is
/// known to be at that level.
pub async fn need_versions(transport: &mut impl Transport) -> Result<Epoch, StoreError> {
    if let Some(epoch) = transport.epoch_with_versions() {
        return Ok(epoch);
    }
    let (has_versions, mut epoch) = probe(transport).await?;
    if !has_versions {
        let raised = transport.submit(Request::new(direct::encode_raise())).await;
        // The command has no visible effect, so an unknown outcome counts as a refusal.
        let unnoticed = |failed: CommandError| match failed.error {
            StoreError::Failure(failure) => failure.without_effect().into(),
            error => error,
        };
        epoch = raised.map_err(unnoticed)?.epoch;
    }
    transport.note_versions(epoch);
    Ok(epoch)
}

/// Applies all operations of a change if all its conditions hold, and otherwise none.
pub async fn change(
    transport: &mut impl Transport,
    change: &Change,
) -> Result<(Applied, Epoch), CommandError> {
    let named = direct::named_epoch(change)?;
    if named.is_none() && change.leases().any(has_offset) {
        working_epoch(transport).await?;
    }
    // Versions and leases would mean something else in another epoch.
    let epoch = named.or_else(|| transport.known_epoch().filter(|_| change.has_indexes()));
    let bytes = direct::encode_change(change, epoch)?;
    match commit(transport, Request::Command { bytes, epoch, needs_copies: true }).await {
        Ok(done) => Ok((done.applied()?, done.epoch)),
        Err(CommandError { error: StoreError::FormedAnew, .. })
            if named.is_some() && named != transport.known_epoch() =>
        {
            Err(StoreError::OtherEpoch.into())
        }
        Err(CommandError { error: StoreError::TooLong { bytes, limit, .. }, .. }) => {
            Err(StoreError::TooLong { part: direct::longest_part(change), bytes, limit }.into())
        }
        Err(failed) => Err(failed),
    }
}

/// Grants a lease that expires unless it is renewed within `span`.
pub async fn lease(
    transport: &mut impl Transport,
    span: Duration,
) -> Result<LeaseId, CommandError> {
    let bytes = direct::encode_lease(span);
    let done =
        transport.submit(Request::Command { bytes, epoch: None, needs_copies: false }).await?;
    Ok(lease_id(done.applied()?.version(), done.epoch))
}

/// Renews a lease. Returns its deadline and its span, or `None` if it has expired.
pub async fn renew(
    transport: &mut impl Transport,
    lease: LeaseId,
) -> Result<Option<(Until, Duration)>, StoreError> {
    let assumed = working_epoch(transport).await?;
    // The span counts from when the request was first sent.
    let sent = transport.now();
    let Renewal { epoch, span } = transport.keep_alive(lease_index(lease, assumed)).await?;
    if epoch != assumed {
        return Err(StoreError::FormedAnew);
    }
    let until = |span: Duration| (Until(sent.saturating_add(without_drift(span))), span);
    Ok(span.map(Duration::from_millis).map(until))
}

/// Revokes a lease and deletes its keys. Returns whether it still existed.
pub async fn release(transport: &mut impl Transport, lease: LeaseId) -> Result<bool, CommandError> {
    let epoch = working_epoch(transport).await?;
    let bytes = encode(&Command::Release(lease_index(lease, epoch)));
    let request = Request::Command { bytes, epoch: Some(epoch), needs_copies: true };
    match commit(transport, request).await {
        Ok(done) => Ok(done.applied()?.was_set == Some(true)),
        // At level 2 every member knows the command, so the leader must have rejected it.
        Err(CommandError { error: StoreError::Unsupported, .. }) if probe(transport).await?.0 => {
            Err(StoreError::LeaseOfLock.into())
        }
        Err(failed) => Err(failed),
    }
}

/// Submits a command. If its epoch has ended, the transport moves to the current one, so that the
/// error is reported only once.
pub(crate) async fn commit(
    transport: &mut impl Transport,
    request: Request,
) -> Result<Committed, CommandError> {
    let result = transport.submit(request).await;
    if let Err(CommandError { error: StoreError::FormedAnew, .. }) = result {
        probe(transport).await?;
    }
    result
}

/// Asks whether the cluster is at level 2, and for its epoch.
pub(crate) async fn probe(transport: &mut impl Transport) -> Result<(bool, Epoch), StoreError> {
    transport.fetch(|reader| Ok((reader.has_versions()?, reader.epoch()))).await
}

/// The known epoch, or else the cluster's.
async fn working_epoch(transport: &mut impl Transport) -> Result<Epoch, StoreError> {
    match transport.known_epoch() {
        Some(epoch) => Ok(epoch),
        None => Ok(probe(transport).await?.1),
    }
}
