//! Reads any bytes as the input of `coracle client txn`. It must mean the same in UTF-16, with CRLF, and
//! written again with quotes.

// Private modules of the program.
#[path = "../../../host/src/client"]
mod subject {
    mod operands;
    pub mod statements;
}

use coracle_machines::store::Life;
use coracle_store::{Change, Mutation, Precondition};

use subject::statements::Transaction;

/// # Panics
/// If an error names no line, the encoding or the line endings change the result, or a transaction
/// that is written out with quotes reads back as another.
pub fn run(bytes: &[u8]) {
    let change = match read(bytes) {
        Ok(change) => change,
        Err(why) => {
            return assert!(why.starts_with("line ") || why.starts_with("standard input"), "{why}");
        }
    };
    let plain = str::from_utf8(bytes).ok().filter(|text| !text.contains(['\0', '\r', '\u{feff}']));
    if let Some(text) = plain {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect();
        for saved in
            [windows.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            assert_eq!(read(&saved).as_ref(), Ok(&change), "{saved:?}");
        }
    }
    if let Some(text) = write(&change) {
        assert_eq!(read(text.as_bytes()), Ok(change), "{text}");
    }
}

fn read(bytes: &[u8]) -> Result<Change, String> {
    let transaction = Transaction::read(bytes)?;
    assert!(!transaction.is_from_arguments, "its values would be printed");
    Ok(transaction.change)
}

/// Writes a change as lines, unless it has a version with an epoch.
fn write(Change { conditions, operations }: &Change) -> Option<String> {
    let conditions = conditions.iter().map(|(key, is)| {
        Some(match is {
            Precondition::Absent => format!("if-absent {}\n", quote(key)),
            Precondition::Present => format!("if-present {}\n", quote(key)),
            Precondition::Version(version) => format!("if-version {} {version}\n", quote(key)),
            Precondition::Value(value) => format!("if-value {} {}\n", quote(key), quote(value)),
            _ => return None,
        })
    });
    let operations = operations.iter().map(|operation| {
        Some(match operation {
            Mutation::Set { key, value, life } => {
                let option = match life {
                    Life::Span(milliseconds) => format!("--ttl {milliseconds}ms"),
                    Life::Lease(id) => format!("--lease {}", id.0),
                    _ => String::new(),
                };
                format!("set {option} {} {}\n", quote(key), quote(value))
            }
            Mutation::Delete { key } => format!("del {}\n", quote(key)),
            Mutation::DeletePrefix { prefix } => format!("del-prefix {}\n", quote(prefix)),
            _ => return None,
        })
    });
    conditions.chain(operations).collect()
}

fn quote(bytes: &[u8]) -> String {
    let text = str::from_utf8(bytes).expect("it was read as text");
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
