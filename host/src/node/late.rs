//! Starts a TCP listener once its address exists. The node votes meanwhile.

use std::io::{self, ErrorKind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_http::Gateway;
use log::{info, warn};

use crate::os::thread;
use crate::system::threads;

/// A gateway that runs, or will, until this is dropped.
pub struct Listener {
    _gateway: Arc<OnceLock<Option<Gateway>>>,
}

impl Listener {
    /// Calls `start` for the listener of `flag`. If its address or name does not exist yet, as on a VPN
    /// after a boot, and the node `may_wait`, a thread repeats that until it succeeds.
    ///
    /// # Errors
    /// Any other failure of the first attempt.
    pub fn start(
        flag: &'static str,
        may_wait: bool,
        start: impl Fn() -> io::Result<Option<Gateway>> + Send + 'static,
    ) -> io::Result<Self> {
        let mut told = match start() {
            Err(error) if may_wait && error.kind() == ErrorKind::AddrNotAvailable => {
                warn!("{error}; this node runs without {flag} until that address exists");
                error.kind()
            }
            started => return Ok(Self { _gateway: Arc::new(started?.into()) }),
        };
        let gateway = Arc::new(OnceLock::new());
        let wanted = Arc::downgrade(&gateway);
        threads::spawn("listener", move || {
            while let Some(slot) = wanted.upgrade() {
                match start() {
                    Ok(started) => {
                        slot.get_or_init(|| started);
                        return info!("The address of {flag} exists now");
                    }
                    // Ending the node now would cost the cluster a vote, and nobody may be watching.
                    Err(error) if std::mem::replace(&mut told, error.kind()) != error.kind() => {
                        warn!("{error}; this node runs without {flag}, and keeps trying");
                    }
                    Err(_) => {}
                }
                drop(slot);
                thread::sleep(PAUSE);
            }
        })?;
        Ok(Self { _gateway: gateway })
    }
}

const PAUSE: Duration = Duration::from_secs(1);
