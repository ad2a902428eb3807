//! The command of `lease keep-alive`, under the guard of `hold`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{io, iter, mem};

use coracle_store::LeaseGuard;
use coracle_store::lock::now;
use signal_hook::consts::SIGTERM;

use super::{ClientError, MARGIN_DIVISOR, POLL_INTERVAL};
use crate::hold::delegation;
use crate::hold::guard::{Deadline, Guarded, Task, TaskEvent};
use crate::hold::program;
use crate::system::signals;
use crate::text::logging;

/// Runs a command while the lease is held, and ends the lease once its processes are gone.
///
/// It gets no PID namespace, which would change its process ids and break `sudo`.
pub fn run_under_lease(
    program: &str,
    arguments: &[String],
    lease: LeaseGuard,
) -> Result<ExitCode, ClientError> {
    let failed = |error: io::Error| ClientError::Message(format!("error: {program}: {error}"));
    let say = |what: &str| logging::say_within(format!("{program}: {what}\n"), POLL_INTERVAL);
    let words = iter::once(program).chain(arguments.iter().map(String::as_str));
    let task = Task { command: words.map(OsString::from).collect(), ..Task::default() };
    if let Some(tool) = delegation::in_command(&task.command) {
        return Err(ClientError::Message(format!(
            "error: killing {tool} does not end what it starts, so that could outlive the lease. \
             Use `coracle hold` with --on-loss; the command has not run"
        )));
    }
    program::check(program.as_ref()).map_err(failed)?;
    let running = Arc::new(OnceLock::new());
    let killer = Arc::clone(&running);
    // The first signal is forwarded below; a second one kills the command and exits.
    signals::install(|| (), move || killer.get().into_iter().for_each(Guarded::kill))
        .map_err(failed)?;
    let margin = lease.left() / MARGIN_DIVISOR;
    let mut last = deadline(&lease, margin);
    let (guarded, reports) = Guarded::start(&task, last, &[], None).map_err(failed)?;
    let guarded = running.get_or_init(|| guarded);
    let (mut is_signal_forwarded, mut is_lost) = (false, false);
    let status = loop {
        match reports.recv_timeout(POLL_INTERVAL) {
            Ok(TaskEvent::Ended(status)) => break status,
            Err(RecvTimeoutError::Disconnected) => break None,
            Ok(TaskEvent::Late | TaskEvent::Killed) => is_lost = true,
            Ok(TaskEvent::Orphans) => say("it has left processes behind, which get SIGKILL"),
            Ok(TaskEvent::Survivors) => say("processes still run after SIGKILL; waiting"),
            // It has no hooks.
            Ok(TaskEvent::Failed | TaskEvent::Retrying | TaskEvent::Unclean)
            | Err(RecvTimeoutError::Timeout) => {}
        }
        let next = deadline(&lease, margin);
        if next.kill > last.kill + POLL_INTERVAL && lease.is_held() {
            last = next;
            guarded.renew(next);
        } else if !lease.is_held() && !mem::replace(&mut is_lost, true) {
            // It was revoked.
            guarded.renew(Deadline { stop: now(), kill: last.kill.min(now() + margin) });
        }
        if signals::is_shutdown_requested() && !mem::replace(&mut is_signal_forwarded, true) {
            guarded.forward(SIGTERM);
        }
    };
    let id = lease.id().0;
    match status {
        Some(status) if !is_lost => Ok(ExitCode::from(status)),
        Some(_) => Err(ClientError::LeaseLost(id)),
        None => {
            say("the guard was killed, and the end of the command cannot be confirmed");
            // Let the lease expire instead, so that no other holder starts at once.
            mem::forget(lease);
            Err(ClientError::LeaseLost(id))
        }
    }
}

/// Until when the command may run without another renewal. The kill needs some of the margin.
fn deadline(lease: &LeaseGuard, margin: Duration) -> Deadline {
    // Read the clock first, so that a delay moves the deadline earlier, not later.
    let end = now() + lease.left();
    Deadline { stop: end.saturating_sub(margin), kill: end.saturating_sub(margin / 4) }
}
