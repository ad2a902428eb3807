//! The guard: a process that a kernel timer kills, unless the lock is renewed.

use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::mem;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use coracle_store::lock::now;
use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;

use super::super::code;
use super::id::Numbering;
use super::stage::{self, Link};
use super::{
    Cgroup, Deadline, FAILED, Fuse, LATE, ORDER_BYTES, Task, first, inherit, inherited, report,
};
use crate::system::notify::Notifier;

/// Runs `--on-gain` and the command under the timer, and returns the status.
pub fn run(task: &Task, link: &Link) -> io::Result<u8> {
    let mut timer = Fuse::new()?;
    let deadline = link.deadline();
    timer.arm(deadline.kill)?;
    // These signals are meant for the command, which this process outlives.
    first::forwarded_signals().thread_block()?;
    let orders = Some(inherited(link.orders, false)?);
    let reports = inherited(link.reports, true)?;
    let mut guard =
        Guard { timer, deadline, orders, reports, ignores_renewals: false, is_ending: false };
    if let Some(cgroup) = link.cgroup.clone() {
        Cgroup::from(cgroup).join();
    }
    // The hook runs before the namespace exists, so that it sees the machine as it is.
    if task.on_gain.is_some()
        && let status @ 1.. = guard.supervise(task, None)?
    {
        report(&guard.reports, FAILED);
        return Ok(status);
    }
    if task.command.is_empty() {
        while !guard.is_ending {
            guard.step(None)?;
        }
        return Ok(0);
    }
    if guard.is_ending {
        return Ok(STOPPED_BEFORE_START);
    }
    let numbering = Numbering::choose(task.reach)?;
    task.reach.enter()?;
    guard.supervise(task, Some(numbering))
}

/// Lives only as long as the deadlines from this FIFO allow, and then kills the units.
pub fn run_as_unit(fifo: &Path, units: &[String]) -> io::Result<u8> {
    let mut orders =
        File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(fifo)?;
    let deadline = match read(&mut orders)? {
        Some(Order::Renew(deadline)) if now() < deadline.stop => deadline,
        _ => return Err(io::Error::other("this machine does not hold the lock")),
    };
    let mut timer = Fuse::new()?;
    timer.arm(deadline.kill)?;
    let (orders, reports) = (Some(orders), File::options().write(true).open("/dev/null")?);
    let mut guard =
        Guard { timer, deadline, orders, reports, ignores_renewals: false, is_ending: false };
    Notifier::new().tell("READY=1");
    while !guard.is_ending {
        guard.step(None)?;
    }
    super::units::kill_all(units).map(|()| 0)
}

/// The timer, and the orders that move it.
struct Guard {
    timer: Fuse,
    deadline: Deadline,
    /// `None` once `hold` has ended.
    orders: Option<File>,
    reports: File,
    /// Whether renewals are ignored.
    ignores_renewals: bool,
    /// Whether the end was asked for.
    is_ending: bool,
}

impl Guard {
    /// Runs a first process to its end: the command with a `numbering`, otherwise `--on-gain`.
    fn supervise(&mut self, task: &Task, numbering: Option<Numbering>) -> io::Result<u8> {
        let (reader, first_pipe) = io::pipe()?;
        let reports = self.reports.try_clone()?;
        let mut command = stage::command("first");
        command.arg(inherit(&reader)?).arg(inherit(&reports)?);
        match numbering {
            Some(numbering) => command.args(numbering.words()),
            None => command.arg("--hook"),
        };
        let mut first = command.args(task.words()?).spawn()?;
        drop((reader, reports));
        while !self.step(Some(&first_pipe))? {}
        // In a namespace this waits for all that was in it.
        Ok(code(first.wait()?))
    }

    /// Handles the next event. Returns whether the first process, at the other end of `first_pipe`,
    /// has ended.
    fn step(&mut self, first_pipe: Option<&PipeWriter>) -> io::Result<bool> {
        let remaining = (!self.ignores_renewals).then(|| self.deadline.stop.saturating_sub(now()));
        let ready = wait(self.orders.as_ref(), first_pipe, remaining)?;
        if ready.has_ended {
            return Ok(true);
        }
        // A renewal that is read from now on has come too late.
        if !self.ignores_renewals && now() >= self.deadline.stop {
            report(&self.reports, LATE);
            self.end(first_pipe);
        }
        let Some(orders) = self.orders.as_mut().filter(|_| ready.has_order) else {
            return Ok(false);
        };
        match read(orders)? {
            Some(Order::Renew(_)) if self.ignores_renewals => {}
            Some(Order::Renew(renewed)) => {
                self.timer.arm(renewed.kill)?;
                self.deadline = renewed;
            }
            Some(Order::PassOn(signal)) => {
                let named = Signal::try_from(i32::from(signal));
                self.is_ending |= !matches!(named, Ok(Signal::SIGUSR1 | Signal::SIGUSR2));
                send_order(first_pipe, signal);
            }
            Some(Order::End) => self.end(first_pipe),
            // Without `hold` nobody renews the lock.
            None => {
                self.orders = None;
                self.end(first_pipe);
            }
        }
        Ok(false)
    }

    fn end(&mut self, first_pipe: Option<&PipeWriter>) {
        self.is_ending = true;
        if !mem::replace(&mut self.ignores_renewals, true) {
            send_order(first_pipe, first::END);
        }
    }
}

/// An order from `hold`.
enum Order {
    Renew(Deadline),
    PassOn(u8),
    End,
}

/// The events that ended a wait.
struct Readiness {
    has_order: bool,
    /// The first process has ended.
    has_ended: bool,
}

/// Waits for an order, for the end of the first process, or for this long.
fn wait(
    orders: Option<&File>,
    first_pipe: Option<&PipeWriter>,
    remaining: Option<Duration>,
) -> io::Result<Readiness> {
    // Rounded up, so that the deadline has passed on waking.
    let millis = |remaining: Duration| i32::try_from(remaining.as_millis() + 1).unwrap_or(i32::MAX);
    let timeout = remaining.map_or(PollTimeout::NONE, |remaining| {
        PollTimeout::try_from(millis(remaining)).unwrap_or(PollTimeout::MAX)
    });
    // Without flags, only a closed other end is an event.
    let mut fds = Vec::from_iter(
        first_pipe.map(|first_pipe| PollFd::new(first_pipe.as_fd(), PollFlags::empty())),
    );
    let orders_at = fds.len();
    fds.extend(orders.map(|orders| PollFd::new(orders.as_fd(), PollFlags::POLLIN)));
    match poll(&mut fds, timeout) {
        Ok(_) | Err(Errno::EINTR) => {}
        Err(error) => return Err(error.into()),
    }
    let is_ready = |position: usize| fds.get(position).and_then(PollFd::any).unwrap_or(false);
    Ok(Readiness { has_order: is_ready(orders_at), has_ended: first_pipe.is_some() && is_ready(0) })
}

/// Sends an order to the first process. If that has ended, the next wait notices.
fn send_order(first_pipe: Option<&PipeWriter>, order: u8) {
    let _sent = first_pipe.map(|mut first_pipe| first_pipe.write_all(&[order]));
}

/// The next order; `None` when `hold` has ended.
fn read(orders: &mut File) -> io::Result<Option<Order>> {
    let mut order = [0; ORDER_BYTES];
    // Writes of this size to a pipe are atomic.
    if orders.read(&mut order)? < ORDER_BYTES {
        return Ok(None);
    }
    let (stop, kill) = order.split_at(ORDER_BYTES / 2);
    let number = |bytes: &[u8]| bytes.try_into().map_or(0, u64::from_le_bytes);
    Ok(Some(match (number(stop), number(kill)) {
        (0, 0) => Order::End,
        (0, signal) => Order::PassOn(u8::try_from(signal).unwrap_or(first::END)),
        (stop, kill) => {
            let [stop, kill] = [stop, kill].map(Duration::from_nanos);
            Order::Renew(Deadline { stop, kill })
        }
    }))
}

/// The status when a stop came before the command started, as if SIGTERM had ended it.
const STOPPED_BEFORE_START: u8 = 143;
