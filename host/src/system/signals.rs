//! Termination signals: the first requests a shutdown, and the second exits at once.

use std::io;
use std::process::Command;

use crate::os;
use crate::os::sync::OnceLock;
use crate::system::platform::{SIGHUP, SIGINT, SIGTERM};
use crate::system::threads;

/// Catches termination signals on a thread. Calls `first` at the first one. At the second, calls
/// `second` and exits with [`ENDED_BY_SIGNAL`].
///
/// SIGHUP never counts as the second signal, because a closing terminal may send several. It stays
/// ignored if it was at the start, as under `nohup`.
///
/// # Errors
/// When the handlers cannot be installed; the signals then keep their default action.
pub fn install(
    mut first: impl FnMut() + Send + 'static,
    second: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let hang_up = (!ignores_hang_up()).then_some(SIGHUP);
    let mut signals = os::Signals::new([SIGINT, SIGTERM].into_iter().chain(hang_up))?;
    threads::spawn("signals", move || {
        for signal in signals.forever() {
            if FIRST_SIGNAL.set(signal).is_ok() {
                first();
            } else if signal != SIGHUP {
                break;
            }
        }
        second();
        os::process::exit(ENDED_BY_SIGNAL);
    })?;
    Ok(())
}

/// Whether a shutdown was requested.
pub fn is_shutdown_requested() -> bool {
    FIRST_SIGNAL.get().is_some()
}

/// Whether this process was started with SIGHUP ignored. No safe call reports that.
fn ignores_hang_up() -> bool {
    if cfg!(linux) {
        let status = std::fs::read_to_string("/proc/self/status");
        status.is_ok_and(|status| is_ignored(&status, SIGHUP))
    } else if cfg!(windows) {
        false
    } else {
        // A child inherits it, and a shell cannot change it.
        let shell = Command::new("sh").args(["-c", "trap - HUP; kill -HUP $$"]).status();
        shell.is_ok_and(|status| status.success())
    }
}

/// Whether the text of `/proc/PID/status` lists this signal as ignored.
pub fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
}

static FIRST_SIGNAL: OnceLock<i32> = OnceLock::new();
/// The status that a shell reports after SIGINT.
pub const ENDED_BY_SIGNAL: i32 = 130;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mask_of_ignored_signals_counts_from_one() {
        let status =
            "SigBlk:\tffffffffffffffff\nSigIgn:\t0000000000001001\nSigCgt:\t0000000000000002\n";
        assert!(is_ignored(status, SIGHUP) && is_ignored(status, 13));
        assert!(!is_ignored(status, SIGINT) && !is_ignored(status, SIGTERM));
        assert!(!is_ignored("", SIGHUP));
    }
}
