//! A watchdog device, which resets the machine unless it is fed.

use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Error, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::PathBuf;

use nix::fcntl::OFlag;
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};

/// A watchdog device. A FIFO or a file can stand in for it, and then only receives the writes.
pub struct Device {
    path: PathBuf,
    /// Opening it feeds it, so that waits for the first feed.
    file: Option<File>,
    /// The timeout that was asked for, and the one that the driver has chosen.
    timeout: Option<(u32, u32)>,
}

/// Linux's `struct watchdog_info`.
#[repr(C)]
struct Support {
    options: u32,
    _firmware_version: u32,
    identity: [u8; 32],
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
        let actual = timeouts.iter().find_map(|timeout| self.set_timeout(*timeout).ok());
        let file = self.open()?;
        file.write_all(b".")?;
        actual.map_or_else(|| timeout_ioctl::<WDIOC_GETTIMEOUT>(file, 0), Ok).map_err(|error| {
            Error::other(format!("its timeout can be neither set nor read: {error}"))
        })
    }

    /// Disarms it once it is dropped, unless its driver forbids that.
    pub fn disarm(&mut self) -> io::Result<()> {
        self.open()?.write_all(b"V")
    }

    /// Whether its driver says that any close disarms it, even that of a process that is killed.
    pub fn lacks_magic_close(&mut self) -> io::Result<bool> {
        // A stand-in does not know the request.
        Ok(support(self.open()?).is_ok_and(|support| support.lacks_magic_close()))
    }

    fn set_timeout(&mut self, seconds: u32) -> io::Result<u32> {
        if let Some((_, actual)) = self.timeout.filter(|(requested, _)| *requested == seconds) {
            return Ok(actual);
        }
        let file = self.open()?;
        let is_real = file.metadata()?.file_type().is_char_device();
        let actual =
            if is_real { timeout_ioctl::<WDIOC_SETTIMEOUT>(file, seconds)? } else { seconds };
        self.timeout = Some((seconds, actual));
        Ok(actual)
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

impl Support {
    /// `ipmi_watchdog` has the magic close, but lists no options.
    fn lacks_magic_close(&self) -> bool {
        self.options & WDIOF_MAGICCLOSE == 0 && !self.identity.starts_with(b"IPMI\0")
    }
}

#[allow(unsafe_code, reason = "only an ioctl tells on every kernel what a watchdog supports")]
fn support(device: &File) -> io::Result<Support> {
    // SAFETY: the request fills in one `struct watchdog_info`, which has only integers.
    Ok(unsafe { ioctl(device, Getter::<WDIOC_GETSUPPORT, Support>::new()) }?)
}

/// Sets or gets the device's timeout, and returns it.
#[allow(unsafe_code, reason = "only an ioctl sets a watchdog's timeout")]
fn timeout_ioctl<const REQUEST: Opcode>(device: &File, seconds: u32) -> io::Result<u32> {
    let mut timeout = seconds.cast_signed();
    // SAFETY: each request accesses one `int`, which outlives the call.
    unsafe { ioctl(device, Updater::<REQUEST, c_int>::new(&mut timeout)) }?;
    Ok(timeout.unsigned_abs())
}

const WDIOF_MAGICCLOSE: u32 = 0x100;
const WDIOC_GETSUPPORT: Opcode = opcode::read::<Support>(b'W', 0);
const WDIOC_SETTIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);
const WDIOC_GETTIMEOUT: Opcode = opcode::read::<c_int>(b'W', 7);
const BUSY: &str = "another program has it open, such as systemd";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipmi_has_the_magic_close_without_listing_it() {
        for (name, options, lacks) in
            [("a", 0x8180, false), ("a", 0x8080, true), ("IPMI", 0, false)]
        {
            let mut identity = [0; 32];
            identity[..name.len()].copy_from_slice(name.as_bytes());
            let support = Support { options, _firmware_version: 0, identity };
            assert_eq!(support.lacks_magic_close(), lacks, "{name} with {options:x}");
        }
    }
}
