//! Self-fencing: a watchdog device that resets the machine unless it is fed.

use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Error, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Duration;

use coracle_service::Grant;
use coracle_store::lock::now;
use nix::fcntl::OFlag;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use super::site::about;
use crate::hold::guard::Fuse;

/// A watchdog device. A FIFO or a file can stand in for it, and then only receives the writes.
pub struct Watchdog {
    path: PathBuf,
    /// Opening it feeds it, so that waits for the first grant.
    device: Option<File>,
    /// The timeout in seconds, and when it was last fed.
    fed: Option<(u32, Duration)>,
}

impl Watchdog {
    pub const fn new(path: PathBuf) -> Self {
        Self { path, device: None, fed: None }
    }

    /// Feeds it, unless that was just done with the same timeout.
    pub fn feed(&mut self, grant: Grant) -> io::Result<()> {
        let pause = Duration::from_secs(grant.seconds.into()) / 10;
        if self.fed.is_some_and(|(seconds, at)| seconds == grant.seconds && now() < at + pause) {
            return Ok(());
        }
        let fed = match grant.before {
            Duration::MAX => self.write(grant),
            before => Fuse::before(before, || self.write(grant)),
        };
        fed.map_err(|error| about(&self.path, &error))
    }

    /// Disarms it, unless its driver forbids that. The service must have stopped.
    pub fn close(self) -> io::Result<()> {
        let closed = self.device.map_or(Ok(()), |mut device| device.write_all(b"V"));
        closed.map_err(|error| about(&self.path, &error))
    }

    fn write(&mut self, grant: Grant) -> io::Result<()> {
        let device = match &mut self.device {
            Some(device) => device,
            closed @ None => closed.insert(
                File::options()
                    .append(true)
                    .custom_flags(OFlag::O_NONBLOCK.bits())
                    .open(&self.path)?,
            ),
        };
        if self.fed.is_none_or(|(seconds, _)| seconds != grant.seconds)
            && device.metadata()?.file_type().is_char_device()
        {
            self.fed = None;
            let taken = set_timeout(device, grant.seconds)?;
            if taken > grant.seconds && grant.before != Duration::MAX {
                return Err(Error::other(format!("its shortest timeout is {taken}s: raise --ttl")));
            }
        }
        device.write_all(b".")?;
        self.fed = Some((grant.seconds, now()));
        Ok(())
    }
}

/// Returns the timeout that the driver has chosen.
#[allow(unsafe_code, reason = "only an ioctl sets a watchdog's timeout")]
fn set_timeout(device: &File, seconds: u32) -> io::Result<u32> {
    const WDIOC_SETTIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);
    let mut timeout = seconds.cast_signed();
    // SAFETY: the request reads and writes one `int`, which outlives the call.
    unsafe { ioctl(device, Updater::<WDIOC_SETTIMEOUT, c_int>::new(&mut timeout)) }
        .map_err(|error| Error::other(format!("its timeout cannot be {seconds}s: {error}")))?;
    Ok(timeout.unsigned_abs())
}
