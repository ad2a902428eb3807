//! `/v1/integer`: the integer that all nodes share.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use coracle_machines::LIMIT_BYTES;
use coracle_machines::store::{Command, Query};
use coracle_store::internal::integer::{parse, to_number, value};
use coracle_store::internal::json::applied;
use coracle_store::internal::{Reader, Request, Transport as _};
use serde_json::json;

use crate::clients::Clients;
use crate::reply::{Problem, object};
use crate::routes::parameters::{Parameters, wants_json};

pub async fn get(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mut parameters = Parameters::of(&uri)?;
    let is_json = parameters.flag("json")? || wants_json(&headers);
    parameters.end()?;
    let read = |reader: &mut Reader<'_>| reader.ask(&Query::Integer, |answer| value(&answer));
    let integer = clients.link().await?.fetch(read).await?.to_string();
    if is_json {
        // A string, since it may exceed the range of JSON numbers.
        return Ok(object(StatusCode::OK, &json!({ "integer": integer })));
    }
    Ok(format!("{integer}\n").into_response())
}

/// Commits one of `add`, `sub` and `mul`.
pub async fn change(State(clients): State<Arc<Clients>>, uri: Uri) -> Result<Response, Problem> {
    let mut parameters = Parameters::of(&uri)?;
    let operands = ["add", "sub", "mul"].map(|verb| parameters.take(verb));
    parameters.end()?;
    let form = || Problem::bad("name an operation: ?add=N, ?sub=N or ?mul=N; nothing happened");
    let read = |operand: &[u8]| {
        // In a query, a plus sign stands for a space.
        let integer = parse(str::from_utf8(operand).ok()?.trim_start())?;
        to_number::<LIMIT_BYTES>(&integer)
    };
    let (position, operand) = match &operands {
        [Some(operand), None, None] => (0, operand),
        [None, Some(operand), None] => (1, operand),
        [None, None, Some(operand)] => (2, operand),
        _ => return Err(form()),
    };
    let operand = read(operand).ok_or_else(form)?;
    let operand = operand.as_integer();
    let command = match position {
        0 => Command::Add(operand),
        1 => Command::Sub(operand),
        _ => Command::Mul(operand),
    };
    let command = postcard::to_vec(&command).unwrap_or_default();
    let done = clients.writer().await?.submit(Request::new(command)).await?;
    Ok(object(StatusCode::OK, &applied(done.applied()?.entry, None)))
}
