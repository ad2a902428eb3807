//! Signals. All but SIGSTOP and SIGCONT end a process, unless it catches them.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::Signal;

use super::kernel::{current, kernel};

/// Like `signal_hook::iterator::Signals`, but a process can have only one.
pub struct Signals(());

impl Signals {
    pub fn new(signals: impl IntoIterator<Item = i32>) -> io::Result<Self> {
        current().caught_signals.extend(signals);
        Ok(Self(()))
    }

    pub fn forever(&mut self) -> impl Iterator<Item = i32> {
        let changed = current().changed;
        std::iter::repeat_with(move || changed.poll(|| current().pending_signals.pop_front()))
    }
}

/// Sends a signal to another process.
pub fn send_signal(id: u32, signal: Signal) {
    let (mut process, number) = (kernel().process(id), signal.as_raw());
    process.changed.wake();
    match signal {
        Signal::STOP | Signal::CONT => process.is_stopped = signal == Signal::STOP,
        _ if process.caught_signals.contains(&number) => process.pending_signals.push_back(number),
        _ => {
            drop(process);
            kernel().end(id, ExitStatus::from_raw(number));
        }
    }
}

/// The status after SIGKILL.
pub fn killed() -> ExitStatus {
    ExitStatus::from_raw(Signal::KILL.as_raw())
}
