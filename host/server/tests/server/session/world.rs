//! Scripted nodes in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coracle::internal::StatusInternals;
use coracle::internal::message::{Answer, Message, Reply, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{
    Admin, AdminAnswer, Condition, Counters, EntryId, Epoch, Incarnation, Index, Limits, LogSize,
    Member, MemberId, NodeId, RoleName, SessionId, Sizes, Status, Term, encode_members,
};
use coracle_server::Session;
use coracle_server::address::server;
use coracle_server::internal::address::{encode, loopback};
use coracle_server::internal::{FastChecksum, SessionInternals, Transport};

/// Node `id` listens at the port of that number. No datagram leaves the process.
#[derive(Default)]
pub struct State {
    pub now: Duration,
    /// The nodes that run.
    pub nodes: BTreeMap<u16, Status>,
    pub members: Vec<Member>,
    /// Whether the leader leaves commands and queries unanswered.
    pub is_stuck: bool,
    /// Datagrams that are sent during this time are lost.
    pub outage: Range<Duration>,
    /// Another membership change is in progress until this time, if the leader accepts changes.
    pub changing_until: Option<Duration>,
    /// Whether the reply to the next membership change is lost.
    pub loses_change_reply: bool,
    /// From this time on, no node knows a leader.
    pub deposed_at: Option<Duration>,
    /// Whether a datagram to a stopped node makes a later receive fail, as on Windows.
    pub reports_closed_ports: bool,
    /// Every datagram that was sent.
    pub sent: Vec<(Duration, u16, Vec<u8>)>,
    pub sockets: u8,
    pub index: u64,
}

#[derive(Clone, Default)]
pub struct World(Arc<Mutex<State>>);

impl World {
    /// A cluster whose first member leads.
    pub fn of(ids: &[u16]) -> Self {
        let world = Self::default();
        world.state().form(ids);
        world
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn session(&self, ids: &[u16]) -> Session {
        let servers: Vec<_> = ids.iter().map(|id| server(loopback(*id))).collect();
        Session::with_transport(&servers, None, self.socket()).unwrap()
    }

    fn socket(&self) -> Box<dyn Transport> {
        self.state().sockets += 1;
        let seed = self.state().sockets;
        Box::new(Socket { world: self.clone(), seed, queue: VecDeque::new() })
    }
}

impl State {
    /// Replaces all nodes and members. The first one leads.
    pub fn form(&mut self, ids: &[u16]) {
        let sizes = Sizes { datagram: 1200, log: LogSize::new(4096, 128) };
        let address = |id| encode(loopback(id));
        let member = |id: &u16| Member { address: address(*id), ..Member::voter(name(*id), sizes) };
        self.members = ids.iter().map(member).collect();
        self.members.sort_by_key(|member| member.member);
        self.nodes = ids.iter().map(|id| (*id, status(*id, ids[0]))).collect();
        self.index += 1;
    }

    fn answer(&mut self, to: u16, request: &[u8]) -> Option<Vec<u8>> {
        let Ok((Header { number, route: Route::Client(route) }, Message::Request(request))) =
            wire::decode(request, &FastChecksum)
        else {
            panic!("a session sends only requests")
        };
        let node = *self.nodes.get(&to).filter(|_| !self.outage.contains(&self.now))?;
        let mut space = [0; 1200];
        let answer = match request.want {
            Want::Status if !wire::concerns_session(&request) => {
                Answer::Status(postcard::to_slice(&node.payload(true), &mut space).unwrap())
            }
            Want::Admin(Admin::Members) => {
                let length = encode_members(&self.members, &mut space).unwrap();
                let (version, members) = (Index(self.index), &space[..length]);
                Answer::Admin(AdminAnswer::Members { version, is_committed: true, members })
            }
            _ if node.role != RoleName::Leader => Answer::NotLeader(node.leader),
            _ if self.deposed_at.is_some_and(|at| at <= self.now) => Answer::NotLeader(None),
            _ if self.is_stuck => return None,
            Want::Open | Want::Status => Answer::Opened(SessionId(1)),
            Want::Command { command, .. } => {
                self.index += 1;
                let entry = EntryId { term: node.term, index: Index(self.index) };
                Answer::Applied { entry, response: command }
            }
            Want::Query { .. } => Answer::Answered { index: Index(self.index), answer: &[] },
            Want::Admin(Admin::Change(_)) if self.loses_change_reply => {
                self.loses_change_reply = false;
                return None;
            }
            Want::Admin(Admin::Change(_)) if self.now < self.changing_until? => {
                Answer::Admin(AdminAnswer::NotChanged(coracle::ChangeError::InProgress))
            }
            Want::Admin(Admin::Change(_)) => Answer::Admin(AdminAnswer::Changed(Index(self.index))),
            Want::Admin(Admin::Transfer(_)) if self.now < self.changing_until? => {
                Answer::Admin(AdminAnswer::NotTransferred(coracle::TransferError::InProgress))
            }
            Want::Admin(Admin::Transfer(Some(to))) => {
                let leader = to.0.try_into().unwrap();
                self.nodes.iter_mut().for_each(|(id, node)| *node = status(*id, leader));
                Answer::Admin(AdminAnswer::Transferring(to))
            }
            Want::Peers { .. } | Want::Admin(_) => return None,
        };
        let route = Route::Client(ClientRoute { epoch: node.epoch, ..route });
        let reply = Message::Reply(Reply { echo: number, from: node.member.id, answer });
        let mut datagram = vec![0; 1200];
        let length = wire::encode(&Header { number, route }, &reply, &FastChecksum, &mut datagram);
        datagram.truncate(length.unwrap());
        Some(datagram)
    }
}

fn name(id: u16) -> MemberId {
    MemberId { id: NodeId(id.into()), incarnation: Incarnation(id.into()) }
}

fn status(id: u16, leader: u16) -> Status {
    Status {
        member: name(id),
        epoch: Epoch(7),
        role: if id == leader { RoleName::Leader } else { RoleName::Follower },
        condition: Condition::Ready,
        term: Term(2),
        leader: Some(name(leader).id),
        commit: Index(1),
        applied: Index(1),
        base: EntryId::default(),
        last: EntryId::default(),
        durable: Index(1),
        log_bytes: 0,
        log_capacity: 4096,
        limits: Limits::default(),
        members: 3,
        expected: 3,
        answered: 2,
        counters: Counters::default(),
        ..Status::default()
    }
}

struct Socket {
    world: World,
    seed: u8,
    queue: VecDeque<Result<(SocketAddr, Vec<u8>), io::ErrorKind>>,
}

impl Transport for Socket {
    fn now(&self) -> Duration {
        self.world.state().now
    }

    fn sleep(&mut self, duration: Duration) {
        self.world.state().now += duration;
    }

    fn seed(&mut self) -> io::Result<[u8; 32]> {
        Ok([self.seed; 32])
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        let mut state = self.world.state();
        let now = state.now;
        state.sent.push((now, to.port(), datagram.to_vec()));
        if state.reports_closed_ports && !state.nodes.contains_key(&to.port()) {
            self.queue.push_back(Err(io::ErrorKind::ConnectionReset));
        }
        self.queue.extend(state.answer(to.port(), datagram).map(|answer| Ok((to, answer))));
    }

    fn receive(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<(usize, SocketAddr)> {
        let Some((from, datagram)) = self.queue.pop_front().transpose()? else {
            self.sleep(timeout);
            return Err(io::ErrorKind::TimedOut.into());
        };
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok((datagram.len(), from))
    }

    fn open(&self) -> io::Result<Box<dyn Transport>> {
        Ok(self.world.socket())
    }
}
