//! The floor: a baseline with Raft's message pattern (client, leader, followers, leader, client)
//! but none of its logic.
//!
//! The leader only counts the first answers to each datagram, and followers only answer. Requests
//! are batched as in a cluster. In the durable floor each process also syncs each batch, on its
//! only thread.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle_server::internal::Traffic;
use coracle_server::internal::address::loopback;
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};

use super::durable::BareLog;
use super::load::{Flow, Wire, large_buffer_socket};
use super::{FloorArguments, RECORD_BYTES};

use crate::node::counters;
use crate::system::threads;

/// Runs one process of the floor until its input ends.
///
/// # Errors
/// If its socket, file or console fails.
pub fn run(arguments: &FloorArguments) -> io::Result<()> {
    let log = arguments.data_dir.as_deref().map(BareLog::new).transpose()?;
    let mut poll = Poll::new()?;
    let mut socket = UdpSocket::from_std(large_buffer_socket(arguments.port)?);
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    // Keep it until the end: a dropped waker cannot wake the loop.
    let waker = Arc::new(Waker::new(poll.registry(), Token(1))?);
    let traffic = Traffic::default();
    let console_traffic = traffic.clone();
    let should_stop = Arc::new(AtomicBool::new(false));
    let (stop_flag, console_waker) = (Arc::clone(&should_stop), Arc::clone(&waker));
    threads::spawn("console", move || {
        let result = counters::serve(&console_traffic, io::stdin().lock(), io::stdout().lock());
        stop_flag.store(true, Ordering::Release);
        result.and(console_waker.wake())
    })?;
    let followers = arguments.followers.iter().copied().map(loopback).collect();
    let mut node = FloorNode {
        wire: CountedSocket { socket, traffic },
        log,
        sizes: arguments.sizes,
        followers,
        waiting: VecDeque::new(),
        batch: 0,
        unsent: 0,
        outgoing: vec![0; usize::from(u16::MAX)].into_boxed_slice(),
    };
    let mut incoming = vec![0; usize::from(u16::MAX)].into_boxed_slice();
    let mut events = Events::with_capacity(2);
    while !should_stop.load(Ordering::Acquire) {
        node.turn(&mut incoming)?;
        node.wire.traffic.waited();
        node.wire.traffic.called(1);
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Datagram sizes in bytes; all at least [`HEAD_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// From the client.
    pub request: usize,
    /// To the client.
    pub reply: usize,
    /// To a follower, excluding the entries.
    pub append: usize,
    /// Per entry in an append.
    pub entry: usize,
    /// To the leader.
    pub answer: usize,
    /// The longest datagram to a follower.
    pub longest: usize,
}

impl fmt::Display for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request, reply, append, entry, answer, longest } = self;
        write!(f, "{request},{reply},{append},{entry},{answer},{longest}")
    }
}

impl FromStr for Sizes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers: Result<Vec<usize>, _> = text.split(',').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[request, reply, append, entry, answer, longest]) => {
                Ok(Self { request, reply, append, entry, answer, longest })
            }
            _ => Err("expected six sizes in bytes".to_owned()),
        }
    }
}

/// The header of every datagram: its owner and its number.
const HEAD_BYTES: usize = 16;

struct FloorNode {
    wire: CountedSocket,
    log: Option<BareLog>,
    sizes: Sizes,
    followers: Vec<SocketAddr>,
    waiting: VecDeque<PendingRequest>,
    /// The number of the last datagram to the followers.
    batch: u64,
    /// Requests not yet sent to the followers.
    unsent: usize,
    outgoing: Box<[u8]>,
}

struct PendingRequest {
    from: SocketAddr,
    head: [u8; HEAD_BYTES],
    batch: u64,
    answers: usize,
}

struct CountedSocket {
    socket: UdpSocket,
    traffic: Traffic,
}

impl CountedSocket {
    fn receive(&self, incoming: &mut [u8]) -> Option<(usize, SocketAddr)> {
        self.traffic.called(1);
        let received = self.socket.recv_from(incoming).ok()?;
        self.traffic.received(received.0);
        Some(received)
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        self.traffic.called(1);
        self.traffic.sent(datagram.len());
        if let Err(error) = self.socket.send_to(datagram, to) {
            log::debug!("cannot send a datagram to {to}: {error}");
        }
    }
}

impl FloorNode {
    /// Handles all received datagrams and sends the responses.
    fn turn(&mut self, incoming: &mut [u8]) -> io::Result<()> {
        let (mut newest, mut appended) = (None, 0);
        while let Some((length, from)) = self.wire.receive(incoming) {
            let head = incoming.get(..length).and_then(<[u8]>::first_chunk).copied();
            let head: [u8; HEAD_BYTES] = head.ok_or(ErrorKind::InvalidData)?;
            if self.followers.is_empty() {
                newest = Some((head, from));
                appended += length.saturating_sub(self.sizes.append);
            } else if self.followers.contains(&from) {
                self.on_answer(number(&head));
            } else {
                self.waiting.push_back(PendingRequest { from, head, batch: 0, answers: 0 });
                self.unsent += 1;
                appended += self.sizes.entry;
            }
        }
        self.send_unsent();
        if let Some(log) = self.log.as_mut().filter(|_| appended > 0) {
            self.wire.traffic.synced();
            log.append(&vec![b'v'; RECORD_BYTES + appended])?;
        }
        if let Some((head, from)) = newest {
            self.write(self.sizes.answer, &head, from);
        }
        Ok(())
    }

    /// Records a follower's acknowledgement. A quorum is the leader plus half the followers.
    fn on_answer(&mut self, batch: u64) {
        let needed = self.followers.len().div_ceil(2);
        for request in self.waiting.iter_mut().take_while(|request| request.batch <= batch) {
            request.answers += usize::from(request.batch > 0);
        }
        while self.waiting.front().is_some_and(|request| request.answers >= needed) {
            let Some(request) = self.waiting.pop_front() else { return };
            self.write(self.sizes.reply, &request.head, request.from);
        }
    }

    fn send_unsent(&mut self) {
        let entry_capacity = self.sizes.longest.saturating_sub(self.sizes.append);
        let max_entries = entry_capacity.checked_div(self.sizes.entry).unwrap_or(1).max(1);
        while self.unsent > 0 {
            let count = self.unsent.min(max_entries);
            self.batch += 1;
            let start = self.waiting.len() - self.unsent;
            for request in self.waiting.range_mut(start..start + count) {
                request.batch = self.batch;
            }
            self.unsent -= count;
            let mut head = [0; HEAD_BYTES];
            if let Some(number) = head.last_chunk_mut() {
                *number = self.batch.to_le_bytes();
            }
            for position in 0..self.followers.len() {
                if let Some(to) = self.followers.get(position).copied() {
                    self.write(self.sizes.append + count * self.sizes.entry, &head, to);
                }
            }
        }
    }

    fn write(&mut self, length: usize, head: &[u8; HEAD_BYTES], to: SocketAddr) {
        let Some(datagram) = self.outgoing.get_mut(..length.max(HEAD_BYTES)) else { return };
        if let Some(start) = datagram.first_chunk_mut() {
            *start = *head;
        }
        self.wire.send(to, datagram);
    }
}

fn number(head: &[u8; HEAD_BYTES]) -> u64 {
    head.last_chunk().copied().map_or(0, u64::from_le_bytes)
}

/// The client load for the floor.
pub struct FloorFlow {
    leader: SocketAddr,
    requests: Vec<Request>,
    /// The last clock reading, in microseconds.
    now: u64,
    /// The retry timeout, in microseconds.
    retry_after: u64,
    next: u64,
    request: Vec<u8>,
}

/// A slot's outstanding request.
#[derive(Clone, Copy, Default)]
struct Request {
    /// Zero once it is answered.
    number: u64,
    /// When it was last sent, in microseconds.
    sent: u64,
}

impl FloorFlow {
    /// Keeps `slots` requests of this length in flight to the leader.
    pub fn new(leader: SocketAddr, slots: usize, request_bytes: usize) -> Self {
        let request = vec![0; request_bytes.max(HEAD_BYTES)];
        let requests = vec![Request::default(); slots];
        Self { leader, requests, now: 0, retry_after: RETRY_AFTER, next: 0, request }
    }

    fn send(&mut self, slot: usize, wire: &Wire) {
        let Some(request) = self.requests.get_mut(slot) else { return };
        request.sent = self.now;
        if let Some((owner, rest)) = self.request.split_first_chunk_mut()
            && let Some(sequence) = rest.first_chunk_mut()
        {
            (*owner, *sequence) = ((slot as u64).to_le_bytes(), request.number.to_le_bytes());
        }
        wire.send(self.leader, &self.request);
    }
}

impl Flow for FloorFlow {
    fn slots(&self) -> usize {
        self.requests.len()
    }

    fn start(&mut self, slot: usize, wire: &Wire) -> io::Result<()> {
        self.next += 1;
        if let Some(request) = self.requests.get_mut(slot) {
            request.number = self.next;
        }
        self.send(slot, wire);
        Ok(())
    }

    fn receive(
        &mut self,
        _: SocketAddr,
        datagram: &[u8],
        wire: &Wire,
    ) -> io::Result<Option<usize>> {
        let Some(head) = datagram.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let slot = head.first_chunk().copied().map(u64::from_le_bytes);
        let Some(slot) = slot.and_then(|slot| usize::try_from(slot).ok()) else { return Ok(None) };
        let Some(request) = self.requests.get_mut(slot) else { return Ok(None) };
        let is_first_reply = request.number != 0 && request.number == number(head);
        if is_first_reply {
            request.number = 0;
            // Adapt the timeout as real clients do, or a busy machine would cause duplicate work.
            let latency = wire.now().saturating_sub(request.sent);
            let decayed = self.retry_after - self.retry_after / 64;
            self.retry_after = decayed.max(4 * latency).max(RETRY_AFTER);
        }
        Ok(is_first_reply.then_some(slot))
    }

    /// Retries unanswered requests, which a full buffer may have dropped.
    fn tick(&mut self, wire: &Wire) -> io::Result<()> {
        self.now = wire.now();
        for slot in 0..self.requests.len() {
            let request = self.requests.get(slot).copied().unwrap_or_default();
            if request.number != 0 && self.now - request.sent >= self.retry_after {
                self.send(slot, wire);
            }
        }
        Ok(())
    }
}

/// The initial retry timeout of real clients, in microseconds.
const RETRY_AFTER: u64 = 20_000;
