//! A lossy network between real UDP sockets.

mod carrier;
mod faults;
mod ports;
pub mod tap;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::{fmt, io};

use coracle_server::internal::limits::MAX_NODES;
use mio::Waker;

pub use carrier::Counts;
use carrier::{Carrier, SharedState};
pub use faults::Faults;
use ports::Reservation;
use tap::Tap;

/// A network on 127.0.0.1 that loses, duplicates, delays and reorders UDP datagrams.
///
/// It suits members that you start yourself, as threads or processes, and needs no privileges.
/// [`UdpCluster`](crate::UdpCluster) starts them for you. Members have the ids 1, 2 and so on. Each
/// binds its [`listen_address`](Self::listen_address), and everybody knows it by its
/// [`address`](Self::address), which belongs to the relay:
///
/// ```
/// # use coracle_server::{Remote, Server, Service};
/// # use coracle_testing::{Faults, Relay};
/// # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
/// # struct Stock(u64);
/// # impl Service for Stock {
/// #     const NAME: &str = "stock";
/// #     type Command = u64;
/// #     type Response = u64;
/// #     fn apply(&mut self, more: u64) -> u64 { self.0 += more; self.0 }
/// # }
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let relay = Relay::start(3)?;
/// let mut members = Vec::new();
/// for id in 1..=3 {
///     let server = Server::service(Stock::default()).id(id).members(relay.members());
///     let server = server.memory().listen(relay.listen_address(id).to_string());
///     members.push(server.advertise(relay.address(id).to_string()).start()?);
/// }
/// relay.set_faults(Faults::new().loss(0.1));
/// assert_eq!(Remote::<Stock>::connect(relay.members())?.command(5).wait()?, 5);
/// # Ok(()) }
/// ```
///
/// Any other sender is a client. The relay serves 256 clients at a time, and a further one takes
/// the place of the one that has been silent the longest. It delays up to 65,536 datagrams at a
/// time, and loses further ones. It stops when it is dropped, and prints its state if the test has
/// panicked.
///
/// # Panics
/// Methods panic for an id that the relay does not have. Dropping it panics if its sockets have
/// failed, or if a member without keys has advertised its listening address, which lets the others
/// bypass it.
pub struct Relay {
    state: SharedState,
    listen_addresses: Vec<SocketAddr>,
    addresses: Vec<SocketAddr>,
    waker: Arc<Waker>,
    thread: Option<JoinHandle<io::Result<()>>>,
    reservations: Vec<Reservation>,
}

impl Relay {
    /// Stands for all clients where a method takes the two ends of a link.
    pub const CLIENTS: u32 = 0;

    /// Starts a network without faults, and finds a free UDP port for each member.
    ///
    /// No other relay takes those ports, even while a member is down. The TCP ports with the same
    /// numbers are in use for that purpose.
    ///
    /// # Errors
    /// Unless there are 1 to 32 members, or if no socket is available.
    pub fn start(members: u32) -> io::Result<Self> {
        check_count(members as usize)?;
        let reservations = ports::reserve(members as usize)?;
        let addresses: Vec<_> = reservations.iter().map(Reservation::address).collect();
        let mut relay = Self::with_listen_addresses(&addresses)?;
        relay.reservations = reservations;
        Ok(relay)
    }

    /// Like [`start`](Self::start), for members that listen on these addresses, in the order of
    /// their ids.
    ///
    /// # Errors
    /// As [`start`](Self::start), and unless the addresses are distinct ports of 127.0.0.1.
    pub fn with_listen_addresses(members: &[SocketAddr]) -> io::Result<Self> {
        check_count(members.len())?;
        for (index, address) in members.iter().enumerate() {
            if address.ip() != Ipv4Addr::LOCALHOST || address.port() == 0 {
                return Err(invalid(format!("{address} is not a port of 127.0.0.1")));
            }
            if members[..index].contains(address) {
                return Err(invalid(format!("two members listen on {address}")));
            }
        }
        let carrier = Carrier::new(members)?;
        let state = carrier.state();
        let addresses = carrier.proxies()?;
        let waker = carrier.waker();
        let thread = thread::Builder::new().name("relay".to_owned()).spawn(|| carrier.run())?;
        Ok(Self {
            state,
            listen_addresses: members.to_vec(),
            addresses,
            waker,
            thread: Some(thread),
            reservations: Vec::new(),
        })
    }

    /// The address that a member binds.
    #[must_use]
    #[track_caller]
    pub fn listen_address(&self, id: u32) -> SocketAddr {
        self.listen_addresses[self.index(id)]
    }

    /// The address at which the others and the clients reach a member. The member must
    /// [advertise](coracle_server::Server::advertise) it.
    #[must_use]
    #[track_caller]
    pub fn address(&self, id: u32) -> SocketAddr {
        self.addresses[self.index(id)]
    }

    /// Each member's [`address`](Self::address), as `1=127.0.0.1:PORT,2=...`, for
    /// [`Server::members`](coracle_server::Server::members) and
    /// [`Remote::connect`](coracle_server::Remote::connect).
    #[must_use]
    pub fn members(&self) -> String {
        let members = (1..).zip(&self.addresses).map(|(id, address)| format!("{id}={address}"));
        members.collect::<Vec<_>>().join(",")
    }

    /// Sets the faults of all links, including those of the clients. Cut links stay cut.
    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().links.iter_mut().for_each(|link| link.faults = faults);
    }

    /// Sets the faults of one direction of one link.
    #[track_caller]
    pub fn set_link_faults(&self, from: u32, to: u32, faults: Faults) {
        self.check_link(from, to);
        self.state.lock().link(from, to).faults = faults;
    }

    /// Drops all datagrams in one direction of a link, including those that are being delayed.
    #[track_caller]
    pub fn cut(&self, from: u32, to: u32) {
        self.check_link(from, to);
        self.state.lock().link(from, to).is_cut = true;
    }

    /// Undoes a [`cut`](Self::cut). The link keeps its other faults.
    #[track_caller]
    pub fn mend(&self, from: u32, to: u32) {
        self.check_link(from, to);
        self.state.lock().link(from, to).is_cut = false;
    }

    /// Cuts both directions between a member and all other members. Clients still reach it.
    #[track_caller]
    pub fn isolate(&self, id: u32) {
        self.index(id);
        for (other, _) in (1..).zip(&self.addresses).filter(|(other, _)| *other != id) {
            self.cut(id, other);
            self.cut(other, id);
        }
    }

    /// Ends all faults, and mends all links.
    pub fn heal(&self) {
        for link in &mut self.state.lock().links {
            link.faults = Faults::new();
            link.is_cut = false;
        }
    }

    /// Restarts the random numbers from this seed. The default is 0.
    ///
    /// A seed decides what happens to the first datagram on each link, to the second, and so on. It
    /// cannot decide what those datagrams hold, or when they are sent, so two runs still differ.
    pub fn set_seed(&self, seed: u64) {
        self.state.lock().set_seed(seed);
    }

    /// What has happened to the datagrams of all links so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// Starts recording datagrams, and returns a handle that reads and injects them.
    #[must_use]
    pub(crate) fn tap(&self) -> Tap {
        Tap::new(self.state.clone(), Arc::clone(&self.waker))
    }

    /// Whether neither direction between two members is cut.
    pub(crate) fn connects(&self, one: u32, other: u32) -> bool {
        let mut state = self.state.lock();
        !state.link(one, other).is_cut && !state.link(other, one).is_cut
    }

    #[track_caller]
    pub(crate) fn index(&self, id: u32) -> usize {
        let count = self.addresses.len();
        assert!(
            (1..=count).contains(&(id as usize)),
            "there is no member {id}: the ids are 1 to {count}"
        );
        id as usize - 1
    }

    #[track_caller]
    fn check_link(&self, from: u32, to: u32) {
        for id in [from, to] {
            if id != Self::CLIENTS {
                self.index(id);
            }
        }
        assert!(from != to, "a link needs two different ends, but both are {from}");
    }
}

impl fmt::Debug for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut relay = f.debug_struct("Relay");
        relay.field("members", &self.members()).field("counts", &self.counts());
        relay.finish_non_exhaustive()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.state.lock().is_ended = true;
        let ended =
            self.waker.wake().and_then(|()| match self.thread.take().map(JoinHandle::join) {
                Some(Err(_)) => Err(io::Error::other("its thread has panicked")),
                Some(Ok(result)) => result,
                None => Ok(()),
            });
        let state = self.state.lock();
        let failure = ended.err().map(|error| format!("the relay has failed: {error}"));
        let failure = failure.or(state.bypassed.map(|id| {
            format!(
                "member {id} advertises its listening address, so the others can bypass the relay: pass \
                 `relay.address({id})` to its `advertise` or `--advertise`"
            )
        }));
        if thread::panicking() {
            eprintln!("{state}");
            failure.inspect(|why| eprintln!("{why}"));
        } else if let Some(why) = failure {
            panic!("{why}");
        }
    }
}

fn check_count(members: usize) -> io::Result<()> {
    if (1..=MAX_NODES).contains(&members) {
        return Ok(());
    }
    Err(invalid(format!("a relay has 1 to {MAX_NODES} members, not {members}")))
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

#[cfg(test)]
mod tests;
