//! Runs the shell commands of checks and hooks.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use coracle_server::internal::duration;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::hold::code;

/// Runs a command with these variables, and kills it after `timeout`.
pub fn run(script: &str, variables: &[(&str, String)], timeout: Duration) -> Result<(), String> {
    let mut command = Command::new("sh");
    command.args(["-c", script]).envs(variables.iter().cloned()).stdout(Stdio::null());
    for name in MANAGER_VARIABLES {
        command.env_remove(name);
    }
    finish(&mut command, timeout)
}

/// Runs a program without input, and kills it and its children after `timeout`.
pub fn finish(command: &mut Command, timeout: Duration) -> Result<(), String> {
    let spawning = lock_spawning();
    let child = command.stdin(Stdio::null()).process_group(0).spawn();
    drop(spawning);
    let named = |error| format!("{}: {error}", command.get_program().display());
    let (mut child, started_at) = (child.map_err(named)?, Instant::now());
    while started_at.elapsed() < timeout {
        match child.try_wait().map_err(|error| error.to_string())?.map(code) {
            Some(0) => return Ok(()),
            Some(status) => return Err(format!("status {status}")),
            None => thread::sleep(POLL_INTERVAL),
        }
    }
    let killed = kill_process_group(Pid::from_child(&child), Signal::KILL);
    killed.map_err(Into::into).and_then(|()| child.wait()).map_err(|error| error.to_string())?;
    Err(format!("not ended within {}", duration::format(timeout)))
}

/// Held while a guard is started, or a command that may leave processes behind. Those must not
/// inherit the guard's pipes.
pub fn lock_spawning() -> MutexGuard<'static, ()> {
    static SPAWNING: Mutex<()> = Mutex::new(());
    SPAWNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// systemd's variables for the agent, which are not meant for its children.
pub const MANAGER_VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"];
const POLL_INTERVAL: Duration = Duration::from_millis(10);
