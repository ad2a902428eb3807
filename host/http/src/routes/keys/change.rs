//! Commits changes, and builds their responses.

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
    /// Its epoch, or `None` if keys have no versions yet.
    epoch: Option<Epoch>,
}

/// Commits a change. `lines` has the position of each condition in the request.
///
/// # Errors
/// If it was refused, or its outcome is unknown.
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

/// Enables versions if all members support them. Short values can be set either way.
fn has_versions(client: &mut Client) -> Result<bool, StoreError> {
    match client.need_versions() {
        Ok(()) => Ok(true),
        Err(StoreError::OldMember) => Ok(false),
        Err(error) => Err(error),
    }
}

impl Done {
    /// Builds the response. If a single key was set, its version is the `ETag`.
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
