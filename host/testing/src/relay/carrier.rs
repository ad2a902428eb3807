//! The relay's thread, and the state that it shares with the test.
//!
//! Each member and each client has a proxy socket, by whose address all others know it. A datagram
//! that is sent there reaches the endpoint from the sender's proxy socket.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle::internal::message::Message;
use coracle::internal::wire::decode;
use coracle_server::internal::address::place;
use coracle_server::internal::{FastChecksum, enlarge_buffers, is_undelivered};
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};

use super::Relay;
use super::faults::{Fate, Fates, Faults};
use super::tap::{Recording, Way};

/// What has happened to the datagrams that were sent to a [`Relay`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The datagrams that members and clients have sent.
    pub sent: u64,
    /// Those that were lost, other than to a cut.
    pub lost: u64,
    /// Those that were duplicated.
    pub duplicated: u64,
    /// Those that were delivered after a later one of the same link.
    pub reordered: u64,
    /// Those that a cut has stopped.
    pub cut: u64,
}

#[derive(Clone)]
pub struct SharedState(Arc<Mutex<State>>);

pub struct State {
    /// The members in the order of their ids, and then the clients.
    pub endpoints: Vec<SocketAddr>,
    members: u32,
    /// A row for each sender's id. All clients share the id [`Relay::CLIENTS`].
    pub links: Vec<Link>,
    pub counts: Counts,
    seed: u64,
    pub recording: Option<Recording>,
    /// A member that has told the others its listening address.
    pub bypassed: Option<u32>,
    pub is_ended: bool,
}

/// One direction of a link.
pub struct Link {
    pub faults: Faults,
    pub is_cut: bool,
    fates: Fates,
    /// The highest number of a datagram that it has delivered.
    last_delivered: u64,
}

pub struct Carrier {
    state: SharedState,
    poll: Poll,
    waker: Arc<Waker>,
    /// In the order of the endpoints.
    proxies: Vec<Proxy>,
    delayed: BinaryHeap<Reverse<Delayed>>,
}

struct Proxy {
    socket: UdpSocket,
    /// When its endpoint last sent a datagram.
    heard_at: Instant,
}

/// The order of the fields is the order of delivery.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Delayed {
    due: Instant,
    number: u64,
    way: Way,
    datagram: Vec<u8>,
}

impl Carrier {
    pub fn new(members: &[SocketAddr]) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let state = SharedState(Arc::new(Mutex::new(State::new(members))));
        let mut carrier =
            Self { state, poll, waker, proxies: Vec::new(), delayed: BinaryHeap::new() };
        members.iter().try_for_each(|_| carrier.add_proxy())?;
        Ok(carrier)
    }

    pub fn state(&self) -> SharedState {
        self.state.clone()
    }

    pub fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    pub fn proxies(&self) -> io::Result<Vec<SocketAddr>> {
        self.proxies.iter().map(|proxy| proxy.socket.local_addr()).collect()
    }

    pub fn run(mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(64);
        let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
        while !self.state.lock().is_ended {
            let due = self.delayed.peek().map(|Reverse(next)| next.due);
            let timeout = due.map(|due| due.saturating_duration_since(Instant::now()));
            match self.poll.poll(&mut events, timeout) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                Ok(()) | Err(_) => {}
            }
            for event in events.iter().filter(|event| event.token() != WAKER) {
                self.receive(event.token().0, &mut buffer)?;
            }
            let shared = self.state();
            let state = &mut shared.lock();
            self.send_due(state);
            let queued = state.recording.as_mut().map(Recording::take_queued);
            for passed in queued.unwrap_or_default() {
                self.send(state, passed.way, &passed.datagram);
            }
        }
        Ok(())
    }

    /// Reads all datagrams that were sent to an endpoint.
    fn receive(&mut self, to: usize, buffer: &mut [u8]) -> io::Result<()> {
        let shared = self.state();
        loop {
            let (length, source) = match self.proxies[to].socket.recv_from(buffer) {
                Ok(received) => received,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if is_undelivered(&error) => continue,
                Err(error) => return Err(error),
            };
            let state = &mut shared.lock();
            if state.is_ended {
                return Ok(());
            }
            let from = self.endpoint(state, source)?;
            self.on_datagram(state, Way { from, to }, &buffer[..length]);
            // Under load this loop may last longer than a delay.
            self.send_due(state);
        }
    }

    /// Finds the endpoint with this address, or makes it a client.
    fn endpoint(&mut self, state: &mut State, source: SocketAddr) -> io::Result<usize> {
        let known = state.endpoints.iter().position(|address| *address == source);
        let index = match known.or_else(|| self.replaceable_client(state)) {
            Some(index) => index,
            None => {
                self.add_proxy()?;
                state.endpoints.push(source);
                state.endpoints.len() - 1
            }
        };
        state.endpoints[index] = source;
        self.proxies[index].heard_at = Instant::now();
        Ok(index)
    }

    /// Reusing idle proxies keeps short-lived clients within the process's limit of open files.
    fn replaceable_client(&self, state: &State) -> Option<usize> {
        let clients = state.members as usize..self.proxies.len();
        // A tap names clients by their indexes.
        let is_idle = |index: &usize| {
            state.recording.is_none() && self.proxies[*index].heard_at.elapsed() > MIN_IDLE
        };
        let oldest = clients.clone().min_by_key(|index| self.proxies[*index].heard_at);
        oldest.filter(|index| clients.len() == MAX_CLIENTS || is_idle(index))
    }

    fn add_proxy(&mut self) -> io::Result<()> {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        // A full buffer would lose datagrams that nobody asked to lose or counts.
        enlarge_buffers(&socket)?;
        socket.set_nonblocking(true)?;
        let mut socket = UdpSocket::from_std(socket);
        self.poll.registry().register(
            &mut socket,
            Token(self.proxies.len()),
            Interest::READABLE,
        )?;
        self.proxies.push(Proxy { socket, heard_at: Instant::now() });
        Ok(())
    }

    fn on_datagram(&mut self, state: &mut State, way: Way, datagram: &[u8]) {
        state.recording.iter_mut().for_each(|recording| recording.record(way, datagram));
        let sender = state.id(way.from);
        if sender != Relay::CLIENTS && advertised(datagram) == Some(state.endpoints[way.from]) {
            state.bypassed = Some(sender);
        }
        state.counts.sent += 1;
        let link = state.link_of(way);
        let fate = link.fates.next(&link.faults, datagram.len());
        if link.is_cut {
            state.counts.cut += 1;
            return;
        }
        let Fate::Delivered(first, second) = fate else {
            state.counts.lost += 1;
            return;
        };
        state.counts.duplicated += u64::from(second.is_some());
        let number = state.counts.sent;
        for delay in [Some(first), second].into_iter().flatten() {
            if delay.is_zero() {
                self.deliver(state, way, number, datagram);
            } else if self.delayed.len() < MAX_DELAYED {
                let due = Instant::now() + delay;
                let datagram = datagram.to_vec();
                self.delayed.push(Reverse(Delayed { due, number, way, datagram }));
            } else {
                state.counts.lost += 1;
            }
        }
    }

    fn send_due(&mut self, state: &mut State) {
        let now = Instant::now();
        while self.delayed.peek().is_some_and(|Reverse(next)| next.due <= now) {
            let Some(Reverse(next)) = self.delayed.pop() else { return };
            self.deliver(state, next.way, next.number, &next.datagram);
        }
    }

    fn deliver(&self, state: &mut State, way: Way, number: u64, datagram: &[u8]) {
        let link = state.link_of(way);
        if link.is_cut {
            state.counts.cut += 1;
            return;
        }
        let is_overtaken = number < link.last_delivered;
        link.last_delivered = link.last_delivered.max(number);
        state.counts.reordered += u64::from(is_overtaken);
        self.send(state, way, datagram);
    }

    /// A datagram that the system refuses is lost like any other.
    fn send(&self, state: &mut State, way: Way, datagram: &[u8]) {
        let sent = self.proxies[way.from].socket.send_to(datagram, state.endpoints[way.to]);
        state.counts.lost += u64::from(sent.is_err());
    }
}

/// The address that a member gives as its own while a cluster forms.
fn advertised(datagram: &[u8]) -> Option<SocketAddr> {
    let Ok((_, Message::HelloReply(reply))) = decode(datagram, &FastChecksum) else { return None };
    place(&reply.address)
}

impl SharedState {
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn new(members: &[SocketAddr]) -> Self {
        let count = u32::try_from(members.len()).expect("a relay has few members");
        let link = |number| Link {
            faults: Faults::new(),
            is_cut: false,
            fates: Fates::new(0, number),
            last_delivered: 0,
        };
        Self {
            endpoints: members.to_vec(),
            members: count,
            links: (0..u64::from(count + 1).pow(2)).map(link).collect(),
            counts: Counts::default(),
            seed: 0,
            recording: None,
            bypassed: None,
            is_ended: false,
        }
    }

    pub fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
        (0..).zip(&mut self.links).for_each(|(number, link)| link.fates = Fates::new(seed, number));
    }

    pub fn link(&mut self, from: u32, to: u32) -> &mut Link {
        &mut self.links[(from * (self.members + 1) + to) as usize]
    }

    fn link_of(&mut self, way: Way) -> &mut Link {
        self.link(self.id(way.from), self.id(way.to))
    }

    fn id(&self, endpoint: usize) -> u32 {
        u32::try_from(endpoint + 1).ok().filter(|id| *id <= self.members).unwrap_or(Relay::CLIENTS)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the relay, with seed {}: {}", self.seed, self.counts)?;
        let name = |id| if id == Relay::CLIENTS { "clients".to_owned() } else { format!("{id}") };
        let ids = self.members + 1;
        let cuts = (0..).zip(&self.links).filter(|(_, link)| link.is_cut);
        let cuts: Vec<_> = cuts
            .map(|(number, _)| format!("{} > {}", name(number / ids), name(number % ids)))
            .collect();
        if cuts.is_empty() { Ok(()) } else { write!(f, "; still cut: {}", cuts.join(", ")) }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sent, lost, duplicated, reordered, cut } = self;
        write!(
            f,
            "{sent} datagrams sent, {lost} lost, {duplicated} duplicated, {reordered} reordered, \
             {cut} stopped by cuts"
        )
    }
}

const WAKER: Token = Token(usize::MAX);
/// The most that UDP carries.
const MAX_DATAGRAM_BYTES: usize = 1 << 16;
pub const MAX_DELAYED: usize = 1 << 16;
pub const MAX_CLIENTS: usize = 256;
/// Longer than a member holds a client's query.
const MIN_IDLE: Duration = Duration::from_secs(5);
