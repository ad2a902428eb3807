//! The services that a [`Member`](crate::Member) needs from its machine.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use chacha20::ChaCha8Rng;
use coracle::Ticks;
use coracle_disk::internal::Ballot;
use coracle_disk::{DiskError, Identity, Recovered};

use crate::datagram::Endpoint;
use crate::storage::HostStorage;

/// Takes the datagrams that a member sends.
pub trait Outbox {
    /// Queues a datagram. A failure to send it counts as loss.
    fn send(&mut self, to: Endpoint, datagram: &[u8]);

    /// Sends the queued datagrams now, because another node waits for them.
    fn flush(&mut self) {}

    /// Replaces the socket by one at this address.
    ///
    /// # Errors
    /// If the address cannot be bound. The old socket stays in use.
    fn rebind(&mut self, _address: SocketAddr) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "its socket cannot be replaced"))
    }
}

/// A machine's addresses, routes and name service. Names have the form `HOST:PORT`.
pub trait Network {
    /// Resolves a name that the member cannot start without. It may block.
    ///
    /// # Errors
    /// `InvalidInput` if the name is malformed, and `AddrNotAvailable` if it is not known.
    fn resolve_own(&self, name: &str) -> io::Result<Vec<SocketAddr>>;

    /// Resolves the names of other members at the start. It may block briefly.
    fn resolve_others(&self, names: &[&str]) -> Vec<io::Result<Vec<SocketAddr>>>;

    /// Whether one of the machine's interfaces has this address.
    fn has_address(&self, ip: IpAddr) -> bool;

    /// The source address of datagrams to `to`, from a socket that is bound to `bound`.
    fn route(&self, bound: IpAddr, to: SocketAddr) -> Option<IpAddr>;
}

/// Executes commands. Its argument tells it after each one whether there is time for another.
pub type Job = Box<dyn FnOnce(&mut dyn FnMut() -> bool) + Send>;

/// Everything but the socket and the clock that a member needs from its machine.
///
/// [`Steps`](crate::Steps) supplies the real one, and a simulator its own.
pub trait Environment {
    /// The machine's network.
    fn network(&self) -> &dyn Network;

    /// Starts to resolve a name without blocking. The result goes to
    /// [`Member::resolved`](crate::internal::Member::resolved).
    fn start_lookup(&mut self, name: &str);

    /// Runs a long computation beside the member. By default it runs at once, as suits a simulator.
    ///
    /// # Errors
    /// When it cannot be started.
    fn spawn(&mut self, _name: &str, task: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        task();
        Ok(())
    }

    /// Runs a job that executes commands, and then starts a round of the member. There is one such
    /// job at a time. By default it runs at once.
    ///
    /// # Errors
    /// When it cannot be started.
    fn execute(&mut self, job: Job) -> io::Result<()> {
        job(&mut || true);
        Ok(())
    }

    /// Reads the clock whose times the member is told, to bound how long a round applies commands.
    /// By default work takes no time, as suits a simulator.
    fn now(&self) -> Option<Ticks> {
        None
    }

    /// The wall clock.
    fn date(&self) -> SystemTime;

    /// Creates the storage of a server without a directory.
    fn open_memory(&mut self, snapshot_bytes: usize) -> HostStorage;

    /// Opens a server's directory.
    ///
    /// # Errors
    /// When it cannot be used.
    fn open_disk(
        &mut self,
        path: &Path,
        identity: Identity,
        random: &mut ChaCha8Rng,
    ) -> io::Result<(HostStorage, Recovered)>;

    /// Opens a witness's directory, if it has one.
    ///
    /// # Errors
    /// When it cannot be used.
    fn open_witness(
        &mut self,
        path: Option<&Path>,
        identity: Identity,
    ) -> io::Result<(HostStorage, Option<Ballot>)>;

    /// Moves a directory's files out of the way, and returns where they are.
    ///
    /// # Errors
    /// When they cannot be moved.
    fn set_aside(&mut self, path: &Path) -> Result<PathBuf, DiskError>;
}
