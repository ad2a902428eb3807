//! The command of `lease keep-alive` on systems without a guard: only this process can end it.

use std::io;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Instant;

use coracle_store::LeaseGuard;
use rustix::process::{Pid, Signal, kill_process};

use super::{ClientError, MARGIN_DIVISOR, POLL_INTERVAL};
use crate::hold::code;
use crate::system::signals;

/// Runs a command while the lease is held. Shortly before it expires, or once it is revoked, the
/// command gets SIGTERM and then SIGKILL.
pub fn run_under_lease(
    program: &str,
    arguments: &[String],
    lease: LeaseGuard,
) -> Result<ExitCode, ClientError> {
    let failed = |error: io::Error| ClientError::Message(format!("error: {program}: {error}"));
    let margin = lease.left() / MARGIN_DIVISOR;
    let process = Arc::new(AtomicU32::new(0));
    let running = Arc::clone(&process);
    // The first signal is forwarded below; a second one kills the command and exits.
    signals::install(|| (), move || send(running.load(Ordering::Relaxed), Signal::KILL))
        .map_err(failed)?;
    let mut child = Command::new(program).args(arguments).spawn().map_err(failed)?;
    process.store(child.id(), Ordering::Relaxed);
    let (mut terminated_at, mut is_lost) = (None, false);
    loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            process.store(0, Ordering::Relaxed);
            return if is_lost {
                Err(ClientError::LeaseLost(lease.id().0))
            } else {
                Ok(ExitCode::from(code(status)))
            };
        }
        is_lost |= lease.left() < margin;
        if is_lost || signals::is_shutdown_requested() {
            let terminated_at = *terminated_at.get_or_insert_with(|| {
                send(child.id(), Signal::TERM);
                Instant::now()
            });
            if is_lost && terminated_at.elapsed() >= margin {
                child.kill().map_err(failed)?;
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Signals a child that was not reaped yet, so its id cannot have been reused.
fn send(process: u32, signal: Signal) {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw);
    if let Some(Err(error)) = process.map(|process| kill_process(process, signal)) {
        log::debug!("cannot signal the command: {error}");
    }
}
