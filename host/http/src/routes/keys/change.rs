//! Commits changes, and builds their responses.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use coracle::EntryId;
use coracle_store::json::{self, tagged};
use coracle_store::{Change, Version};

use super::tags;
use crate::clients::{Clients, Done, Outcome};
use crate::reply::{Problem, json_line, object};

/// Commits a change. `lines` has the position of each condition in the request.
///
/// # Errors
/// If it was refused, or its outcome is unknown.
pub async fn commit(clients: &Clients, change: Change, lines: &[usize]) -> Result<Done, Problem> {
    match clients.commit(&Arc::new(change)).await? {
        Outcome::Done(done) => Ok(done),
        Outcome::Unmet(condition, mut unmet) => {
            unmet.line = lines.get(condition).copied();
            Err(unmet.into())
        }
    }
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
    use coracle::{Epoch, Index, Term};

    use super::*;

    #[test]
    fn a_put_is_answered_like_any_other_change() {
        let (entry, epoch) = (EntryId { term: Term(2), index: Index(7) }, Some(Epoch(0xabc)));
        let general = tagged(json::applied(entry, None), epoch);
        assert_eq!(set(entry, Version { number: 7, epoch }), format!("{general}\n"));
    }
}
