//! Changes, and what is answered to them.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use coracle::Epoch;
use coracle_store::json::{Unmet, applied, tagged};
use coracle_store::{Applied, Change, Client, StoreError, Version};

use super::tags::{self, Guard};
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
    mut change: Change,
    lines: Vec<usize>,
    guard: Option<Guard>,
) -> Result<Done, Problem> {
    let done = clients.change(move |client| {
        let has_versions = has_versions(client)?;
        let outcome = match guard {
            Some(guard) => guard.apply(client, &mut change),
            None => client.change(&change),
        };
        match outcome {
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
                .extend(tags::raw(Version { number: self.applied.version(), epoch: self.epoch }));
        }
        response
    }
}
