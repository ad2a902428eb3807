//! Reads what coracle 0.1.0 has stored: commands and states without their writer's notes.
//!
//! Without notes, a renamed variant cannot be told from a lost one. So such data is read as 0.1.0
//! read it, which stops only at a lost field, and otherwise warns.

use super::encoding::{COMMAND, Document, Loss, Lost, STATE};
use super::ledger::Ledger;
use super::{Service, reading, warnings};

/// Starts a snapshot without the ledger's refused commands. Releases up to 0.1.3 wrote it whenever
/// there were none, and the state had no marks.
pub const FIRST_FORMAT: &[u8; 8] = b"service\x01";

/// Whether a member goes on after this loss in data without notes, which it then warns of.
/// `ledger` is that of the snapshot, if the data is a state.
pub fn tolerates<S: Service>(root: &str, loss: &Loss, ledger: Option<&Ledger>) -> bool {
    // A state's field matters only if commands that this build lacks may have filled it.
    let matters = ledger.is_none_or(|it| it.examples().any(is_unknown::<S>));
    if loss.kind == Lost::Field && matters {
        return false;
    }
    let what = if root == STATE { "a snapshot" } else { "a command" };
    warnings::warn::<S>(&format!("drops data from {what} that coracle 0.1.0 wrote: {loss}"));
    true
}

fn is_unknown<S: Service>(command: &[u8]) -> bool {
    let read = Document::parse(command)
        .and_then(|mut it| it.read::<S::Command>(reading::rules::<S>(COMMAND)));
    read.map_or(true, |(_, it)| it.loss.is_some_and(|loss| loss.kind == Lost::Field))
}
