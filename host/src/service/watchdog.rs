//! Self-fencing: one watchdog device for all services of a machine.
//!
//! Each agent keeps its latest [`Grant`] in a file, which outlives it. The agent that has the
//! folder's `owner` lock opens the device, and feeds it only while all grants allow that. When that
//! agent exits or dies, another takes its place.

mod device;
mod driver;

use std::fs::{self, File, TryLockError};
use std::io::{self, Error, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use coracle_service::{Deadlines, Grant};
use coracle_store::lock::{LONGEST_HOLD, now};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::site::{self, about};
use crate::hold;
use crate::hold::guard::Fuse;
use device::Device;
pub use driver::Driver;

/// One service's share of a watchdog.
pub struct Watchdog {
    path: PathBuf,
    /// That of the service's lock.
    ttl: Duration,
    /// How long before its grant expires the service's last feed must come.
    lead: Duration,
    /// The directory that all agents with this device share.
    folder: PathBuf,
    /// The file of this service's grant.
    file: PathBuf,
    /// This agent's latest grant, and whether the file has it.
    own: Option<Permit>,
    is_written: bool,
    owner: Option<Owner>,
    /// Once the device has been tried, its timeout while the service is active, or why it has none.
    timeout: Option<Result<u32, String>>,
    flaws: Vec<String>,
}

/// The right to feed the device.
struct Owner {
    /// It is closed before the lock is released.
    device: Device,
    fed: Option<Feed>,
    _lock: LockFile,
}

/// A file that is unlocked when it is dropped. Closing it is not enough while a child that is being
/// spawned has a copy.
struct LockFile(File);

impl Drop for LockFile {
    fn drop(&mut self) {
        if let Err(why) = self.0.unlock() {
            log::warn!("a lock of the watchdog is released late: {why}");
        }
    }
}

/// A [`Grant`] in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
struct Permit {
    seconds: u32,
    before: Duration,
}

/// The latest feed.
#[derive(Clone, Deserialize, Serialize)]
struct Feed {
    at: Duration,
    /// The device's timeout.
    seconds: u32,
    /// The permits that the owner has applied. Empty once the device is disarmed.
    permits: Vec<Permit>,
    /// Only the owner can ask the device.
    #[serde(default)]
    lacks_magic_close: bool,
}

impl Watchdog {
    /// Joins under a `name` that is unique on this machine. `runtime` is the agents' directory.
    pub fn new(path: &Path, ttl: Duration, runtime: &Path, name: &str) -> io::Result<Self> {
        // Under two names the device admits only one agent, which is safe.
        let checksum = crc32fast::hash(driver::real_path(path).as_os_str().as_bytes());
        let folder = runtime.join(format!(".watchdog.{checksum:08x}"));
        hold::prepare(&folder).map_err(|error| about(&folder, &error))?;
        let file = folder.join(format!("{name}.{GRANT_EXTENSION}"));
        Ok(Self {
            path: path.to_owned(),
            ttl,
            lead: Duration::ZERO,
            folder,
            file,
            own: None,
            is_written: true,
            owner: None,
            timeout: None,
            flaws: Vec::new(),
        })
    }

    /// Like [`feed`](Self::feed), but first finds out which timeout the service would get, once it
    /// has stopped.
    ///
    /// # Errors
    /// Also if the device does not suit the TTL.
    pub fn try_and_feed(&mut self, grant: Option<Grant>) -> io::Result<()> {
        self.feed(grant)?;
        if self.timeout.is_none() && grant.is_some_and(|grant| grant.before == Duration::MAX) {
            let tried = self.try_timeouts();
            self.feed(grant).and(tried)?;
        }
        match &self.timeout {
            Some(Err(why)) => Err(self.error(why)),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    /// The flaw that only the open device shows, for a command other than the agent. Opening the
    /// device feeds it, so it is left alone if it is armed, or might stay armed.
    pub fn probe(mut self) -> io::Result<Option<String>> {
        self.become_owner()?;
        let armed =
            read::<Feed>(&self.folder.join(FEED_FILE))?.filter(|fed| !fed.permits.is_empty());
        let can_disarm = Driver::of(&self.path).is_nowayout == Some(false);
        let lacks_magic_close = match (armed, &mut self.owner) {
            (Some(fed), _) => fed.lacks_magic_close,
            (None, Some(Owner { device, .. })) if can_disarm => {
                let asked = device.disarm().and_then(|()| device.lacks_magic_close());
                asked.map_err(|error| about(&self.path, &error))?
            }
            (None, _) => false,
        };
        Ok(lacks_magic_close.then(|| NO_MAGIC_CLOSE.to_owned()))
    }

    /// The flaws that the timeout trial has found. They do not keep the service from starting.
    pub fn flaws(&self) -> &[String] {
        &self.flaws
    }

    /// Publishes the agent's grant, and feeds the device if that is this agent's job. Until the
    /// first grant, the previous agent's grant applies.
    ///
    /// # Errors
    /// If the device should be fed, and is not.
    pub fn feed(&mut self, grant: Option<Grant>) -> io::Result<()> {
        let revoked = self.own.map(|permit| Permit { before: Duration::ZERO, ..permit });
        let permit = grant.map(|Grant { seconds, before }| match self.timeout {
            Some(Ok(tried)) if before != Duration::MAX => {
                Permit { seconds: tried, before: before.saturating_sub(self.lead) }
            }
            _ => Permit { seconds, before },
        });
        let permit = permit.or(revoked);
        self.is_written &= std::mem::replace(&mut self.own, permit) == permit;
        // A full file system must not reset a machine whose services can stop.
        let written = self.write_permit();
        let fed = self.feed_if_owner()?;
        written?;
        let is_fed = fed.is_some_and(|it| now() < it.at + Duration::from_secs(it.seconds.into()));
        if is_fed || grant.is_none() {
            return Ok(());
        }
        Err(self
            .error("it is not fed: another service on this machine is stuck, or its agent hangs"))
    }

    /// Waits until the device obeys this grant, as it must before anything starts.
    pub fn arm(&mut self, grant: Grant) -> io::Result<()> {
        match self.await_owner(grant)? {
            seconds if seconds > grant.seconds => {
                Err(self.error(&format!("its shortest timeout is {seconds}s: raise --ttl")))
            }
            _ => Ok(()),
        }
    }

    /// Leaves after the service has stopped, and disarms the device if all others have too.
    pub fn close(mut self) -> io::Result<()> {
        // Otherwise two agents that exit together could each leave the device to the other.
        let leaving = self.open("leaving")?;
        leaving.0.lock()?;
        site::delete(&self.file)?;
        self.own = None;
        self.become_owner()?;
        let Some(mut owner) = self.owner.take() else { return Ok(()) };
        let armed =
            read::<Feed>(&self.folder.join(FEED_FILE))?.filter(|fed| !fed.permits.is_empty());
        let are_stopped = self.permits()?.iter().all(|permit| permit.before == Duration::MAX);
        if !are_stopped || armed.is_none() && !owner.device.is_open() {
            return Ok(());
        }
        if let Some(fed) = armed {
            write(&self.folder.join(FEED_FILE), &Feed { permits: Vec::new(), ..fed })?;
        }
        if Driver::of(&self.path).is_nowayout != Some(true) {
            return owner.device.disarm().map_err(|error| about(&self.path, &error));
        }
        let seconds =
            owner.device.feed(&LONG_TIMEOUTS).map_err(|error| about(&self.path, &error))?;
        let device = self.path.display();
        log::warn!(
            "{device} cannot be disarmed: the machine resets in {seconds}s, unless an agent starts"
        );
        Ok(())
    }

    /// Asks for longer and longer timeouts, through whichever agent has the device.
    fn try_timeouts(&mut self) -> io::Result<()> {
        let (driver, mut shortest) = (Driver::of(&self.path), None);
        for seconds in driver.timeout_for(self.ttl)..=Deadlines::watchdog_seconds(LONGEST_HOLD) {
            if self.await_owner(Grant { seconds, before: Duration::MAX })? <= seconds {
                shortest = Some(seconds);
                break;
            }
        }
        let verdict = driver.judge(self.ttl, shortest);
        self.lead = driver.lead(self.ttl, shortest.unwrap_or_default());
        self.flaws = verdict.iter().flatten().cloned().chain(driver.flaw()).collect();
        let fed = read::<Feed>(&self.folder.join(FEED_FILE))?;
        self.flaws
            .extend(fed.filter(|fed| fed.lacks_magic_close).map(|_| NO_MAGIC_CLOSE.to_owned()));
        self.timeout = Some(verdict.map(|_| shortest.unwrap_or_default()));
        Ok(())
    }

    /// Waits until the owner has obeyed this grant, and returns the device's timeout.
    fn await_owner(&mut self, grant: Grant) -> io::Result<u32> {
        let end = now() + ARM_LIMIT;
        loop {
            self.feed(Some(grant))?;
            let obeys = |fed: &Feed| self.own.is_some_and(|own| fed.permits.contains(&own));
            match read::<Feed>(&self.folder.join(FEED_FILE))?.filter(obeys) {
                Some(fed) => return Ok(fed.seconds),
                None if end < now() => return Err(self.error("the agent that feeds it hangs")),
                None => thread::sleep(ARM_POLL),
            }
        }
    }

    fn write_permit(&mut self) -> io::Result<()> {
        if self.is_written {
            return Ok(());
        }
        let written = write(&self.file, &self.own);
        self.is_written = written.is_ok();
        if written.is_err() && self.own.is_some_and(|own| own.before == Duration::MAX) {
            site::delete(&self.file)?;
        }
        written
    }

    /// Returns the latest feed, by any agent.
    fn feed_if_owner(&mut self) -> io::Result<Option<Feed>> {
        self.become_owner()?;
        let Some(mut owner) = self.owner.take() else { return read(&self.folder.join(FEED_FILE)) };
        let fed = self.feed_as(&mut owner);
        let latest = owner.fed.clone();
        // The others must learn for themselves why it cannot be opened.
        self.owner = Some(owner).filter(|owner| owner.device.is_open());
        fed.map(|()| latest)
    }

    fn feed_as(&self, owner: &mut Owner) -> io::Result<()> {
        let (permits, at) = (self.permits()?, now());
        let Some(before) = permits.iter().map(|permit| permit.before).min() else { return Ok(()) };
        let is_recent = owner.fed.as_ref().is_some_and(|fed| {
            fed.permits == permits && at < fed.at + Duration::from_secs(fed.seconds.into()) / 10
        });
        if is_recent || before < at + MIN_FEED_TIME {
            return Ok(());
        }
        let timeouts: Vec<_> = permits.iter().map(|permit| permit.seconds).collect();
        let seconds = match before {
            Duration::MAX => owner.device.feed(&timeouts),
            before => Fuse::before(before, || owner.device.feed(&timeouts)),
        };
        let seconds = seconds.map_err(|error| about(&self.path, &error))?;
        let lacks_magic_close = owner.device.lacks_magic_close()?;
        let fed = Feed { at, seconds, permits, lacks_magic_close };
        write(&self.folder.join(FEED_FILE), owner.fed.insert(fed))
    }

    fn become_owner(&mut self) -> io::Result<()> {
        if self.owner.is_some() {
            return Ok(());
        }
        let lock = self.open("owner")?;
        match lock.0.try_lock() {
            Ok(()) => {
                let device = Device::new(self.path.clone());
                self.owner = Some(Owner { device, fed: None, _lock: lock });
                Ok(())
            }
            Err(TryLockError::WouldBlock) => Ok(()),
            Err(TryLockError::Error(error)) => Err(about(&self.folder, &error)),
        }
    }

    /// The permits of all services, with the shortest timeout first.
    fn permits(&self) -> io::Result<Vec<Permit>> {
        let mut permits = Vec::from_iter(self.own);
        for entry in fs::read_dir(&self.folder).map_err(|error| about(&self.folder, &error))? {
            let path = entry?.path();
            let is_known = self.own.is_some() && path == self.file;
            if !is_known && path.extension().is_some_and(|kind| kind == GRANT_EXTENSION) {
                permits.extend(read::<Permit>(&path)?);
            }
        }
        permits.sort();
        Ok(permits)
    }

    fn open(&self, name: &str) -> io::Result<LockFile> {
        let path = self.folder.join(name);
        let file = File::options().append(true).create(true).mode(0o600).open(&path);
        file.map(LockFile).map_err(|error| about(&path, &error))
    }

    fn error(&self, why: &str) -> Error {
        about(&self.path, &Error::other(why))
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let value = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    value.map(Some).map_err(|error| about(path, &error))
}

/// Replaces a file atomically. It need not survive a reset.
fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let new = path.with_extension("new");
    let written = fs::write(&new, serde_json::to_vec(value)?).and_then(|()| fs::rename(&new, path));
    written.map_err(|error| about(path, &error))
}

const NO_MAGIC_CLOSE: &str = "the watchdog's driver lacks the magic close, so killing the agent \
    disarms it and the service can run twice: use another device, such as that of softdog";
const GRANT_EXTENSION: &str = "grant";
const FEED_FILE: &str = "fed";
/// For a device that cannot be disarmed, so that it outlasts a shutdown or a restart of the agent.
const LONG_TIMEOUTS: [u32; 6] = [600, 255, 120, 60, 30, 15];
/// The least time that a feed gets before the fuse kills this process.
const MIN_FEED_TIME: Duration = Duration::from_millis(200);
/// Several turns of an idle agent.
const ARM_LIMIT: Duration = Duration::from_secs(1);
const ARM_POLL: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests;
