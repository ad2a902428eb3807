//! systemd's notification protocol: datagrams to the socket in `NOTIFY_SOCKET`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use nix::time::ClockId;

use crate::os::{self, env};

/// A connection to the service manager, if there is one.
#[derive(Debug)]
pub struct Notifier {
    manager: Option<(UnixDatagram, SocketAddr)>,
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Reads the socket and the watchdog interval from the environment.
    pub fn new() -> Self {
        let socket = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty());
        let manager =
            socket.and_then(|name| Some((UnixDatagram::unbound().ok()?, address(&name).ok()?)));
        let number = |name: &str| env::var(name).ok()?.parse::<u64>().ok();
        let is_for_us = number("WATCHDOG_PID").is_none_or(|it| it == u64::from(os::process::id()));
        let watchdog = number("WATCHDOG_USEC").filter(|_| is_for_us && manager.is_some());
        Self { manager, watchdog: watchdog.map(|it| Duration::from_micros(it) / 3) }
    }

    /// Sets the text that `systemctl status` shows.
    pub fn show(&self, state: &str) {
        self.tell(&format!("STATUS={state}"));
    }

    /// Sends lines in the format of `sd_notify`. A failure is only logged.
    pub fn tell(&self, lines: &str) {
        if let Some((socket, manager)) = &self.manager
            && let Err(error) = socket.send_to_addr(lines.as_bytes(), manager)
        {
            log::debug!("cannot notify the service manager: {error}");
        }
    }

    /// Runs `start`, and extends the manager's timeout for it as long as this process uses the processor.
    /// A large store may take minutes to read, and a start that is killed only begins again.
    pub fn while_starting<T>(&self, start: impl FnOnce() -> T) -> T {
        let cpu_time =
            || ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from);
        self.extend_timeout_during(start, cpu_time, Duration::from_millis(500))
    }

    fn extend_timeout_during<T>(
        &self,
        start: impl FnOnce() -> T,
        mut cpu_time: impl FnMut() -> Duration + Send,
        interval: Duration,
    ) -> T {
        if self.manager.is_none() {
            return start();
        }
        thread::scope(|scope| {
            let (_running, ended) = channel::<()>();
            let watch = move || {
                let mut before = cpu_time();
                while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                    let now = cpu_time();
                    if now.saturating_sub(std::mem::replace(&mut before, now)) >= interval / 100 {
                        self.tell("EXTEND_TIMEOUT_USEC=90000000\nSTATUS=reading the stored data");
                    }
                }
            };
            if let Err(error) =
                thread::Builder::new().name("starting".to_owned()).spawn_scoped(scope, watch)
            {
                log::warn!(
                    "cannot tell the service manager that the start is progressing: {error}"
                );
            }
            start()
        })
    }

    /// The interval between watchdog pings, if the watchdog is on.
    pub const fn watchdog(&self) -> Option<Duration> {
        self.watchdog
    }
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_is_extended_only_for_intervals_in_which_the_start_works() {
        let name = format!("coracle-notify-{}", std::process::id());
        let manager = SocketAddr::from_abstract_name(name).unwrap();
        let socket = UnixDatagram::bind_addr(&manager).unwrap();
        let manager = Some((UnixDatagram::unbound().unwrap(), manager));
        let (tell, asked) = channel();
        let mut seconds = [0, 1, 1, 2].into_iter();
        let cpu_time = move || {
            let _ended = tell.send(());
            Duration::from_secs(seconds.next().unwrap_or(2))
        };
        let start = || asked.iter().take(6).count();
        Notifier { manager, watchdog: None }.extend_timeout_during(
            start,
            cpu_time,
            Duration::from_millis(1),
        );
        socket.set_nonblocking(true).unwrap();
        let mut buffer = [0; 100];
        assert_eq!(std::iter::from_fn(|| socket.recv(&mut buffer).ok()).count(), 2);
        assert!(buffer.starts_with(b"EXTEND_TIMEOUT_USEC="));
    }
}
