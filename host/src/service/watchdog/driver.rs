//! What sysfs says about a watchdog's driver, and which TTL suits it. Nothing here opens the device,
//! which would start it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use coracle_server::internal::duration;
use coracle_service::Deadlines;
use coracle_store::lock::LONGEST_HOLD;

/// The properties of a driver. A file that stands in for a device has none.
#[derive(Clone, Copy, Default)]
pub struct Driver {
    /// Whether it is `iTCO_wdt`. Most of its chipsets reset when their timer expires for the second
    /// time, some at the first, and the timer is exact only to a tick of 0.6 s or 1 s.
    pub is_intel: bool,
    /// Whether it cannot be disarmed, if the kernel reports that.
    pub is_nowayout: Option<bool>,
    /// Whether the path is a plain file in `/dev`, as a write to a missing device leaves behind.
    pub is_missing: bool,
}

impl Driver {
    pub fn of(device: &Path) -> Self {
        let is_missing = device.parent() == Some(Path::new("/dev")) && device.is_file();
        let device = real_path(device);
        let Ok(name) = device.strip_prefix("/dev") else { return Self::default() };
        let folder = Path::new("/sys/class/watchdog").join(name);
        // A kernel without `CONFIG_WATCHDOG_SYSFS` has only the link.
        let is_intel = fs::read_link(folder.join("device/driver"))
            .is_ok_and(|link| link.ends_with("iTCO_wdt"));
        let nowayout = fs::read_to_string(folder.join("nowayout"));
        let is_nowayout = nowayout.ok().map(|text| text.trim() == "1");
        Self { is_intel, is_nowayout, is_missing }
    }

    /// The longest timeout with which it is sure to fire in time for this TTL, but at least 1 s.
    pub fn timeout_for(self, ttl: Duration) -> u32 {
        let allowed = Deadlines::watchdog_seconds(ttl);
        (1..=allowed).rfind(|timeout| self.latest_reset(*timeout) <= allowed).unwrap_or(1)
    }

    /// How much longer it can take to fire than the two timeouts that a grant for this TTL allows for.
    pub fn lead(self, ttl: Duration, timeout: u32) -> Duration {
        let allowed = 2 * Deadlines::watchdog_seconds(ttl);
        Duration::from_secs(self.latest_reset(timeout).saturating_sub(allowed).into())
    }

    /// The shortest TTL, in whole seconds, for which this timeout fires in time.
    pub fn ttl_for(self, timeout: u32) -> Option<Duration> {
        let mut all = (1..=LONGEST_HOLD.as_secs()).map(Duration::from_secs);
        all.find(|ttl| self.latest_reset(timeout) <= Deadlines::watchdog_seconds(*ttl))
    }

    /// The TTL that a new definition needs, if the driver is known to refuse short timeouts.
    pub fn suitable_ttl(self) -> Option<Duration> {
        self.ttl_for(INTEL_MIN_TIMEOUT).filter(|_| self.is_intel)
    }

    /// Judges the `shortest` timeout that the device accepts, from [`timeout_for`](Self::timeout_for) on.
    /// Returns a warning, if there is one.
    ///
    /// # Errors
    /// If the service must not start.
    pub fn judge(self, ttl: Duration, shortest: Option<u32>) -> Result<Option<String>, String> {
        let allowed = Deadlines::watchdog_seconds(ttl);
        let needed = shortest.and_then(|timeout| self.ttl_for(timeout)).map(duration::format);
        match (shortest, needed) {
            (Some(timeout), _) if self.latest_reset(timeout) <= allowed => Ok(None),
            // Only a warning: it fires late only after two faults, and existing services must keep
            // running.
            (Some(timeout), Some(needed)) if timeout <= allowed => Ok(Some(format!(
                "the watchdog can take twice its timeout, so it may fire too late if the agent hangs \
                 and is then killed: use --ttl {needed}"
            ))),
            (Some(timeout), Some(needed)) => Err(format!(
                "its shortest timeout is {timeout}s, so the service needs --ttl {needed} or more"
            )),
            _ => Err("it accepts no timeout that is short enough for any --ttl".to_owned()),
        }
    }

    /// What is wrong with it for any service.
    pub fn flaw(self) -> Option<String> {
        if self.is_missing {
            let why =
                "the watchdog is a plain file, which resets nothing: delete it, and load a driver";
            return Some(why.to_owned());
        }
        (self.is_nowayout == Some(true)).then(|| {
            "the watchdog's driver has nowayout set, so the machine resets after its last agent has \
             stopped: load the driver with nowayout=0"
                .to_owned()
        })
    }

    const fn latest_reset(self, timeout: u32) -> u32 {
        if self.is_intel { 2 * timeout + 1 } else { timeout }
    }
}

/// One name for all names of a device. Its driver may not be loaded yet.
pub fn real_path(device: &Path) -> PathBuf {
    let real = fs::canonicalize(device).unwrap_or_else(|_| device.to_owned());
    if real == Path::new("/dev/watchdog") { "/dev/watchdog0".into() } else { real }
}

/// The driver refuses fewer than four ticks. That makes 4 s on some Atoms, and 5 s on the oldest chips.
const INTEL_MIN_TIMEOUT: u32 = 3;
