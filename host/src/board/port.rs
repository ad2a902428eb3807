//! The board's console: one command per line, and answer lines that start with `# `.

use std::fmt;
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::termios::{self, ControlModes, OptionalActions, QueueSelector};

use super::BoardError;

/// An open serial port with a board that has answered.
pub struct Port {
    file: File,
    path: PathBuf,
    /// The part of a line that has arrived.
    line: Vec<u8>,
}

/// Why a command failed.
pub enum AskError {
    /// The board refused it.
    Refused(String),
    /// The port failed, or the board was silent.
    Lost(String),
}

/// The lines of an answer, as names and values.
pub struct Status(Vec<(String, String)>);

impl Port {
    /// Opens the port, and waits until the witness firmware answers.
    pub fn open(path: &Path) -> Result<Self, String> {
        let file = open_raw(path).map_err(|error| {
            let hint = match error.kind() {
                ErrorKind::NotFound => ": connect the board, and look in /dev/serial/by-id",
                ErrorKind::PermissionDenied => ": use sudo, or join the port's group",
                _ => "",
            };
            format!("{}: {error}{hint}", path.display())
        })?;
        let mut port = Self { file, path: path.to_owned(), line: Vec::new() };
        match port.synchronize() {
            Ok(true) => Ok(port),
            Ok(false) => Err(format!(
                "no board answers on {}: check that it runs the witness firmware, and that no \
                 terminal has the port open",
                path.display()
            )),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    /// Sends a command, and returns the answer. Errors never repeat the command's arguments.
    pub fn ask(&mut self, command: &str) -> Result<Status, AskError> {
        let word = command.split(' ').next().unwrap_or_default();
        // A line break would start another command.
        if command.contains(char::is_control) {
            return Err(AskError::Refused(format!("`{word}` has a control character")));
        }
        // These erase flash, which takes the Nucleo up to 4 s per page.
        let limit = if matches!(word, "save" | "erase") { ERASE_LIMIT } else { ANSWER_LIMIT };
        let answer = self.exchange(command, Instant::now() + limit).map_err(|error| {
            AskError::Lost(format!("{}: no answer to `{word}`: {error}", self.path.display()))
        })?;
        answer.map_err(|why| AskError::Refused(format!("the board refuses `{word}`: {why}")))
    }

    /// The board's state and saved settings.
    pub fn status(&mut self) -> Result<Status, String> {
        self.ask("status").map_err(|why| why.to_string())
    }

    /// Changes these settings together.
    pub fn save(&mut self, commands: &[String]) -> Result<(), BoardError> {
        // Someone may have left changes at a terminal.
        for command in ["discard"].into_iter().chain(commands.iter().map(String::as_str)) {
            self.ask(command).map_err(|why| why.to_string())?;
        }
        self.ask("save").map(drop).map_err(|why| match why {
            AskError::Refused(why) => BoardError::Refused(why),
            AskError::Lost(why) => BoardError::InPart(format!(
                "{why}; the board has either its old or its new settings"
            )),
        })
    }

    /// Polls the status until it `is_ready` or the time is up, and returns the last one.
    pub fn wait(
        &mut self,
        limit: Duration,
        mut is_ready: impl FnMut(&Status) -> bool,
    ) -> Result<Status, String> {
        let deadline = Instant::now() + limit;
        loop {
            let status = self.status()?;
            if is_ready(&status) || Instant::now() >= deadline {
                return Ok(status);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Skips earlier output by sending a nonce. Returns whether the board echoed it.
    fn synchronize(&mut self) -> io::Result<bool> {
        let first = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
        for attempt in 0..HELLO_ATTEMPTS {
            let number = first.wrapping_add(attempt);
            let deadline = Instant::now() + Duration::from_secs(1);
            // Control-U discards a partial line that another program has left.
            let result = self.send(&format!("\x15hello {number}"), deadline).and_then(|()| {
                while self.read_line(deadline)? != format!("# hello: {number}") {}
                while self.read_line(deadline)? != "# ok" {}
                Ok(())
            });
            match result {
                Err(error) if error.kind() == ErrorKind::TimedOut => {}
                other => return other.map(|()| true),
            }
        }
        Ok(false)
    }

    fn exchange(&mut self, command: &str, deadline: Instant) -> io::Result<Result<Status, String>> {
        self.send(command, deadline)?;
        let mut fields = Vec::new();
        loop {
            let line = self.read_line(deadline)?;
            // Any other line echoes our input.
            let Some(line) = line.strip_prefix("# ") else { continue };
            match line.split_once(": ") {
                None if line == "ok" => return Ok(Ok(Status(fields))),
                Some(("error", why)) => return Ok(Err(why.to_owned())),
                Some((name, value)) => fields.push((name.to_owned(), value.to_owned())),
                None => {}
            }
        }
    }

    fn send(&mut self, command: &str, deadline: Instant) -> io::Result<()> {
        let line = format!("{command}\n");
        let mut rest = line.as_bytes();
        while !rest.is_empty() {
            self.await_ready(PollFlags::OUT, deadline)?;
            match self.file.write(rest) {
                Ok(length) => rest = &rest[length..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn read_line(&mut self, deadline: Instant) -> io::Result<String> {
        loop {
            self.await_ready(PollFlags::IN, deadline)?;
            let mut byte = [0];
            match self.file.read(&mut byte) {
                Ok(0) => return Err(io::Error::other("the board was disconnected")),
                Ok(_) if matches!(byte, [b'\r' | b'\n']) => {
                    return Ok(String::from_utf8_lossy(&std::mem::take(&mut self.line)).into());
                }
                Ok(_) => self.line.extend(byte),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn await_ready(&self, flags: PollFlags, deadline: Instant) -> io::Result<()> {
        let left = deadline.checked_duration_since(Instant::now()).ok_or(ErrorKind::TimedOut)?;
        let left = Timespec::try_from(left).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(&self.file, flags)], Some(&left)) {
            Ok(0) => Err(ErrorKind::TimedOut.into()),
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Opens a serial port at 115,200 baud, without echo or flow control.
fn open_raw(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if !termios::isatty(&file) {
        return Err(io::Error::other("not a serial port"));
    }
    file.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another program is using the port"),
        TryLockError::Error(error) => error,
    })?;
    let mut modes = termios::tcgetattr(&file)?;
    modes.make_raw();
    modes.set_speed(115_200)?;
    modes.control_modes |= ControlModes::CLOCAL | ControlModes::CREAD;
    modes.control_modes -= ControlModes::CRTSCTS | ControlModes::CSTOPB;
    termios::tcsetattr(&file, OptionalActions::Now, &modes)?;
    termios::tcflush(&file, QueueSelector::IFlush)?;
    Ok(file)
}

impl Status {
    /// The value of a field, unless it is missing or `none`.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(known, _)| known == name)?;
        Some(value.as_str()).filter(|value| *value != "none")
    }

    /// Whether the board reports this field.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }

    /// Whether the board has taken part in a cluster.
    pub fn has_joined(&self) -> bool {
        matches!(self.get("state"), Some("member" | "restarting"))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.0.iter().map(|(name, value)| format!("{name:<13} {value}"));
        f.write_str(&lines.collect::<Vec<_>>().join("\n"))
    }
}

impl fmt::Display for AskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(why) | Self::Lost(why)) = self;
        f.write_str(why)
    }
}

/// One per second. A board that has just started may be erasing a page.
const HELLO_ATTEMPTS: u32 = 6;
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const ERASE_LIMIT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
