//! Changes, and what is answered to them.

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use coracle::Epoch;
use coracle_store::json::{Unmet, applied, tagged};
use coracle_store::{Applied, Change, Client, StoreError, Version};

use crate::clients::Clients;
use crate::reply::{Problem, object};

/// A change that has taken effect.
pub struct Done {
    applied: Applied,
    /// Its epoch, if the cluster has versions, so that its index is the version of the keys.
    epoch: Option<Epoch>,
}

/// Has a change done. `lines` are the places of its conditions in what the client has sent.
///
/// # Errors
/// When it was not done, or may not have been.
pub async fn commit(
    clients: &Arc<Clients>,
    change: Change,
    lines: Vec<usize>,
) -> Result<Done, Problem> {
    let done = clients.change(move |client| {
        let has_versions = has_versions(client)?;
        match client.change(&change) {
            Err(StoreError::Unmet { condition, version }) => {
                let key = change.conditions.get(condition).map_or(&[][..], |(key, _)| key);
                let line = lines.get(condition).copied();
                Ok(Err(Unmet::new(line, key, version, client.session())))
            }
            applied => {
                Ok(Ok(Done { applied: applied?, epoch: client.epoch().filter(|_| has_versions) }))
            }
        }
    });
    Ok(done.await??)
}

/// Brings the cluster to where keys have versions. While a member does not know them, short values can still be
/// set.
fn has_versions(client: &mut Client) -> Result<bool, StoreError> {
    match client.need_versions() {
        Ok(()) => Ok(true),
        Err(StoreError::OldMember) => Ok(false),
        Err(error) => Err(error),
    }
}

impl Done {
    /// What is answered, with the version as an `ETag` if there is one key that has it now.
    pub fn answer(&self, is_set: bool) -> Response {
        let Applied { entry, was_set, .. } = self.applied;
        let mut response = object(StatusCode::OK, &tagged(applied(entry, was_set), self.epoch));
        if is_set && self.epoch.is_some() {
            response
                .headers_mut()
                .extend(tag(Version { number: self.applied.version(), epoch: self.epoch }));
        }
        response
    }
}

/// A version as a header.
pub fn tag(version: Version) -> Option<(header::HeaderName, HeaderValue)> {
    Some((header::ETAG, HeaderValue::try_from(format!("\"{version}\"")).ok()?))
}
