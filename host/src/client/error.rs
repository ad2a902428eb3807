//! The errors of `coracle client`, and their exit statuses.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use coracle_machines::Refusal;
use coracle_server::internal::{SessionInternals, WarningInternals};
use coracle_server::{Failure, Report, Session};
use coracle_store::internal::json::Unmet;
use coracle_store::{Client, StoreError};

use crate::text::commands::{printable, refusal};
use crate::text::print::complain;

/// The reason that a command failed.
#[derive(Debug)]
pub enum ClientError {
    /// It was refused, or its outcome is unknown.
    Failure(Failure),
    /// A condition did not hold.
    Unmet(Unmet),
    /// The requested changes are no longer in the history.
    Forgotten {
        /// The oldest version that still is.
        from: u64,
    },
    /// A watch cannot deliver a requested change, for this reason.
    Gone(String),
    /// This lease has ended, or cannot be counted on.
    LeaseLost(u64),
    /// A deletion in steps has stopped partway.
    Unfinished {
        /// The number of keys that are known to be deleted.
        deleted: usize,
        /// Why the next step failed.
        error: StoreError,
    },
    /// Any other error of the store.
    Store(StoreError),
    /// An error with a complete message.
    Message(String),
}

impl ClientError {
    /// Describes a failed condition, without the stored value, which may be a secret.
    pub fn unmet(line: Option<usize>, key: &[u8], version: u64, client: &Client) -> Self {
        Self::Unmet(Unmet { line, key: key.to_vec(), version, value: None, epoch: client.epoch() })
    }

    /// The exit status of the command.
    pub fn status(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Failure(failure) => failure.status(),
            Self::Unmet(_) | Self::Store(StoreError::OtherEpoch) => UNMET,
            Self::Forgotten { .. } | Self::Gone(_) => FORGOTTEN,
            Self::LeaseLost(_) => NOT_SET,
            Self::Unfinished { .. } => UNFINISHED,
            Self::Store(_) | Self::Message(_) => 1,
        })
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failure(failure) => failure.fmt(f),
            Self::Unmet(unmet) => {
                write!(f, "condition not met: {}; nothing happened", describe_key_state(unmet))
            }
            Self::Forgotten { from: 0 } => {
                f.write_str("forgotten: no node remembers these changes")
            }
            Self::Forgotten { from } => write!(
                f,
                "forgotten: the nodes remember changes from version {from} on; `coracle client list` \
                 shows the current keys"
            ),
            Self::LeaseLost(id) => {
                write!(f, "lease {id} is lost: it has ended, or was not renewed in time")
            }
            Self::Unfinished {
                deleted,
                error: error @ (StoreError::Refilled | StoreError::IndistinctKeys),
            } => write!(f, "stopped after {deleted} keys: {error}, then repeat the command"),
            Self::Unfinished { deleted, error } => write!(
                f,
                "stopped after {deleted} keys; repeat the command to delete the rest\n\
                 the next step: {error}"
            ),
            Self::Store(error @ StoreError::Refused(_)) => error.fmt(f),
            Self::Store(error) => write!(f, "refused: {error}; nothing happened"),
            Self::Gone(why) => write!(f, "forgotten: {why}"),
            Self::Message(why) => f.write_str(why),
        }
    }
}

/// Describes the key's state when a condition failed, without its value, which may be secret.
fn describe_key_state(Unmet { line, key, version, .. }: &Unmet) -> String {
    let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    // A retry token with a substitute does not have the keys.
    let key = if key.is_empty() { "a key".to_owned() } else { printable(key) };
    match version {
        0 => format!("{line}{key} is not set"),
        _ => format!("{line}{key} is at version {version}"),
    }
}

impl From<Failure> for ClientError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<StoreError> for ClientError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Failure(failure) => Self::Failure(failure),
            StoreError::Refused(
                why @ (Refusal::TooLarge | Refusal::TooManyKeys | Refusal::OutOfSpace),
            ) => Self::Failure(Failure::refused(refusal(why))),
            StoreError::Forgotten { from } => Self::Forgotten { from },
            error => Self::Store(error),
        }
    }
}

/// Prints the nodes' warnings after a timeout: all of them if a node was busy, and otherwise those
/// about disks.
pub fn explain(session: &Session, timeout: Option<Duration>) {
    let limit = timeout.map_or(DIAGNOSIS_LIMIT, |timeout| DIAGNOSIS_LIMIT.min(timeout / 4));
    let addresses = session.servers().iter().map(|server| server.address);
    for (_, status) in session.statuses_at(addresses, limit) {
        for warning in Report::new(status, Vec::new()).warnings() {
            if session.was_busy() || warning.diagnosis().concerns_disk() {
                complain(format_args!("node {}: {warning}", status.member.id));
            }
        }
    }
}

const DIAGNOSIS_LIMIT: Duration = Duration::from_millis(200);
/// The exit status for a missing key with `--raw` or `--json`, and for a lease that has ended.
pub const NOT_SET: u8 = 2;
const UNFINISHED: u8 = 3;
const UNMET: u8 = 5;
const FORGOTTEN: u8 = 6;
