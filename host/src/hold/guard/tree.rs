//! The descendants of this process: signals for all of them, and their exit statuses.
//!
//! Only for processes of the guard. They have one thread, and no children but those they started or
//! adopted, whereas `hold` may have inherited some.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, getpid, kill_process, pidfd_open, pidfd_send_signal, wait,
};

/// Reaps the children that have ended, and passes each to `ended` with its status as a shell has
/// it. Returns whether any are left.
pub fn reap(mut ended: impl FnMut(u32, u8)) -> io::Result<bool> {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((child, status))) => {
                let signal = status.terminating_signal().map(|signal| 128 + signal);
                let code = status.exit_status().or(signal).and_then(|it| u8::try_from(it).ok());
                ended(child.as_raw_pid().unsigned_abs(), code.unwrap_or(1));
            }
            Ok(None) => return Ok(true),
            Err(Errno::CHILD) => return Ok(false),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Sends a signal to every descendant. One that forks meanwhile, or that this user may not signal,
/// can be missed: only [`reap`] tells that all are gone.
pub fn signal_all(signal: Signal) {
    let own = getpid();
    if own.is_init() {
        // The first process of a namespace reaches nobody outside.
        let signal = nix::sys::signal::Signal::try_from(signal.as_raw()).ok();
        let _sent = nix::sys::signal::kill(nix::unistd::Pid::from_raw(-1), signal);
        return;
    }
    // The numbers in a /proc of another namespace are those of other processes.
    let number = own.as_raw_pid().to_string();
    if !fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == number.as_str()) {
        return;
    }
    // All are found before any is signalled, since an orphan moves to another parent.
    let children = children(own);
    let mut unvisited: Vec<_> = children.iter().copied().flat_map(open_children).collect();
    let mut handles = Vec::new();
    while let Some((process, handle)) = unvisited.pop() {
        let below = open_children(process);
        // Only if it still runs was the number its own while its children were listed.
        let mut ends = [PollFd::new(&handle, PollFlags::IN)];
        if poll(&mut ends, Some(&Timespec::default())) == Ok(0) {
            unvisited.extend(below);
        }
        handles.push(handle);
    }
    for child in children {
        // A child keeps its number until this process reaps it.
        let _sent = kill_process(child, signal);
    }
    for handle in handles {
        let _sent = pidfd_send_signal(handle, signal);
    }
}

/// The children of a process, with handles that cannot come to mean other processes.
fn open_children(parent: Pid) -> Vec<(Pid, OwnedFd)> {
    let open = |child| Some((child, pidfd_open(child, PidfdFlags::empty()).ok()?));
    let mut opened: Vec<_> = children(parent).into_iter().filter_map(open).collect();
    // A number may have been reused before it was opened.
    let still = children(parent);
    opened.retain(|(child, _)| still.contains(child));
    opened
}

fn children(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", parent.as_raw_pid()));
    let lists = threads.into_iter().flatten().flatten();
    let lists = lists.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let numbers = lists.collect::<Vec<_>>().join(" ");
    numbers.split_whitespace().filter_map(|number| Pid::from_raw(number.parse().ok()?)).collect()
}
