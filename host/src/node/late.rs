//! Starts a TCP listener once its address exists. The node votes meanwhile.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use coracle_http::Gateway;
use log::{info, warn};

use crate::os::{Instant, thread};
use crate::system::threads;

/// A gateway that runs, or keeps trying to start, until this is dropped.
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
        match start() {
            Err(error) if may_wait && error.kind() == ErrorKind::AddrNotAvailable => {
                warn!("{error}; this node runs without {flag} until that address exists");
                missing().insert(flag, error.to_string());
            }
            started => return Ok(Self { _gateway: Arc::new(started?.into()) }),
        }
        let gateway = Arc::new(OnceLock::new());
        let weak = Arc::downgrade(&gateway);
        threads::spawn("listener", move || {
            let mut last_warning = Instant::now();
            while let Some(slot) = weak.upgrade() {
                let why = match start() {
                    Ok(started) => {
                        slot.get_or_init(|| started);
                        missing().remove(flag);
                        show();
                        return info!("The address of {flag} exists now");
                    }
                    // Ending the node now would cost the cluster a vote, and nobody may be watching.
                    Err(error) => error.to_string(),
                };
                let is_new = missing().insert(flag, why.clone()).as_ref() != Some(&why);
                if is_new || last_warning.elapsed() >= REMINDER_INTERVAL {
                    warn!("{why}; this node runs without {flag}, and keeps trying");
                    show();
                    last_warning = Instant::now();
                }
                drop(slot);
                thread::sleep(PAUSE);
            }
        })?;
        Ok(Self { _gateway: gateway })
    }
}

/// Tells the service manager that the node runs, and which listeners it lacks.
pub fn show() {
    // Hold the lock while notifying, so that a stale state never follows a newer one.
    let missing = missing();
    let lacks: Vec<_> =
        missing.iter().map(|(flag, why)| format!(", without {flag}: {why}")).collect();
    super::notify_service_manager(&format!("the node runs{}", lacks.concat()));
}

/// The flags of the listeners that wait, with the reasons.
fn missing() -> MutexGuard<'static, BTreeMap<&'static str, String>> {
    static MISSING: Mutex<BTreeMap<&str, String>> = Mutex::new(BTreeMap::new());
    MISSING.lock().unwrap_or_else(PoisonError::into_inner)
}

const PAUSE: Duration = Duration::from_secs(1);
const REMINDER_INTERVAL: Duration = Duration::from_secs(300);
