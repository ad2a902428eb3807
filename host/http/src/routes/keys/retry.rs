//! `/v1/retry`: resolves a command whose outcome is unknown.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use coracle::{EntryId, Epoch, Ticket};
use coracle_machines::store::{Command, LeaseId, Response as Outcome};
use coracle_server::decode_token;
use coracle_store::StoreError;
use coracle_store::internal::json::{applied, change, tagged};
use coracle_store::internal::{Request, Transport as _, direct, lease_id};
use serde_json::{Value, json};

use super::change::describe;
use crate::clients::Clients;
use crate::reply::{Problem, object};
use crate::routes::parameters::Parameters;

/// Resumes the command of the token in the body. It takes effect at most once.
pub async fn retry(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    token: Bytes,
) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let ticket = decode_token(&String::from_utf8_lossy(&token)).map_err(Problem::bad)?;
    let command = Ticket::decode(&ticket).map(|ticket| ticket.command().to_vec());
    let command = command.as_deref().and_then(|command| postcard::from_bytes(command).ok());
    let mut link = clients.link().await.map_err(|error| Problem::from(error).of_retry())?;
    let done = link.submit(Request::Resume(ticket)).await?;
    if let Err(StoreError::Unmet { condition, version }) = done.applied() {
        let key = condition_key(command, condition).unwrap_or_default().to_vec();
        return Err(describe(&mut link, key, version, Some(done.epoch)).await.into());
    }
    Ok(object(StatusCode::OK, &answer(command, done.entry, Some(done.epoch), done.response)?))
}

/// Builds the response that the original request would have had.
fn answer(
    command: Option<Command<'_>>,
    entry: EntryId,
    epoch: Option<Epoch>,
    outcome: Outcome,
) -> Result<Value, StoreError> {
    let id = |index| epoch.map_or(index, |epoch| lease_id(index, epoch).0);
    Ok(match (command, outcome) {
        (_, Outcome::Refused(why)) => return Err(StoreError::Refused(why)),
        (Some(Command::Lease { .. }), _) => json!({ "lease": id(entry.index.0) }),
        (Some(Command::Release(LeaseId(index))), Outcome::Deleted(was_there)) => {
            json!({ "lease": id(index), "was_there": was_there })
        }
        (_, Outcome::DeletedKeys(_)) => tagged(change(&direct::applied(entry, outcome)?), epoch),
        (_, Outcome::Deleted(was_set)) => tagged(applied(entry, Some(was_set)), epoch),
        (Some(Command::Set { .. } | Command::Change { .. } | Command::Transaction { .. }), _) => {
            tagged(applied(entry, None), epoch)
        }
        (_, Outcome::Sum(sum)) => {
            let mut answer = applied(entry, None);
            answer["sum"] = json!(sum.to_string());
            answer
        }
        _ => applied(entry, None),
    })
}

fn condition_key(command: Option<Command<'_>>, position: usize) -> Option<&[u8]> {
    let (Command::Change { conditions, .. } | Command::Transaction { conditions, .. }) = command?
    else {
        return None;
    };
    Some(conditions.iter().nth(position)?.key)
}

#[cfg(test)]
mod tests {
    use coracle::{Index, Term};
    use coracle_machines::Refusal;

    use super::*;

    #[test]
    fn a_retry_is_answered_as_the_first_request() {
        let entry = EntryId { term: Term(2), index: Index(7) };
        let (epoch, tag) = (Epoch(0xabc), "7@0000000000000abc");
        let answer = |command, outcome| answer(Some(command), entry, Some(epoch), outcome);
        let set = Command::Set { key: b"a", value: b"1" };
        assert_eq!(answer(set, Outcome::Done), Ok(json!({ "term": 2, "index": 7, "tag": tag })));
        let delete = Command::Delete { key: b"a" };
        let deleted = json!({ "term": 2, "index": 7, "tag": tag, "was_set": false });
        assert_eq!(answer(delete, Outcome::Deleted(false)), Ok(deleted));
        assert_eq!(
            answer(Command::Lease { span: 3000 }, Outcome::Done),
            Ok(json!({ "lease": lease_id(7, epoch).0 }))
        );
        let released = json!({ "lease": lease_id(3, epoch).0, "was_there": true });
        assert_eq!(answer(Command::Release(LeaseId(3)), Outcome::Deleted(true)), Ok(released));
        let deleted = json!({ "term": 2, "index": 7, "tag": tag, "deleted": 3 });
        assert_eq!(answer(set, Outcome::DeletedKeys(3)), Ok(deleted));
        let refused = Outcome::Refused(Refusal::NoSuchLease);
        assert_eq!(answer(set, refused), Err(StoreError::Refused(Refusal::NoSuchLease)));
    }
}
