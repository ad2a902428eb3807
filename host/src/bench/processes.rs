//! The processes under measurement, which are killed on drop.

use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use coracle_server::internal::Counted;

use crate::settings::key;
use crate::system::ports::{self, Port};

/// Child processes, each with a UDP port, that report their counters on request.
pub struct Processes {
    processes: Vec<Process>,
}

struct Process {
    program: PathBuf,
    arguments: Vec<String>,
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Processes {
    /// Starts one process for each of these lists of arguments.
    ///
    /// # Errors
    /// If one cannot be started. None is left running.
    pub fn start(arguments: &[Vec<String>]) -> io::Result<Self> {
        Self::start_program(&std::env::current_exe()?, arguments)
    }

    /// Like `start`, for another program.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn start_program(program: &Path, arguments: &[Vec<String>]) -> io::Result<Self> {
        let mut all = Self { processes: Vec::with_capacity(arguments.len()) };
        for arguments in arguments {
            all.processes.push(Process::start(program.to_owned(), arguments.clone())?);
        }
        Ok(all)
    }

    /// Every process's counters.
    ///
    /// # Errors
    /// If one does not answer.
    pub fn all_counters(&mut self) -> io::Result<Vec<Counted>> {
        self.processes.iter_mut().map(Process::counters).collect()
    }

    /// Their total CPU time.
    ///
    /// # Errors
    /// If the kernel does not report it.
    pub fn cpu_time(&self) -> io::Result<Duration> {
        self.processes.iter().map(|process| cpu_time(process.child.id())).sum()
    }

    /// Kills a process.
    ///
    /// # Errors
    /// If it cannot be killed.
    pub fn kill(&mut self, position: usize) -> io::Result<()> {
        let process = self.processes.get_mut(position).ok_or(io::ErrorKind::NotFound)?;
        process.child.kill()
    }

    /// Kills a process and restarts it with the same arguments.
    ///
    /// # Errors
    /// If it cannot be killed or started.
    pub fn restart(&mut self, position: usize) -> io::Result<()> {
        let process = self.processes.get_mut(position).ok_or(io::ErrorKind::NotFound)?;
        process.child.kill()?;
        process.child.wait()?;
        let program = std::mem::take(&mut process.program);
        *process = Process::start(program, std::mem::take(&mut process.arguments))?;
        Ok(())
    }
}

impl Process {
    fn start(program: PathBuf, arguments: Vec<String>) -> io::Result<Self> {
        let mut command = Command::new(&program);
        command.envs(key::variables());
        command.args(&arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        if std::env::var_os("RUST_LOG").is_none() {
            command.env("RUST_LOG", "error");
        }
        let mut child = command.spawn()?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("the process has no pipes"));
        };
        Ok(Self { program, arguments, child, input, output: BufReader::new(output) })
    }

    fn counters(&mut self) -> io::Result<Counted> {
        self.input.write_all(b"\n")?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        serde_json::from_str(&line).map_err(|error| io::Error::other(format!("{line}: {error}")))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for Process { child, .. } in &mut self.processes {
            if let Err(error) = child.kill().and_then(|()| child.wait().map(drop)) {
                log::debug!("process {}: {error}", child.id());
            }
        }
    }
}

/// Claims local ports. They lie below the ephemeral range, where a client's socket could take one
/// before its node has started.
///
/// # Errors
/// If too few are free.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    const FIRST_PORT: u16 = 32_000;
    // Recent claims are kept, so that a new node gets no datagrams meant for an earlier one.
    const RECENT_CLAIMS: usize = 64;
    static CLAIMS: Mutex<Vec<Port>> = Mutex::new(Vec::new());

    let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    claims.truncate(RECENT_CLAIMS);
    let new = ports::free_ports(count, FIRST_PORT, &[])?;
    let numbers = new.iter().map(|port| port.address.port()).collect();
    claims.splice(..0, new);
    Ok(numbers)
}

/// Reads the process's CPU clock, which also counts the threads that have ended.
#[cfg(linux)]
fn cpu_time(process: u32) -> io::Result<Duration> {
    let process = nix::unistd::Pid::from_raw(process.cast_signed());
    Ok(nix::time::clock_getcpuclockid(process)?.now()?.into())
}

#[cfg(not(linux))]
fn cpu_time(_: u32) -> io::Result<Duration> {
    Err(io::Error::other("the CPU time of another process is only available on Linux"))
}

#[cfg(all(test, linux))]
mod tests {
    use super::*;

    #[test]
    fn the_processor_time_includes_threads_that_have_ended() {
        use nix::time::ClockId;

        let work = || {
            let used = || Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap());
            while used() < Duration::from_millis(20) {}
            used()
        };
        let before = cpu_time(std::process::id()).unwrap();
        let used = std::thread::spawn(work).join().unwrap();
        assert!(cpu_time(std::process::id()).unwrap() >= before + used);
    }

    #[test]
    fn ports_are_neither_ephemeral_nor_reused_at_once() {
        let mut previous = Vec::new();
        for _ in 0..300 {
            let ports = free_ports(3).unwrap();
            assert!(ports.iter().all(|it| *it < 32_768 && !previous.contains(it)), "{ports:?}");
            previous = ports;
        }
    }
}
