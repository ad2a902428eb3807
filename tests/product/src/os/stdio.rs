//! Pipes and the standard streams. A pipe never fills up, and nothing is a terminal.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};

use super::kernel::{current, is_dead};
use super::sync::mpsc::{Receiver, Sender, channel};

/// The standard streams of a process. A missing one acts like `/dev/null`.
#[derive(Clone, Default)]
pub struct Streams {
    pub input: Option<PipeReader>,
    pub output: Option<PipeWriter>,
    pub errors: Option<PipeWriter>,
}

#[derive(Clone)]
pub struct PipeReader {
    writes: Arc<Receiver<Vec<u8>>>,
    /// The rest of the latest write.
    unread: Arc<Mutex<VecDeque<u8>>>,
}

#[derive(Clone)]
pub struct PipeWriter(Sender<Vec<u8>>);

pub struct Stdin(());

/// Standard output or standard error. It does not keep its pipe open.
pub struct Output(fn(&Streams) -> Option<PipeWriter>);

pub trait IsTerminal {
    fn is_terminal(&self) -> bool {
        false
    }
}

pub fn pipe() -> (PipeReader, PipeWriter) {
    let (sender, writes) = channel();
    (PipeReader { writes: Arc::new(writes), unread: Arc::default() }, PipeWriter(sender))
}

pub const fn stdin() -> Stdin {
    Stdin(())
}

pub fn stdout() -> Output {
    Output(|streams| streams.output.clone())
}

pub fn stderr() -> Output {
    Output(|streams| streams.errors.clone())
}

/// Blocks until standard output has no reader.
pub fn wait_for_closed_stdout() {
    stdout().pipe().expect("standard output is a pipe").0.wait_until_closed();
}

/// Does nothing, because standard output is never a file.
pub const fn protect_stdout() -> io::Result<()> {
    Ok(())
}

/// Prints a usage error or the help.
pub fn print_usage(error: &clap::Error) -> io::Result<()> {
    let mut output = if error.use_stderr() { stderr() } else { stdout() };
    output.write_all(error.render().to_string().as_bytes())
}

impl Read for PipeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let unread = || self.unread.lock().unwrap_or_else(PoisonError::into_inner);
        while unread().is_empty() {
            let Ok(bytes) = self.writes.recv() else { break };
            unread().extend(bytes);
        }
        unread().read(buffer)
    }
}

impl Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if is_dead() || self.0.send(bytes.to_vec()).is_err() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stdin {
    /// Unlike the original, it discards buffered input when it is dropped.
    pub fn lock(self) -> BufReader<Self> {
        BufReader::new(self)
    }

    pub fn read_line(self, line: &mut String) -> io::Result<usize> {
        io::BufRead::read_line(&mut BufReader::with_capacity(1, self), line)
    }
}

impl Read for Stdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let input = current().streams.input.clone();
        input.map_or(Ok(0), |mut input| input.read(buffer))
    }
}

impl Output {
    #[must_use]
    pub const fn lock(self) -> Self {
        self
    }

    fn pipe(&self) -> Option<PipeWriter> {
        self.0(&current().streams)
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.pipe().map_or(Ok(bytes.len()), |mut pipe| pipe.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl IsTerminal for Stdin {}
impl IsTerminal for Output {}
