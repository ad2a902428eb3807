//! Ends a measurement on a signal, so that its files are removed first.

use std::io::{self, ErrorKind};

use crate::system::signals;

/// Installs signal handlers. The first signal makes [`check`] fail, and the second exits at once.
///
/// # Errors
/// If the handlers cannot be installed.
pub fn install() -> io::Result<()> {
    signals::install(|| {}, || {})
}

/// Checks for a signal.
///
/// # Errors
/// If one has arrived.
pub fn check() -> io::Result<()> {
    if signals::is_shutdown_requested() {
        return Err(io::Error::new(
            ErrorKind::Interrupted,
            "not measured: interrupted by a signal",
        ));
    }
    Ok(())
}
