//! Commits changes, and builds their responses.

use axum::http::StatusCode;
use axum::response::Response;
use coracle::{EntryId, Epoch};
use coracle_store::internal::json::{self, Unmet, tagged};
use coracle_store::internal::{CommandError, Transport as _, operations};
use coracle_store::{Applied, Change, StoreError, Version};

use super::tags;
use crate::clients::{Clients, Link};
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
pub async fn commit(clients: &Clients, change: Change, lines: &[usize]) -> Result<Done, Problem> {
    let outcome = attempt(clients, &change).await?;
    outcome.map_err(|(at, unmet)| Unmet { line: lines.get(at).copied(), ..unmet }.into())
}

/// Submits a change.
pub async fn attempt(clients: &Clients, change: &Change) -> Result<Outcome, Problem> {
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
