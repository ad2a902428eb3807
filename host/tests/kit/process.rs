//! Child processes whose output is collected, and which are killed when dropped.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use coracle_product::os::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::os::process::{Child, ChildStdin, Stdio};
use super::os::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use super::os::thread;
use super::{CORACLE, PATIENCE, awaited, command, eventually, signal_process};

/// A `coracle` process.
pub struct Process {
    child: Child,
    /// Whether the test has killed it or waited for its exit.
    pub(super) is_reaped: bool,
    input: Option<ChildStdin>,
    lines: Receiver<String>,
    /// The standard output that the test has read so far.
    pub output: String,
    errors: Arc<Mutex<String>>,
    /// Closed when its standard error has ended.
    errors_end: Receiver<()>,
    /// Its `TMPDIR`, so that a killed process leaves no files behind.
    _temporary: TempDir,
}

impl Process {
    /// Starts `coracle` with these arguments.
    pub fn start<A: AsRef<str>>(arguments: &[A]) -> Self {
        Self::start_in(arguments, &[])
    }

    /// Starts `coracle` with these arguments in this environment.
    pub fn start_in<A: AsRef<str>>(arguments: &[A], environment: &[(&str, &str)]) -> Self {
        Self::spawn(CORACLE, arguments, environment, Stdio::piped()).collect_lines()
    }

    /// Starts `coracle` as a user does, without the kit's [choices](CHOICES).
    pub fn start_as_typed<A: AsRef<str>>(arguments: &[A]) -> Self {
        Self::start_in(arguments, &CHOICES.map(|name| (name, "")))
    }

    /// Starts another program.
    pub fn start_program<A: AsRef<str>>(program: &str, arguments: &[A]) -> Self {
        Self::spawn(program, arguments, &[], Stdio::piped()).collect_lines()
    }

    /// Starts `coracle` with a standard error of the test's own.
    pub fn start_with_errors<A: AsRef<str>>(arguments: &[A], errors: impl Into<Stdio>) -> Self {
        Self::spawn(CORACLE, arguments, &[], errors.into()).collect_lines()
    }

    fn collect_lines(self) -> Self {
        let mut process = self;
        let (sender, lines) = channel();
        let mut output = BufReader::new(process.child.stdout.take().unwrap());
        thread::spawn(move || {
            let mut line = String::new();
            while output.read_line(&mut line).is_ok_and(|length| length > 0) {
                if sender.send(std::mem::take(&mut line)).is_err() {
                    return;
                }
            }
        });
        process.lines = lines;
        process
    }

    /// Starts `coracle`, without reading its standard output yet.
    pub fn start_mute<A: AsRef<str>>(arguments: &[A]) -> Self {
        Self::spawn(CORACLE, arguments, &[], Stdio::piped())
    }

    fn spawn<A: AsRef<str>>(
        program: &str,
        arguments: &[A],
        environment: &[(&str, &str)],
        errors: Stdio,
    ) -> Self {
        let temporary = TempDir::new().unwrap();
        let is_named = |word: &A| word.as_ref().contains("--id") || word.as_ref() == "--config";
        let choice = if arguments.iter().any(is_named) { "1" } else { "" };
        let mut child = command(program)
            .args(arguments.iter().map(AsRef::as_ref))
            .env_remove("RUST_LOG")
            .env_remove("CORACLE_SERVERS")
            .env("CORACLE_CONFIG", "")
            .env("TMPDIR", temporary.path())
            .envs(CHOICES.map(|name| (name, choice)))
            .envs(environment.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors)
            .spawn()
            .unwrap();
        let errors = Arc::new(Mutex::new(String::new()));
        let collected = Arc::clone(&errors);
        let (open, errors_end) = channel();
        if let Some(mut standard_error) = child.stderr.take() {
            thread::spawn(move || {
                let _open: Sender<()> = open;
                let mut bytes = [0; 4096];
                while let Ok(length @ 1..) = standard_error.read(&mut bytes) {
                    collected.lock().unwrap().push_str(&String::from_utf8_lossy(&bytes[..length]));
                }
            });
        }
        let input = child.stdin.take();
        let (lines, output) = (channel().1, String::new());
        Self {
            child,
            is_reaped: false,
            input,
            lines,
            output,
            errors,
            errors_end,
            _temporary: temporary,
        }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Writes a line to its standard input.
    pub fn send(&mut self, line: &str) {
        self.send_bytes(format!("{line}\n").as_bytes());
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.input.as_mut().unwrap().write_all(bytes).unwrap();
    }

    /// Like `send`, but returns whether the write succeeded.
    pub fn try_send(&mut self, line: &str) -> bool {
        let input = self.input.as_mut().unwrap();
        input.write_all(format!("{line}\n").as_bytes()).is_ok()
    }

    /// Ends its standard input.
    pub fn end_input(&mut self) {
        self.input = None;
    }

    /// Closes its standard output, for a process that was started mute.
    pub fn close_output(&mut self) {
        drop(self.child.stdout.take().unwrap());
    }

    /// Takes the next line of its standard output, without the newline.
    pub fn line(&mut self) -> String {
        self.line_within(PATIENCE)
    }

    /// Like `line`, with another deadline.
    pub fn line_within(&mut self, limit: Duration) -> String {
        match self.lines.recv_timeout(limit) {
            Ok(line) => {
                self.output.push_str(&line);
                line.trim_end_matches('\n').to_owned()
            }
            Err(RecvTimeoutError::Timeout) => self.fail("no further line of output in time"),
            Err(RecvTimeoutError::Disconnected) => self.fail("its output has ended"),
        }
    }

    /// Takes the next line, which must be this one.
    #[track_caller]
    pub fn expect(&mut self, expected: &str) {
        let line = self.line();
        if line != expected {
            self.fail(&format!("expected the line {expected:?}, not {line:?}"));
        }
    }

    /// Takes what is left of its output once it has ended.
    pub fn rest(&mut self) -> String {
        let start = self.output.len();
        loop {
            match self.lines.recv_timeout(PATIENCE) {
                Ok(line) => self.output.push_str(&line),
                Err(RecvTimeoutError::Disconnected) => return self.output[start..].to_owned(),
                Err(RecvTimeoutError::Timeout) => self.fail("its output does not end"),
            }
        }
    }

    /// Returns its standard error so far.
    pub fn errors(&self) -> String {
        self.errors.lock().unwrap().clone()
    }

    /// Waits until its standard error contains `part`.
    #[track_caller]
    pub fn expect_error(&self, part: &str) {
        if !eventually(|| self.errors().contains(part)) {
            self.fail(&format!("expected {part:?} on standard error"));
        }
    }

    /// Waits for its end, and that of everything that shares its standard error.
    #[track_caller]
    pub fn status(&mut self) -> ExitStatus {
        let Some(status) = awaited(|| self.child.try_wait().unwrap()) else {
            self.fail("it does not end");
        };
        self.is_reaped = true;
        if self.errors_end.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout) {
            self.fail("a process that it started does not end");
        }
        status
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Ends it as a power cut would.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.is_reaped = true;
    }

    pub fn signal(&self, signal: Signal) {
        signal_process(self.id(), signal);
    }

    #[track_caller]
    fn fail(&self, why: &str) -> ! {
        let (output, errors) = (&self.output, self.errors());
        let unread: String = self.lines.try_iter().take(100).collect();
        panic!("{why}\n-- standard output:\n{output}{unread}\n-- standard error:\n{errors}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.kill();
            // Its children use the temporary directory until they exit.
            let _ended = self.errors_end.recv_timeout(PATIENCE);
        }
    }
}

/// The exit code and output of a process.
#[derive(Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub output: String,
    pub errors: String,
}

impl Ended {
    /// Expects exit code 0 and an empty standard error, and returns the output.
    #[track_caller]
    pub fn success(self) -> String {
        assert_eq!((self.code, self.errors.as_str()), (Some(0), ""), "{self:?}");
        self.output
    }
}

/// Runs `coracle` until it exits.
#[track_caller]
pub fn run(arguments: &[&str]) -> Ended {
    run_in(arguments, &[])
}

/// Like `run`, with these environment variables.
#[track_caller]
pub fn run_in(arguments: &[&str], environment: &[(&str, &str)]) -> Ended {
    let mut process = Process::start_in(arguments, environment);
    let code = process.status().code();
    Ended { code, output: process.rest(), errors: process.errors() }
}

/// Runs `coracle bench` to success, and returns its JSON report.
pub fn measured(arguments: &[&str]) -> Value {
    let mut bench = Process::start(&[&["bench", "--json"], arguments].concat());
    let line = bench.line_within(10 * PATIENCE);
    assert!(bench.status().success(), "{}", bench.errors());
    assert_eq!(bench.rest(), "");
    serde_json::from_str(&line).unwrap()
}

/// A node that a test names by `--id` or `--config` needs no directory and no key. All others must
/// start as they are.
const CHOICES: [&str; 2] = ["CORACLE_MEMORY", "CORACLE_PLAIN"];
