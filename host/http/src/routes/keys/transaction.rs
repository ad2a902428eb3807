//! `/v1/txn`: transactions. Each JSON object is one line of `coracle client txn`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use coracle_store::{Change, Mutation, Precondition, Version};
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::Deserialize;

use super::change;
use super::list::deletable;
use crate::clients::Clients;
use crate::reply::Problem;
use crate::routes::parameters::{JSON_SUFFIX, Parameters, checked, life, span};

/// A condition or an operation. Fields that end in `_hex` hold binary data.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
enum Line {
    IfAbsent {
        key: Option<String>,
        key_hex: Option<String>,
    },
    IfPresent {
        key: Option<String>,
        key_hex: Option<String>,
    },
    IfVersion {
        key: Option<String>,
        key_hex: Option<String>,
        version: StatedVersion,
    },
    IfValue {
        key: Option<String>,
        key_hex: Option<String>,
        value: Option<String>,
        value_hex: Option<String>,
    },
    Set {
        key: Option<String>,
        key_hex: Option<String>,
        value: Option<String>,
        value_hex: Option<String>,
        ttl: Option<String>,
        lease: Option<u64>,
    },
    Del {
        key: Option<String>,
        key_hex: Option<String>,
    },
    DelPrefix {
        prefix: Option<String>,
        prefix_hex: Option<String>,
    },
}

/// A version, as a number or a tag.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a version is a number or a tag")]
enum StatedVersion {
    Number(u64),
    Tag(String),
}

pub async fn commit(
    State(clients): State<Arc<Clients>>,
    uri: Uri,
    text: Bytes,
) -> Result<Response, Problem> {
    Parameters::of(&uri)?.end()?;
    let (change, lines) = read(&text)?;
    drop(text);
    Ok(change::respond(&change::commit(&clients, change, &lines).await?))
}

/// Parses a change, and returns it with the positions of its conditions.
fn read(text: &[u8]) -> Result<(Change, Vec<usize>), Problem> {
    let lines: Vec<Line> = serde_json::from_slice(text).map_err(|error| {
        let form = r#"[{"op":"if-absent","key":"a"},{"op":"set","key":"a","value":"1"}]"#;
        Problem::bad(format!("{error}; the body has the form {form}; nothing happened"))
    })?;
    let (mut change, mut positions) = (Change::new(), Vec::new());
    for (position, line) in (1..).zip(lines) {
        let named = |problem: Problem| problem.at(position);
        match line.part().map_err(named)? {
            Part::Condition(..) if !change.operations.is_empty() => {
                return Err(named(Problem::bad("conditions must come before operations")));
            }
            Part::Condition(key, precondition) => {
                change.conditions.push((key, precondition));
                positions.push(position);
            }
            Part::Operation(operation) => change.operations.push(operation),
        }
    }
    Ok((change, positions))
}

enum Part {
    Condition(Vec<u8>, Precondition),
    Operation(Mutation),
}

impl Line {
    fn part(self) -> Result<Part, Problem> {
        Ok(match self {
            Self::IfAbsent { key, key_hex } => {
                Part::Condition(key_of(key, key_hex)?, Precondition::Absent)
            }
            Self::IfPresent { key, key_hex } => {
                Part::Condition(key_of(key, key_hex)?, Precondition::Present)
            }
            Self::IfVersion { key, key_hex, version } => {
                let precondition = match version {
                    StatedVersion::Number(number) => Precondition::Version(number),
                    StatedVersion::Tag(tag) => {
                        let version = tag.split(JSON_SUFFIX).next().unwrap_or_default();
                        version
                            .parse::<Version>()
                            .map_err(|why| Problem::bad(why.to_string()))?
                            .into()
                    }
                };
                Part::Condition(key_of(key, key_hex)?, precondition)
            }
            Self::IfValue { key, key_hex, value, value_hex } => {
                let value = bytes("value", value, value_hex)?;
                Part::Condition(key_of(key, key_hex)?, Precondition::Value(value))
            }
            Self::Set { key, key_hex, value, value_hex, ttl, lease } => {
                let key = key_of(key, key_hex)?;
                let value = bytes("value", value, value_hex)?;
                let life = life(ttl.map(|ttl| span(&ttl)).transpose()?, lease)?;
                Part::Operation(Mutation::Set { key, value, life })
            }
            Self::Del { key, key_hex } => {
                Part::Operation(Mutation::Delete { key: key_of(key, key_hex)? })
            }
            Self::DelPrefix { prefix, prefix_hex } => {
                let prefix = deletable(bytes("prefix", prefix, prefix_hex)?)?;
                Part::Operation(Mutation::DeletePrefix { prefix })
            }
        })
    }
}

fn key_of(key: Option<String>, hex: Option<String>) -> Result<Vec<u8>, Problem> {
    let key = checked(bytes("key", key, hex)?)?;
    if key.is_empty() { Err(Problem::bad("a key must not be empty")) } else { Ok(key) }
}

/// Decodes a field that is given as either text or hexadecimal.
fn bytes(name: &str, text: Option<String>, hex: Option<String>) -> Result<Vec<u8>, Problem> {
    match (text, hex) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(digits)) => HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| {
            Problem::bad(format!("{name}_hex must have two hexadecimal digits per byte"))
        }),
        _ => Err(Problem::bad(format!("give exactly one of {name} and {name}_hex"))),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use axum::response::IntoResponse as _;
    use coracle_store::{LeaseId, Life};

    use super::*;

    #[test]
    fn lines_are_those_of_the_command_line() {
        let text = br#"[{"op":"if-absent","key":"lock"}, {"op":"if-version","key_hex":"ff00","version":7},
            {"op":"if-value","key":"mode","value_hex":"FE"}, {"op":"if-present","key":"a"},
            {"op":"set","key":"lock","value":"me","ttl":"30s"}, {"op":"set","key":"a","value":"","lease":9},
            {"op":"del","key":"\u0001"}]"#;
        let (change, positions) = read(text).unwrap();
        let set = |key: &str, value: &str, life| Mutation::Set {
            key: key.into(),
            value: value.into(),
            life,
        };
        assert_eq!(
            change.conditions,
            [
                (b"lock".to_vec(), Precondition::Absent),
                (vec![0xff, 0], Precondition::Version(7)),
                (b"mode".to_vec(), Precondition::Value(vec![0xfe])),
                (b"a".to_vec(), Precondition::Present),
            ]
        );
        assert_eq!(
            change.operations,
            [
                set("lock", "me", Life::Span(30_000)),
                set("a", "", Life::Lease(LeaseId(9))),
                Mutation::Delete { key: vec![1] },
            ]
        );
        assert_eq!(positions, [1, 2, 3, 4]);
    }

    #[test]
    fn what_is_no_line_is_refused() {
        for text in [
            "",
            "{}",
            r#"[{"key":"a"}]"#,
            r#"[{"op":"get","key":"a"}]"#,
            r#"[{"op":"set","key":"a"}]"#,
            r#"[{"op":"set","key":"","value":"1"}]"#,
            r#"[{"op":"set","key":"\u0000a","value":"1"}]"#,
            r#"[{"op":"set","key":"a","key_hex":"61","value":"1"}]"#,
            r#"[{"op":"set","key_hex":"6","value":"1"}]"#,
            r#"[{"op":"set","key":"a","value":"1","if-absent":true}]"#,
            r#"[{"op":"set","key":"a","value":"1","ttl":"soon"}]"#,
            r#"[{"op":"del","key":"a"},{"op":"if-absent","key":"a"}]"#,
        ] {
            let problem = read(text.as_bytes()).unwrap_err();
            assert_eq!(problem.into_response().status(), StatusCode::BAD_REQUEST, "{text}");
        }
    }
}
