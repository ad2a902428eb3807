//! An in-memory raft-rs node in a mio loop over UDP: the code that a program must add to that
//! library.
//!
//! All pending datagrams are read before any is sent. The client requests among them form one
//! proposal, which costs one message to each follower. Each message is one datagram.

use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use coracle_server::internal::address::loopback;
use coracle_server::internal::{Traffic, enlarge_buffers};
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole, Storage as _};

/// A node's command-line settings.
pub struct Settings {
    /// Its index among the members.
    pub place: usize,
    /// The ports of all members. The first is the intended leader.
    pub ports: Vec<u16>,
    /// Bytes of a command.
    pub command: usize,
    /// Bytes of an answer to a client.
    pub answer: usize,
}

struct Node {
    raft: RawNode<MemStorage>,
    wire: Wire,
    members: Vec<SocketAddr>,
    settings: Settings,
    /// Commands not yet proposed.
    fresh: Vec<Entry>,
    /// Waiting clients, in the order of their commands.
    waiting: VecDeque<Waiting>,
    /// The replicated state: each client's last value.
    state: HashMap<u64, u64>,
}

/// The prefix of a request and of its answer, which identifies the client and the request.
type Head = [u8; 16];

struct Waiting {
    /// Zero until it is proposed.
    index: u64,
    term: u64,
    from: SocketAddr,
    head: Head,
}

struct Wire {
    socket: UdpSocket,
    traffic: Traffic,
    outgoing: Vec<u8>,
}

/// Runs a node until its input ends. Answers each input line with its traffic counts.
pub fn run(settings: Settings) -> io::Result<()> {
    let port = *settings.ports.get(settings.place).ok_or(ErrorKind::InvalidInput)?;
    let socket = std::net::UdpSocket::bind(loopback(port))?;
    socket.set_nonblocking(true)?;
    enlarge_buffers(&socket)?;
    let mut socket = UdpSocket::from_std(socket);
    let mut poll = Poll::new()?;
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    let waker = Arc::new(Waker::new(poll.registry(), Token(1))?);
    let traffic = Traffic::default();
    let is_over = Arc::new(AtomicBool::new(false));
    serve_counters(&traffic, &waker, &is_over)?;
    let mut node = Node::new(settings, Wire { socket, traffic, outgoing: Vec::new() })?;
    let mut incoming = vec![0; usize::from(u16::MAX)];
    let mut events = Events::with_capacity(2);
    let mut next_tick = Instant::now();
    while !is_over.load(Ordering::Acquire) {
        node.receive(&mut incoming);
        node.propose();
        let now = Instant::now();
        if now >= next_tick {
            next_tick = now + HEARTBEAT;
            node.tick();
        }
        while node.raft.has_ready() {
            node.on_ready()?;
        }
        node.wire.traffic.waited();
        node.wire.traffic.called(1);
        match poll.poll(&mut events, Some(next_tick - now)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

fn serve_counters(
    traffic: &Traffic,
    waker: &Arc<Waker>,
    is_over: &Arc<AtomicBool>,
) -> io::Result<()> {
    let (traffic, waker, is_over) = (traffic.clone(), Arc::clone(waker), Arc::clone(is_over));
    thread::Builder::new().name("console".to_owned()).spawn(move || {
        for line in io::stdin().lines() {
            if line.is_err() {
                break;
            }
            println!("{}", serde_json::json!(traffic.counted()));
        }
        is_over.store(true, Ordering::Release);
        waker.wake()
    })?;
    Ok(())
}

impl Node {
    fn new(settings: Settings, wire: Wire) -> io::Result<Self> {
        let voters: Vec<u64> = (1..).take(settings.ports.len()).collect();
        let config = Config {
            id: settings.place as u64 + 1,
            heartbeat_tick: 1,
            election_tick: 10,
            // Loopback carries datagrams of this length without fragmenting them.
            max_size_per_msg: 32 << 10,
            max_inflight_msgs: 1024,
            check_quorum: true,
            pre_vote: true,
            // Followers learn the commit index from the next message, which saves one message per
            // command.
            skip_bcast_commit: true,
            batch_append: true,
            ..Config::default()
        };
        let storage = MemStorage::new_with_conf_state((voters, vec![]));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Ok(Self {
            raft: RawNode::new(&config, storage, &logger).map_err(io::Error::other)?,
            wire,
            members: settings.ports.iter().copied().map(loopback).collect(),
            settings,
            fresh: Vec::new(),
            waiting: VecDeque::new(),
            state: HashMap::new(),
        })
    }

    /// Reads all pending datagrams.
    fn receive(&mut self, incoming: &mut [u8]) {
        let leads = self.raft.raft.state == StateRole::Leader;
        while let Some((length, from)) = self.wire.receive(incoming) {
            let datagram = &incoming[..length];
            if self.members.contains(&from) {
                // Treat malformed or late messages as lost.
                if let Ok(message) = Message::parse_from_bytes(datagram) {
                    let _too_late = self.raft.step(message);
                }
            } else if let Some(head) = datagram.first_chunk().filter(|_| leads) {
                let command = &datagram[..self.settings.command.min(length)];
                self.fresh.push(Entry { data: command.to_vec().into(), ..Entry::default() });
                self.waiting.push_back(Waiting { index: 0, term: 0, from, head: *head });
            }
        }
    }

    /// Proposes the pending commands as one batch.
    fn propose(&mut self) {
        let count = self.fresh.len();
        if count == 0 {
            return;
        }
        let mut message = Message { from: self.raft.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(std::mem::take(&mut self.fresh).into());
        let before = self.waiting.len() - count;
        if self.raft.step(message).is_err() {
            // The clients will retry.
            self.waiting.truncate(before);
            return;
        }
        let (last, term) = (self.raft.raft.raft_log.last_index(), self.raft.raft.term);
        for (index, waiting) in (last + 1 - count as u64..).zip(self.waiting.range_mut(before..)) {
            (waiting.index, waiting.term) = (index, term);
        }
    }

    fn tick(&mut self) {
        self.raft.tick();
        if self.settings.place == 0 && self.raft.raft.leader_id == 0 {
            let _already_votes = self.raft.campaign();
        }
    }

    /// Processes a `Ready`, in the order that raft-rs requires.
    fn on_ready(&mut self) -> io::Result<()> {
        let mut ready = self.raft.ready();
        self.send(ready.take_messages())?;
        if !ready.snapshot().is_empty() {
            return Err(io::Error::other("a node is further behind than the log reaches"));
        }
        self.apply(ready.take_committed_entries());
        {
            let mut storage = self.raft.store().wl();
            storage.append(ready.entries()).map_err(io::Error::other)?;
            if let Some(state) = ready.hs() {
                storage.set_hardstate(state.clone());
            }
        }
        self.send(ready.take_persisted_messages())?;
        let mut rest = self.raft.advance(ready);
        if let Some(commit) = rest.commit_index() {
            self.raft.store().wl().mut_hard_state().set_commit(commit);
        }
        self.send(rest.take_messages())?;
        self.apply(rest.take_committed_entries());
        self.raft.advance_apply();
        self.compact()
    }

    fn send(&mut self, messages: Vec<Message>) -> io::Result<()> {
        for message in messages {
            let to = usize::try_from(message.to - 1).ok().and_then(|to| self.members.get(to));
            let to = *to.ok_or(ErrorKind::NotFound)?;
            let mut outgoing = std::mem::take(&mut self.wire.outgoing);
            outgoing.clear();
            message.write_to_vec(&mut outgoing)?;
            self.wire.send(to, &outgoing);
            self.wire.outgoing = outgoing;
        }
        Ok(())
    }

    /// Applies committed commands and answers their clients.
    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if let Some((client, rest)) = entry.data.split_first_chunk()
                && let Some(value) = rest.first_chunk()
            {
                self.state.insert(u64::from_le_bytes(*client), u64::from_le_bytes(*value));
            }
            while let Some(first) = self.waiting.front().filter(|it| it.index <= entry.index) {
                if (first.index, first.term) == (entry.index, entry.term) {
                    let (mut answer, to) = (std::mem::take(&mut self.wire.outgoing), first.from);
                    answer.clear();
                    answer.extend(first.head);
                    answer.resize(self.settings.answer.max(answer.len()), 0);
                    self.wire.send(to, &answer);
                    self.wire.outgoing = answer;
                }
                self.waiting.pop_front();
            }
        }
    }

    /// Occasionally drops the entries of a long log that no member needs any more.
    fn compact(&mut self) -> io::Result<()> {
        let raft = &self.raft.raft;
        let held = raft.prs().iter().map(|(_, progress)| progress.matched).min();
        let leads = raft.state == StateRole::Leader;
        let last = held.filter(|_| leads).unwrap_or(u64::MAX).min(raft.raft_log.applied);
        let first = self.raft.store().first_index().map_err(io::Error::other)?;
        if last < first + MAX_LOG {
            return Ok(());
        }
        self.raft.store().wl().compact(last).map_err(io::Error::other)
    }
}

impl Wire {
    fn receive(&self, incoming: &mut [u8]) -> Option<(usize, SocketAddr)> {
        self.traffic.called(1);
        let received = self.socket.recv_from(incoming).ok()?;
        self.traffic.received(received.0);
        Some(received)
    }

    /// Sends a datagram, treating any error as loss.
    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        self.traffic.called(1);
        self.traffic.sent(datagram.len());
        let _lost = self.socket.send_to(datagram, to);
    }
}

/// The same as in `coracle bench`.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// In entries.
const MAX_LOG: u64 = 100_000;
