//! The result of a command, and its output formats.

use std::fmt::Write as _;

use coracle::{EntryId, Epoch, NodeId};
use coracle_machines::store::{Command, Life, Response};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;
use coracle_store::internal::direct;
use coracle_store::internal::json::{applied, change, found, tagged};
use coracle_store::{Applied, Client, StoreError};
use num_bigint::BigInt;
use serde_json::{Value, json};

use super::error::ClientError;
use crate::text::commands::{decode, describe, operations, printable};
use crate::text::progress;

/// The cluster's answer.
#[derive(Debug)]
pub enum Outcome {
    /// The integer.
    Integer(BigInt),
    /// The value of a key, if it has one.
    Value { key: String, value: Option<Vec<u8>>, details: Option<(u64, Life)> },
    /// An integer command or a retried command took effect.
    Applied { command: Vec<u8>, entry: EntryId, response: Response },
    /// A change took effect.
    Changed { what: String, applied: Applied },
}

impl Outcome {
    /// Interprets the response to an encoded command.
    ///
    /// # Errors
    /// If the state machine refused it, or a condition failed.
    pub fn of(
        command: &[u8],
        (entry, response): (EntryId, Response),
        client: &Client,
    ) -> Result<Self, ClientError> {
        let lists = match decode(command) {
            Some(
                Command::Change { conditions, operations }
                | Command::Transaction { conditions, operations },
            ) => Some((conditions, operations)),
            _ => None,
        };
        let applied = direct::applied(entry, response).map_err(|error| match error {
            StoreError::Unmet { condition, version } => {
                let unmet = lists.and_then(|(conditions, _)| conditions.iter().nth(condition));
                let key = unmet.map_or(&[][..], |condition| condition.key);
                ClientError::unmet(None, key, version, client)
            }
            error => error.into(),
        })?;
        let what = match lists {
            Some(_) if direct::is_substitute(command) => "the change".to_owned(),
            Some((_, done)) => operations(done),
            None => return Ok(Self::Applied { command: command.to_vec(), entry, response }),
        };
        Ok(Self::Changed { what, applied })
    }

    /// Reads a key, with its version and lifetime if the cluster has them.
    ///
    /// # Errors
    /// If no node answers.
    pub fn read(key: &str, client: &mut Client) -> Result<Self, ClientError> {
        let bar = progress::show(client);
        let found = client.read_at(key, 0);
        bar.finish_and_clear();
        let found = found?;
        // Before level 2 there are no versions.
        let details = found.as_ref().filter(|it| it.version > 0).map(|it| (it.version, it.life));
        let value = found.map(|found| found.value);
        Ok(Self::Value { key: key.to_owned(), value, details })
    }

    /// Whether the key was not set.
    pub const fn is_missing(&self) -> bool {
        matches!(self, Self::Value { value: None, .. })
    }

    /// Whether this is the result of a write.
    pub const fn is_done(&self) -> bool {
        matches!(self, Self::Applied { .. } | Self::Changed { .. })
    }

    /// Formats the outcome for people.
    pub fn text(&self, session: &mut Session) -> String {
        let (command, entry, response) = match self {
            Self::Integer(value) => return value.to_string(),
            Self::Value { key, value: Some(value), .. } => {
                return format!("{} = {}", printable(key.as_bytes()), printable(value));
            }
            Self::Value { key, value: None, .. } => {
                return format!("{} is not set", printable(key.as_bytes()));
            }
            Self::Changed { what, applied } => {
                let text = committed(what, applied.entry, applied.was_set);
                return match applied.deleted {
                    None => text,
                    Some(1) => format!("{text}; 1 key deleted"),
                    Some(count) => format!("{text}; {count} keys deleted"),
                };
            }
            Self::Applied { command, entry, response } => (command, *entry, *response),
        };
        let command: Option<Command<'_>> = decode(command);
        let what = command.as_ref().map_or_else(|| "a command".to_owned(), describe);
        match (response, command) {
            (Response::Sum(sum), Some(Command::Sum(left, right))) => {
                summary(session, &format!("{left} + {right} = {sum}"))
            }
            (Response::Deleted(was_set), Some(Command::Delete { .. })) => {
                committed(&what, entry, Some(was_set))
            }
            _ => committed(&what, entry, None),
        }
    }

    /// Formats the outcome as JSON. Integers are strings, since they may exceed the precision of
    /// JSON readers, and values that are not UTF-8 are hexadecimal.
    pub fn json(&self, epoch: Option<Epoch>) -> Value {
        match self {
            Self::Integer(value) => json!({ "integer": value.to_string() }),
            Self::Value { key, value, details } => {
                tagged(found(key.as_bytes(), value.as_deref(), *details), epoch)
            }
            Self::Changed { applied, .. } => tagged(change(applied), epoch),
            Self::Applied { command, entry, response } => match response {
                Response::Sum(sum) => {
                    let mut applied = applied(*entry, None);
                    applied["sum"] = json!(sum.to_string());
                    applied
                }
                Response::Deleted(was_set) => tagged(applied(*entry, Some(*was_set)), epoch),
                _ if matches!(decode(command), Some(Command::Set { .. })) => {
                    tagged(applied(*entry, None), epoch)
                }
                _ => applied(*entry, None),
            },
        }
    }

    /// The raw value.
    pub fn bytes(&self) -> Vec<u8> {
        match self {
            Self::Integer(value) => value.to_string().into_bytes(),
            Self::Value { value, .. } => value.clone().unwrap_or_default(),
            Self::Applied { .. } | Self::Changed { .. } => Vec::new(),
        }
    }
}

fn committed(what: &str, EntryId { term, index }: EntryId, was_set: Option<bool>) -> String {
    let note = if was_set == Some(false) { "; the key was not set" } else { "" };
    format!("committed: {what} (term {term}, index {index}){note}")
}

/// Formats the result of an addition, starting with a blank line. It looks up the leader, because a
/// retry may be answered by a node that no longer leads.
fn summary(session: &mut Session, result: &str) -> String {
    let performer = session.answered_by();
    let mut text = String::from("\nOperation Summary:\n");
    let node = |id: Option<NodeId>| match id {
        Some(id) => format!("Node {id}"),
        None => "unknown".to_owned(),
    };
    // Writing to a string cannot fail.
    let _written = write!(
        text,
        "Leader: {}\nOperation performed on: {}\nResult: {result}",
        node(session.leader()),
        node(performer)
    );
    text
}
