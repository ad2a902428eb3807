//! Virtual time, the network, and the sockets of clients.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_devices::chance::{Chance, mix, mix_bytes};
use coracle_devices::network::{Address, Bottleneck, LinkConditions, Network};
use coracle_devices::queue::{Micros, Queue};
use coracle_server::internal::Transport;

use crate::clock::{Clock, micros};
use crate::task::{self, TaskId};

/// Work that a machine has scheduled.
pub enum Chore {
    Start,
    Timer,
    /// A pause or a hang may be over.
    Wake,
    Resolve(String),
    DiskWrite,
    DiskComplete,
    DiskTidy,
    Snapshot,
    /// The thread that executes commands runs its job.
    Execute,
}

/// Something that happens at a point in virtual time.
pub enum Event {
    Datagram {
        from: SocketAddr,
        to: SocketAddr,
        bytes: Box<[u8]>,
    },
    /// A client's socket learns that nothing listens at a server.
    Refusal {
        socket: SocketAddr,
        server: SocketAddr,
    },
    /// A task continues, unless it has begun another wait than this one.
    Resume {
        task: TaskId,
        wait: u64,
    },
    /// Void if the machine's process has started or ended since.
    Machine {
        place: usize,
        life: u64,
        chore: Chore,
    },
}

/// Everything that members and clients share.
pub struct Net {
    pub queue: Queue<Event>,
    pub network: Network,
    pub chance: Chance,
    /// Which machine has which address.
    pub hosts: BTreeMap<IpAddr, Address>,
    /// Machines whose cable is pulled.
    pub unplugged: Vec<Address>,
    /// Links that lose everything in one direction: the sender and the receiver.
    pub one_way_cuts: Vec<(Address, Address)>,
    /// The narrow links, by sender and receiver.
    pub bottlenecks: BTreeMap<(Address, Address), Bottleneck>,
    /// When the last datagram that has been sent will have arrived.
    pub last_arrival: Micros,
    pub clients: Vec<ClientHost>,
    /// The number of each task's current wait.
    pub waits: Vec<u64>,
    /// A digest of all datagrams and their times.
    pub hash: u64,
    /// If present, it records each datagram that is sent.
    pub sent: Option<Vec<Sent>>,
    sockets: BTreeMap<SocketAddr, Inbox>,
}

/// A datagram that was sent, whether or not it arrived.
pub struct Sent {
    pub from: Address,
    pub to: Address,
    pub datagram: Box<[u8]>,
}

/// The machine of one client.
pub struct ClientHost {
    pub clock: Clock,
    /// Its process is stopped until then.
    pub paused_until: Micros,
    ports: u16,
}

#[derive(Default)]
struct Inbox {
    datagrams: VecDeque<(SocketAddr, Box<[u8]>)>,
    refusals: VecDeque<SocketAddr>,
    waiter: Option<(TaskId, u64)>,
}

/// A handle to the [`Net`]. It is never locked while a task is suspended.
#[derive(Clone)]
pub struct SharedNet(Arc<Mutex<Net>>);

/// A client's socket and clock.
pub struct Socket {
    net: SharedNet,
    host: usize,
    address: SocketAddr,
}

/// A local network without faults.
pub const FAIR: LinkConditions = LinkConditions {
    latency: Micros(100),
    jitter: Micros(400),
    slow: 0,
    slow_by: Micros(0),
    lost: 0,
    doubled: 0,
    replayed: 0,
    replayed_by: Micros(0),
    damaged: 0,
};

impl SharedNet {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Net {
            queue: Queue::default(),
            network: Network::new(FAIR, Chance::new(seed, 1)),
            chance: Chance::new(seed, 2),
            hosts: BTreeMap::new(),
            unplugged: Vec::new(),
            one_way_cuts: Vec::new(),
            bottlenecks: BTreeMap::new(),
            last_arrival: Micros(0),
            clients: Vec::new(),
            waits: Vec::new(),
            hash: 0,
            sent: None,
            sockets: BTreeMap::new(),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Net> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks the calling task until `at`, or until something arrives at `socket`.
    pub fn wait(&self, at: Micros, socket: Option<SocketAddr>) {
        let (mut net, task) = (self.lock(), task::current());
        net.waits[task.0] += 1;
        let wait = net.waits[task.0];
        net.queue.put_at(at, Event::Resume { task, wait });
        if let Some(inbox) = socket.and_then(|socket| net.sockets.get_mut(&socket)) {
            inbox.waiter = Some((task, wait));
        }
        drop(net);
        task::suspend();
    }
}

impl Net {
    pub const fn now(&self) -> Micros {
        self.queue.now()
    }

    pub fn seed(&mut self) -> [u8; 32] {
        let words = [(); 4].map(|()| self.chance.number().to_le_bytes());
        std::array::from_fn(|at| words[at / 8][at % 8])
    }

    /// Adds a machine for a client, and returns its index.
    pub fn add_client(&mut self) -> usize {
        let (host, clock) = (self.clients.len(), Clock::any(self.queue.now().0, &mut self.chance));
        self.clients.push(ClientHost { clock, paused_until: Micros(0), ports: 1024 });
        self.hosts.insert(client_ip(host), Address::Client(host));
        host
    }

    pub fn send(&mut self, from: SocketAddr, to: SocketAddr, datagram: &[u8]) {
        self.hash = mix_bytes(mix(self.hash, self.now().0), datagram);
        let host = |address: SocketAddr| {
            self.hosts.get(&address.ip()).copied().filter(|host| !self.unplugged.contains(host))
        };
        let (Some(sender), Some(receiver)) = (host(from), host(to)) else { return };
        if let Some(sent) = &mut self.sent {
            sent.push(Sent { from: sender, to: receiver, datagram: datagram.into() });
        }
        if self.one_way_cuts.contains(&(sender, receiver)) {
            return;
        }
        let now = self.now();
        let narrow = self.bottlenecks.get_mut(&(sender, receiver));
        let Some(queued) = narrow.map_or(Some(Micros(0)), |it| it.pass(now, datagram.len())) else {
            return;
        };
        self.network.send(sender, receiver, datagram, |(delay, bytes)| {
            let delay = delay.plus(queued);
            self.last_arrival = Micros(self.last_arrival.0.max(now.0 + delay.0));
            self.queue.put_in(delay, Event::Datagram { from, to, bytes });
        });
    }

    pub fn deliver(&mut self, from: SocketAddr, to: SocketAddr, bytes: Box<[u8]>) {
        self.wake(to, |inbox| inbox.datagrams.push_back((from, bytes)));
    }

    pub fn refuse(&mut self, socket: SocketAddr, server: SocketAddr) {
        self.wake(socket, |inbox| inbox.refusals.push_back(server));
    }

    fn wake(&mut self, socket: SocketAddr, fill: impl FnOnce(&mut Inbox)) {
        let Some(inbox) = self.sockets.get_mut(&socket) else { return };
        fill(inbox);
        if let Some((task, wait)) = inbox.waiter.take() {
            self.queue.put_in(Micros(0), Event::Resume { task, wait });
        }
    }
}

impl Socket {
    pub fn bind(shared: &SharedNet, host: usize) -> Self {
        let mut net = shared.lock();
        net.clients[host].ports += 1;
        let address = SocketAddr::new(client_ip(host), net.clients[host].ports);
        net.sockets.insert(address, Inbox::default());
        Self { net: shared.clone(), host, address }
    }

    /// Waits for `span` on this machine's clock, and then for as long as its process is stopped.
    fn wait(&self, span: Duration, socket: Option<SocketAddr>) {
        let net = self.net.lock();
        let clock = net.clients[self.host].clock;
        let at = clock.when(clock.shows(net.now().0) + micros(span).clamp(1, MAX_WAIT));
        drop(net);
        self.net.wait(Micros(at), socket);
        loop {
            let net = self.net.lock();
            let (now, until) = (net.now(), net.clients[self.host].paused_until);
            drop(net);
            if until <= now {
                return;
            }
            self.net.wait(until, None);
        }
    }

    fn take(&self, buffer: &mut [u8]) -> Option<io::Result<(usize, SocketAddr)>> {
        let mut net = self.net.lock();
        let inbox = net.sockets.get_mut(&self.address)?;
        let Some((from, bytes)) = inbox.datagrams.pop_front() else {
            return inbox.refusals.front().map(|_| Err(io::ErrorKind::ConnectionRefused.into()));
        };
        let length = bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&bytes[..length]);
        Some(Ok((length, from)))
    }
}

impl Transport for Socket {
    fn now(&self) -> Duration {
        let net = self.net.lock();
        Duration::from_micros(net.clients[self.host].clock.shows(net.now().0))
    }

    fn sleep(&mut self, duration: Duration) {
        self.wait(duration, None);
    }

    fn seed(&mut self) -> io::Result<[u8; 32]> {
        Ok(self.net.lock().seed())
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.net.lock().send(self.address, to, datagram);
    }

    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)> {
        if let Some(taken) = self.take(buffer) {
            return taken;
        }
        self.wait(timeout, Some(self.address));
        self.take(buffer).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
    }

    fn next_refusal(&mut self) -> Option<SocketAddr> {
        self.net.lock().sockets.get_mut(&self.address)?.refusals.pop_front()
    }

    fn open(&self) -> io::Result<Box<dyn Transport>> {
        Ok(Box::new(Self::bind(&self.net, self.host)))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.net.lock().sockets.remove(&self.address);
    }
}

fn client_ip(host: usize) -> IpAddr {
    Ipv4Addr::from_bits(0x0a01_0001 + u32::try_from(host).expect("few clients")).into()
}

/// An hour, in microseconds.
pub const MAX_WAIT: u64 = 3_600_000_000;
