//! Formats commands for the log and for answers.

use std::time::Duration;

use coracle_machines::store::{
    Command, Condition, Expected, LeaseId, Life, List, MAX_OPERATIONS, MAX_PIECE_BYTES, Operation,
    Value,
};
use coracle_server::internal::duration;
use coracle_store::internal::integer::to_big;
use log::{Level, log_enabled};

use super::decode;

/// Formats a command as a user would type it. A sum keeps the log's established form, `Add(5, 3)`.
pub fn describe(command: &Command<'_>) -> String {
    render(command, true)
}

/// Formats an encoded command for the log, or returns `None` if it does not decode. Values may be
/// secret, so they appear only at trace level.
pub fn describe_bytes(bytes: &[u8]) -> Option<String> {
    Some(render(&decode(bytes)?, log_enabled!(Level::Trace)))
}

/// Formats the operations of a change, without its conditions.
pub fn operations(operations: List<'_, Operation<'_>>) -> String {
    join(operations.iter().map(|it| operation(it, true)))
}

/// Joins the parts of a transaction, leaving out the end of a very long one.
fn join(mut parts: impl Iterator<Item = String>) -> String {
    let mut shown: Vec<String> = parts.by_ref().take(2 * MAX_OPERATIONS).collect();
    shown.extend(parts.next().map(|_| "and more".to_owned()));
    shown.join("; ")
}

/// Escapes control characters, so that untrusted text stays on one line.
pub fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    if !text.contains(char::is_control) {
        return text.into_owned();
    }
    let shown = |character: char| {
        if character.is_control() {
            character.escape_default().to_string()
        } else {
            character.to_string()
        }
    };
    text.chars().map(shown).collect()
}

/// Formats a command, with or without its values.
fn render(command: &Command<'_>, has_values: bool) -> String {
    match *command {
        Command::Add(operand) => format!("add {}", to_big(operand)),
        Command::Sub(operand) => format!("sub {}", to_big(operand)),
        Command::Mul(operand) => format!("mul {}", to_big(operand)),
        Command::Sum(left, right) => format!("Add({left}, {right})"),
        Command::Set { key, value } => operation(
            Operation::Set { key, value: Value::Whole(value), life: Life::Forever },
            has_values,
        ),
        Command::Delete { key } => operation(Operation::Delete { key }, has_values),
        Command::Change { conditions, operations }
        | Command::Transaction { conditions, operations } => {
            let conditions = conditions.iter().map(|it| condition(&it, has_values));
            let operations = operations.iter().map(|it| operation(it, has_values));
            let parts = join(conditions.chain(operations));
            if parts.is_empty() { "change nothing".to_owned() } else { parts }
        }
        Command::Lease { span } => format!("lease grant {}", format_millis(span)),
        Command::Release(LeaseId(id)) => format!("lease revoke {id}"),
        Command::Piece { offset, bytes, .. } => {
            format!("{} bytes of a value, at offset {offset}", bytes.len())
        }
        Command::End { leases } => {
            let leases: Vec<String> = leases.iter().map(|LeaseId(id)| id.to_string()).collect();
            if leases.is_empty() {
                "delete expired keys".to_owned()
            } else {
                format!("end leases that were not kept alive: {}", leases.join(" "))
            }
        }
        Command::Limit(capacity) => {
            format!("limit the store to {} keys and {} bytes", capacity.keys, capacity.bytes)
        }
        Command::Mvcc(body) => format!("etcd request of {} bytes", body.len()),
        Command::LockLease { span } => format!("lease grant {} for a lock", format_millis(span)),
        Command::Doubt => "limit all leases until they are renewed".to_owned(),
        Command::Confirm { leases } => {
            let leases: Vec<String> = leases.iter().map(|LeaseId(id)| id.to_string()).collect();
            format!("leases were renewed: {}", leases.join(" "))
        }
        _ => "a command of a later version".to_owned(),
    }
}

/// Formats a condition as a line of `coracle client txn`.
fn condition(Condition { key, is }: &Condition<'_>, has_values: bool) -> String {
    let key = printable(key);
    match is {
        Expected::Absent => format!("if-absent {key}"),
        Expected::Present => format!("if-present {key}"),
        Expected::Version(version) => format!("if-version {key} {version}"),
        Expected::Value(value) if has_values => format!("if-value {key} {}", brief(value)),
        Expected::Value(_) => format!("if-value {key}"),
        _ => format!("a condition of a later version on {key}"),
    }
}

fn operation(operation: Operation<'_>, has_values: bool) -> String {
    match operation {
        Operation::Set { key, value, .. } => {
            let key = printable(key);
            match value {
                Value::Whole(value) if has_values => format!("set {key} {}", brief(value)),
                Value::Pieces { length, .. } if has_values => format!("set {key} ({length} bytes)"),
                _ => format!("set {key}"),
            }
        }
        Operation::Delete { key } => format!("del {}", printable(key)),
        Operation::DeletePrefix { prefix } => format!("del-prefix {}", printable(prefix)),
        _ => "an operation of a later version".to_owned(),
    }
}

/// Formats a value, or only the length of a long one.
fn brief(value: &[u8]) -> String {
    if value.len() > MAX_PIECE_BYTES {
        format!("({} bytes)", value.len())
    } else {
        printable(value)
    }
}

/// Formats a duration given in milliseconds.
pub fn format_millis(milliseconds: u64) -> String {
    duration::format(Duration::from_millis(milliseconds))
}

#[cfg(test)]
mod tests {
    use coracle_machines::Integer;

    use super::*;
    use crate::text::commands::{Encoded, encode};

    #[test]
    fn a_command_is_described_on_one_line() {
        let negative = Integer::new(true, &[5]);
        assert_eq!(describe(&Command::Mul(negative)), "mul -5");
        assert_eq!(describe(&Command::Sum(5, 3)), "Add(5, 3)");
        let set = Command::Set { key: b"A", value: b"good\nmorning\x1b[2J" };
        assert_eq!(describe(&set), "set A good\\nmorning\\u{1b}[2J");
        assert_eq!(describe(&Command::Delete { key: b"caf\xc3\xa9" }), "del caf\u{e9}");
        assert_eq!(describe(&Command::Lease { span: 30_000 }), "lease grant 30s");
    }

    #[test]
    fn the_log_has_no_values() {
        let Encoded(set) = encode(&Command::Set { key: b"pin", value: b"1234" });
        assert_eq!(describe_bytes(&set).as_deref(), Some("set pin"));
        assert_eq!(describe_bytes(&encode(&Command::Sum(5, 3)).0).as_deref(), Some("Add(5, 3)"));
        assert_eq!(describe_bytes(&[99]), None);
        let (mut space, is) = ([0; 32], Expected::Value(b"1234"));
        let conditions = List::write([Condition { key: b"pin", is }], &mut space).unwrap();
        let change = Command::Change { conditions, operations: List::EMPTY };
        assert_eq!(describe_bytes(&encode(&change).0).as_deref(), Some("if-value pin"));
        assert_eq!(describe(&change), "if-value pin 1234");
    }
}
