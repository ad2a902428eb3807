//! Sends a transaction, and describes its outcome.

use coracle_machines::store::{MAX_OPERATIONS, MAX_PIECE_BYTES};
use coracle_store::{Change, Client, Mutation, Precondition, StoreError};

use super::error::ClientError;
use super::outcome::Outcome;
pub use super::statements::Transaction;
use crate::text::commands::printable;
use crate::text::progress;

impl Transaction {
    /// A single operation with an optional condition, from the command line.
    pub fn one(condition: Option<(Vec<u8>, Precondition)>, operation: Mutation) -> Self {
        let conditions = condition.into_iter().collect();
        let change = Change { conditions, operations: vec![operation] };
        Self { change, lines: Vec::new(), is_from_arguments: true }
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// If it was refused, or its outcome is unknown.
    pub fn run(&self, client: &mut Client) -> Result<Outcome, ClientError> {
        let bar = progress::show(client);
        let applied = client.change(&self.change);
        bar.finish_and_clear();
        let applied = applied.map_err(|error| match error {
            StoreError::Unmet { condition, version } => {
                let line = self.lines.get(condition).copied();
                let key = self.change.conditions.get(condition).map_or(&[][..], |(key, _)| key);
                ClientError::unmet(line, key, version, client)
            }
            error => error.into(),
        })?;
        let what = match self.change.operations.as_slice() {
            many if many.len() > MAX_OPERATIONS => format!("{} operations", many.len()),
            few => few
                .iter()
                .map(|it| describe_operation(it, self.is_from_arguments))
                .collect::<Vec<_>>()
                .join("; "),
        };
        Ok(Outcome::Changed { what, applied })
    }
}

/// Formats an operation, with only the length of a value that is long or was not typed.
fn describe_operation(operation: &Mutation, is_from_arguments: bool) -> String {
    match operation {
        Mutation::Set { key, value, .. } if !is_from_arguments || value.len() > MAX_PIECE_BYTES => {
            let unit = if value.len() == 1 { "byte" } else { "bytes" };
            format!("set {} ({} {unit})", printable(key), value.len())
        }
        Mutation::Set { key, value, .. } => format!("set {} {}", printable(key), printable(value)),
        Mutation::Delete { key } => format!("del {}", printable(key)),
        Mutation::DeletePrefix { prefix } if prefix.is_empty() => "del-prefix ''".to_owned(),
        Mutation::DeletePrefix { prefix } => format!("del-prefix {}", printable(prefix)),
        _ => "an unknown operation".to_owned(),
    }
}
