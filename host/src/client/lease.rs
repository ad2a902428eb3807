//! `coracle client lease`: keys that expire with the program that owns them.

cfg_select! {
    linux => {
        mod guarded;
        use guarded::run_under_lease;
    }
    unix => {
        mod plain;
        use plain::run_under_lease;
    }
    _ => {
        fn run_under_lease(
            _: &str,
            _: &[String],
            _: coracle_store::LeaseGuard,
        ) -> Result<ExitCode, ClientError> {
            unreachable!("refused before the lease is kept")
        }
    }
}

use std::process::ExitCode;
use std::time::Duration;

use coracle_machines::store::LeaseId;
use coracle_store::Client;
use serde_json::json;

use super::arguments::LeaseRequest;
use super::error::ClientError;
use crate::text::print::give_done;

/// Runs a lease command, and prints the result.
///
/// # Errors
/// When it failed, or its outcome is unknown.
pub fn run(
    request: &LeaseRequest,
    is_json: bool,
    client: &mut Client,
) -> Result<ExitCode, ClientError> {
    match request {
        LeaseRequest::Grant { ttl } => {
            let LeaseId(id) = client.lease(*ttl)?;
            Ok(if is_json { give_done(&json!({ "lease": id })) } else { give_done(&id) })
        }
        LeaseRequest::Revoke { id } => {
            let was_there = client.release(LeaseId(*id))?;
            let note = if was_there { "" } else { "; it had ended before" };
            Ok(if is_json {
                give_done(&json!({ "lease": id, "was_there": was_there }))
            } else {
                give_done(&format_args!("ended: lease {id}{note}"))
            })
        }
        LeaseRequest::KeepAlive { command, .. } if cfg!(windows) && !command.is_empty() => {
            let why = "error: a command under a lease needs Unix; nothing happened";
            Err(ClientError::Message(why.to_owned()))
        }
        LeaseRequest::KeepAlive { id, command } => {
            let lease = client.keep(LeaseId(*id))?.ok_or(ClientError::LeaseLost(*id))?;
            let Some((program, arguments)) = command.split_first() else {
                lease.lost(Duration::ZERO);
                return Err(ClientError::LeaseLost(*id));
            };
            // The lease ends with the command: nobody has to wait for it to expire.
            run_under_lease(program, arguments, lease)
        }
    }
}

/// The command gets one part in this many of the lease to stop.
#[cfg(unix)]
const MARGIN_DIVISOR: u32 = 10;
#[cfg(unix)]
const POLL_INTERVAL: Duration = Duration::from_millis(20);
