//! Why a command of a client has not done what was asked, and with which status it ends.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use coracle_machines::Refusal;
use coracle_server::{Failure, Report, Session};
use coracle_store::StoreError;
use coracle_store::json::Unmet;

use crate::commands::{printable, refusal};
use crate::print::complain;

/// Why.
#[derive(Debug)]
pub enum Trouble {
    /// It was refused, or its outcome is unknown.
    Failure(Failure),
    /// A condition did not hold.
    Unmet(Unmet),
    /// The changes that were asked for are forgotten.
    Forgotten {
        /// Those from this version on are not.
        from: u64,
    },
    /// A watch cannot deliver a change that was asked for, and says why.
    Gone(String),
    /// This lease has ended, or cannot be counted on.
    LeaseLost(u64),
    /// The store has refused it for a reason that earlier versions do not know.
    Store(StoreError),
    /// Something else that says itself what happened.
    Said(String),
}

impl Trouble {
    /// The exit status of the command.
    pub fn status(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Failure(failure) => failure.status(),
            Self::Unmet(_) | Self::Store(StoreError::OtherEpoch) => UNMET,
            Self::Forgotten { .. } | Self::Gone(_) => FORGOTTEN,
            Self::LeaseLost(_) => NOT_SET,
            Self::Store(_) | Self::Said(_) => 1,
        })
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failure(failure) => failure.fmt(f),
            Self::Unmet(unmet) => {
                write!(f, "condition not met: {}; nothing happened", instead(unmet))
            }
            Self::Forgotten { from: 0 } => {
                f.write_str("forgotten: no node remembers these changes")
            }
            Self::Forgotten { from } => write!(
                f,
                "forgotten: the nodes remember changes from version {from} on; `coracle client list` \
                 shows what there is now"
            ),
            Self::LeaseLost(id) => {
                write!(f, "lease {id} is lost: it has ended, or was not renewed in time")
            }
            Self::Store(error @ StoreError::Refused(_)) => error.fmt(f),
            Self::Store(error) => write!(f, "refused: {error}; nothing happened"),
            Self::Gone(why) => write!(f, "forgotten: {why}"),
            Self::Said(why) => f.write_str(why),
        }
    }
}

/// What was there instead of what a condition wanted.
fn instead(Unmet { line, key, version, value, .. }: &Unmet) -> String {
    let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    let key = printable(key);
    match value {
        _ if *version == 0 => format!("{line}{key} is not set"),
        Some(value) => format!("{line}{key} = {} (version {version})", printable(value)),
        None => format!("{line}{key} is at version {version}"),
    }
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<StoreError> for Trouble {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Failure(failure) => Self::Failure(failure),
            StoreError::Refused(
                why @ (Refusal::TooLarge | Refusal::TooManyKeys | Refusal::OutOfSpace),
            ) => Self::Failure(Failure::Refused(refusal(why))),
            StoreError::Forgotten { from } => Self::Forgotten { from },
            error => Self::Store(error),
        }
    }
}

/// Has the nodes say what keeps them from taking commands. Where none was busy, the client has said all but what is
/// wrong with disks: a node that waits for a disk, its own or those of others, does not answer.
pub fn explain(session: &Session, timeout: Option<Duration>) {
    let patience = timeout.map_or(PATIENCE, |timeout| PATIENCE.min(timeout / 4));
    let addresses = session.servers().iter().map(|server| server.address);
    for (_, status) in session.statuses_at(addresses, patience) {
        for warning in Report::new(status, Vec::new()).warnings() {
            if session.was_busy() || warning.kind.starts_with("disk_") {
                complain(format_args!("node {}: {warning}", status.member.id));
            }
        }
    }
}

const PATIENCE: Duration = Duration::from_millis(200);
/// The status of a get for scripts whose key has no value, and of a lease that has ended.
pub const NOT_SET: u8 = 2;
const UNMET: u8 = 5;
const FORGOTTEN: u8 = 6;
