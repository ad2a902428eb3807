//! Commits changes, and builds their responses.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use coracle::{EntryId, Epoch};
use coracle_store::internal::json::{self, Unmet, tagged};
use coracle_store::internal::{CommandError, Transport as _, operations};
use coracle_store::{Applied, Change, Mutation, Precondition, StoreError, Version};

use super::tags;
use crate::clients::{Clients, Link, queue_for};
use crate::reply::{Problem, json_line, object};

/// A change that has taken effect.
pub struct Done {
    applied: Applied,
    /// Its epoch, or `None` if that is new and its keys may have no versions yet.
    epoch: Option<Epoch>,
}

/// A change that the store has evaluated, or the position of the condition that does not hold.
pub type Outcome = Result<Done, (usize, Unmet)>;

/// Commits a change. `lines` has the position of each condition in the request.
///
/// # Errors
/// If it was refused, or its outcome is unknown.
pub async fn commit(
    clients: &Arc<Clients>,
    change: Change,
    lines: &[usize],
) -> Result<Done, Problem> {
    let outcome = attempt(clients, &Arc::new(change)).await?;
    outcome.map_err(|(at, unmet)| Unmet { line: lines.get(at).copied(), ..unmet }.into())
}

/// Submits a change. A long one first waits for its turn.
pub async fn attempt(clients: &Arc<Clients>, change: &Arc<Change>) -> Result<Outcome, Problem> {
    let bytes = size(change);
    if clients.commands.is_exempt(bytes) {
        return submit(clients, change).await;
    }
    let reservation = queue_for(&clients.commands, bytes).await?;
    let (clients, change) = (Arc::clone(clients), Arc::clone(change));
    // The command continues if the HTTP client disconnects, so its reservation must too.
    let task = tokio::spawn(async move {
        let _reservation = reservation;
        submit(&clients, &change).await
    });
    let unknown = |error| format!("outcome unknown: {error}");
    task.await.map_err(|error| Problem::new(StatusCode::GATEWAY_TIMEOUT, unknown(error)))?
}

async fn submit(clients: &Clients, change: &Change) -> Result<Outcome, Problem> {
    let mut link = clients.writer().await?;
    let versioned = match operations::need_versions(&mut link).await {
        // A member that is down may hold the store at level 1, where short values can still be set.
        Err(StoreError::Unsupported) => None,
        raised => Some(raised?),
    };
    match operations::change(&mut link, change).await {
        Ok((applied, epoch)) => {
            Ok(Ok(Done { applied, epoch: versioned.filter(|it| *it == epoch) }))
        }
        Err(CommandError { error: StoreError::Unmet { condition, version }, .. }) => {
            let key = change.conditions.get(condition).map_or_default(|(key, _)| key.clone());
            let epoch = link.known_epoch();
            Ok(Err((condition, describe(&mut link, key, version, epoch).await)))
        }
        Err(failed) => Err(failed.into()),
    }
}

/// Describes a failed condition, with the key's value if that can be read.
pub async fn describe(
    link: &mut Link<'_>,
    key: Vec<u8>,
    version: u64,
    epoch: Option<Epoch>,
) -> Unmet {
    let bare = Unmet { line: None, key: key.clone(), version, value: None, epoch };
    if version == 0 {
        return bare;
    }
    link.fetch(move |reader| Ok(reader.unmet(key, version, epoch))).await.unwrap_or(bare)
}

/// The approximate size of a change's command.
fn size(change: &Change) -> usize {
    let conditions = change.conditions.iter().map(|(key, is)| match is {
        Precondition::Value(value) => key.len() + value.len(),
        _ => key.len(),
    });
    let operations = change.operations.iter().map(|operation| match operation {
        Mutation::Set { key, value, .. } => key.len() + value.len(),
        Mutation::Delete { key } | Mutation::DeletePrefix { prefix: key } => key.len(),
        _ => 0,
    });
    conditions.chain(operations).map(|bytes| bytes + STEP_BYTES).sum()
}

/// The response to a transaction or a deletion.
pub fn respond(done: &Done) -> Response {
    object(StatusCode::OK, &tagged(json::change(&done.applied), done.epoch))
}

/// The response to a `PUT`, whose new version is the `ETag`.
pub fn respond_to_put(done: &Done) -> Response {
    if done.epoch.is_none() {
        return respond(done);
    }
    let version = Version { number: done.applied.version(), epoch: done.epoch };
    let mut response = json_line(StatusCode::OK, set(done.applied.entry, version));
    response.headers_mut().extend(tags::raw(version));
    response
}

/// Formats directly, since building a JSON object would take a dozen allocations.
fn set(EntryId { term, index }: EntryId, tag: Version) -> String {
    format!("{{\"index\":{},\"tag\":\"{tag}\",\"term\":{}}}\n", index.0, term.0)
}

/// The overhead of one condition or operation.
const STEP_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use coracle::{Index, Term};

    use super::*;

    #[test]
    fn a_put_is_answered_like_any_other_change() {
        let (entry, epoch) = (EntryId { term: Term(2), index: Index(7) }, Some(Epoch(0xabc)));
        let general = tagged(json::applied(entry, None), epoch);
        assert_eq!(set(entry, Version { number: 7, epoch }), format!("{general}\n"));
    }
}
