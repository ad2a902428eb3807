//! A watchdog device, which resets the machine unless it is fed.

use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Error, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::PathBuf;

use nix::fcntl::OFlag;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

/// A watchdog device. A FIFO or a file can stand in for it, and then only receives the writes.
pub struct Device {
    path: PathBuf,
    /// Opening it feeds it, so that waits for the first feed.
    file: Option<File>,
    /// The timeout that was asked for, and the one that the driver has chosen.
    timeout: Option<(u32, u32)>,
}

impl Device {
    pub const fn new(path: PathBuf) -> Self {
        Self { path, file: None, timeout: None }
    }

    pub const fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// Feeds it with the first of these timeouts that its driver accepts, or else with the one that
    /// it has. Returns the actual one.
    pub fn feed(&mut self, timeouts: &[u32]) -> io::Result<u32> {
        self.open()?;
        let taken = timeouts.iter().find_map(|timeout| self.set_timeout(*timeout).ok());
        let file = self.open()?;
        file.write_all(b".")?;
        taken.map_or_else(|| exchange::<WDIOC_GETTIMEOUT>(file, 0), Ok).map_err(|error| {
            Error::other(format!("its timeout can be neither set nor read: {error}"))
        })
    }

    /// Disarms it once it is dropped, unless its driver forbids that.
    pub fn disarm(&mut self) -> io::Result<()> {
        self.open()?.write_all(b"V")
    }

    fn set_timeout(&mut self, seconds: u32) -> io::Result<u32> {
        if let Some((_, taken)) = self.timeout.filter(|(asked, _)| *asked == seconds) {
            return Ok(taken);
        }
        let file = self.open()?;
        let is_real = file.metadata()?.file_type().is_char_device();
        let taken = if is_real { exchange::<WDIOC_SETTIMEOUT>(file, seconds)? } else { seconds };
        self.timeout = Some((seconds, taken));
        Ok(taken)
    }

    fn open(&mut self) -> io::Result<&mut File> {
        let mut options = File::options();
        options.append(true).custom_flags(OFlag::O_NONBLOCK.bits());
        match &mut self.file {
            Some(file) => Ok(file),
            closed @ None => match options.open(&self.path) {
                Err(error) if error.kind() == ErrorKind::ResourceBusy => Err(Error::other(BUSY)),
                file => Ok(closed.insert(file?)),
            },
        }
    }
}

/// Makes one of the two requests below, and returns the device's timeout.
#[allow(unsafe_code, reason = "only an ioctl sets a watchdog's timeout")]
fn exchange<const REQUEST: Opcode>(device: &File, seconds: u32) -> io::Result<u32> {
    let mut timeout = seconds.cast_signed();
    // SAFETY: each request accesses one `int`, which outlives the call.
    unsafe { ioctl(device, Updater::<REQUEST, c_int>::new(&mut timeout)) }?;
    Ok(timeout.unsigned_abs())
}

const WDIOC_SETTIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);
const WDIOC_GETTIMEOUT: Opcode = opcode::read::<c_int>(b'W', 7);
const BUSY: &str = "another program has it open, such as systemd";
