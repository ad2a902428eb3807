//! The operating system: streams, clocks, threads, sockets, signals and child processes.
//!
//! This package's unit tests replace the module with `coracle_product::os`, which simulates it. So
//! that a command can be tested in virtual time, it must take these things from here, not from
//! `std`. `hold`, `service`, `board`, `bench` and the TCP servers need the real system.

use std::io;
pub use std::io::{IsTerminal, stderr, stdin, stdout};
use std::net::SocketAddr;
pub use std::net::UdpSocket;
use std::path::Path;
pub use std::time::Instant;
use std::time::SystemTime;
pub use std::{env, sync, thread};

use coracle::{EntryId, StateMachine};
pub use coracle_server::Steps;
use coracle_server::internal::ServerInternals;
pub use coracle_server::internal::bind;
use coracle_server::internal::{Filter, Recovery};
use coracle_server::{Failure, Keyring, Pending, Restore, Server, Session, ThreadMachine};
use coracle_store::Store;
pub use log::max_level as log_level;
use log::{LevelFilter, Log};

pub use super::platform::real::{Signals, protect_stdout, wait_for_closed_stdout};

pub mod process {
    pub use std::process::*;

    /// Requests SIGKILL for when the parent ends, on systems that can do that.
    pub fn die_with_parent() -> std::io::Result<()> {
        #[cfg(linux)]
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
        Ok(())
    }
}

/// On Linux, keeps other processes from claiming a port until it is dropped.
pub struct PortClaim {
    #[cfg(linux)]
    _socket: std::os::unix::net::UnixDatagram,
}

/// Claims a port without binding it.
#[cfg(linux)]
pub fn claim_port(port: u16) -> io::Result<PortClaim> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let name = SocketAddr::from_abstract_name(format!("coracle-cluster-{port}"))?;
    Ok(PortClaim { _socket: UnixDatagram::bind_addr(&name)? })
}

#[cfg(not(linux))]
pub fn claim_port(_port: u16) -> io::Result<PortClaim> {
    Ok(PortClaim {})
}

/// Opens a session, which is sealed if there are keys.
pub fn session(
    servers: &[coracle::Server<SocketAddr>],
    keys: Option<&Keyring>,
) -> io::Result<Session> {
    keys.map_or_else(|| Session::new(servers), |keys| Session::sealed(servers, keys))
}

/// Opens a member on this socket.
pub fn open_member<M: ThreadMachine>(
    mut server: Server<M>,
    socket: UdpSocket,
    filter: Option<impl Filter + Send + 'static>,
) -> io::Result<Steps<M>> {
    if let Some(filter) = filter {
        server = server.filter(filter);
    }
    server.socket(socket).open()
}

/// Writes a restored data directory to its path.
pub fn restore<M: StateMachine>(
    restore: Restore,
    _path: &Path,
    machine: M,
    last: EntryId,
) -> Result<EntryId, Failure> {
    restore.run(machine, last)
}

/// Starts a new cluster from a survivor's directory.
pub fn recover<M: StateMachine>(recovery: Recovery<M>) -> Result<EntryId, Failure> {
    recovery.run()
}

/// Gives a store this system's threads and clock, which are its default.
pub const fn adopt_store(store: Store) -> Store {
    store
}

/// Blocks until a member's operation has its outcome.
pub fn wait_for<T>(pending: Pending<T>) -> Result<T, Failure> {
    pending.wait()
}

/// Prints a usage error or the help, in colour on a terminal.
pub fn print_usage(error: &clap::Error) -> io::Result<()> {
    error.print()
}

/// Sets the logger, and the most verbose level that it accepts.
pub fn set_logger(logger: impl Log + 'static, level: LevelFilter) {
    log::set_boxed_logger(Box::new(logger)).expect("a process sets its logger once");
    log::set_max_level(level);
}

/// The directory that holds `proc` and `sys`.
pub fn system_root() -> Option<std::path::PathBuf> {
    cfg!(linux).then(|| "/".into())
}

/// The wall clock.
pub fn date() -> SystemTime {
    SystemTime::now()
}

/// Fills a buffer with random bytes that are fit for a key.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
}
