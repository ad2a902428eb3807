//! Asks other nodes and resolves names without blocking, for a member's maintenance and for sessions.
//!
//! The questions are `async` functions, which their owner polls as a [`Task`]. Their requests are
//! state machines in [`Inquiries`], which it feeds with time, replies and resolved names. No
//! executor or thread is involved.

pub mod cause;
mod listing;

use std::cell::RefCell;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::{
    Admin, AdminAnswer, Change, ChangeError, ClientEvent, ClientId, Epoch, Index, NodeId, Outcome,
    StartError, Status, Ticks,
};
use log::debug;
use rand_core::SeedableRng;
use serde::de::DeserializeOwned;

use crate::addressing::{numeric, server};
use crate::failure::{Failure, ended, is_not_understood, not_started, not_understood, unrelated};
use crate::guards::probe::{Probe, Probed};
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{HostClient, RETRY, seeded_client};
pub use crate::report::Statuses;
use crate::report::{MemberList, member_list};
use cause::Timeout;

/// A member list, and the node and epoch that it came from.
pub struct Listed {
    pub source: NodeId,
    pub epoch: Epoch,
    pub list: MemberList,
}

/// Why a request has no answer.
pub enum NoAnswer {
    Timeout(Timeout),
    Failed(Failure),
}

/// A task in progress, if any. Dropping it cancels its requests.
pub struct Task<T>(Option<Pin<Box<dyn Future<Output = T>>>>);

impl<T> Task<T> {
    pub const NONE: Self = Self(None);

    pub fn new(task: impl Future<Output = T> + 'static) -> Self {
        Self(Some(Box::pin(task)))
    }

    pub const fn is_running(&self) -> bool {
        self.0.is_some()
    }

    /// Advances the task, and returns its result once.
    pub fn poll(&mut self) -> Option<T> {
        let polled = self.0.as_mut()?.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(result) = polled else { return None };
        self.0 = None;
        Some(result)
    }
}

/// The outstanding requests of all tasks. Clones share them.
#[derive(Clone)]
pub struct Inquiries(Rc<RefCell<State>>);

struct State {
    now: Ticks,
    random: ChaCha8Rng,
    /// A factor for the retry timeouts of requests.
    patience: u64,
    waits: Vec<Weak<RefCell<Wait>>>,
    outgoing: Vec<(SocketAddr, Vec<u8>)>,
    /// The names being resolved, each once however many wait for it, and how many were started.
    lookups: Vec<String>,
    started: usize,
}

/// Something that a task awaits, and its deadline.
struct Wait {
    until: Ticks,
    subject: Subject,
    answer: Option<Answer>,
}

enum Subject {
    Time,
    /// A request, and whether to repeat it if it yields an empty member list.
    Request(Box<HostClient>, bool),
    Name(String),
}

enum Answer {
    Status(Box<Status>),
    Members(Listed),
    Changed(Result<Index, ChangeError>),
    Addresses(io::Result<Vec<SocketAddr>>),
    Answered(Vec<u8>),
    NotUnderstood,
    None(NoAnswer),
    /// The deadline of a sleep or a lookup has passed.
    Elapsed,
}

impl Inquiries {
    pub fn new(random: ChaCha8Rng) -> Self {
        let (waits, outgoing, lookups) = (Vec::new(), Vec::new(), Vec::new());
        let state =
            State { now: Ticks(0), random, patience: 1, waits, outgoing, lookups, started: 0 };
        Self(Rc::new(RefCell::new(state)))
    }

    /// Multiplies the retry timeouts of later requests by this factor.
    pub fn set_patience(&self, factor: u32) {
        self.0.borrow_mut().patience = factor.into();
    }

    pub fn now(&self) -> Ticks {
        self.0.borrow().now
    }

    pub async fn sleep(&self, duration: Ticks) {
        self.start(Subject::Time, duration).await;
    }

    /// Resolves these names concurrently.
    pub async fn resolve(&self, names: &[&str], limit: Ticks) -> Vec<io::Result<Vec<SocketAddr>>> {
        let start = |name: &&str| {
            numeric(name).ok_or_else(|| self.start(Subject::Name((*name).to_owned()), limit))
        };
        let mut results = Vec::new();
        for (name, lookup) in names.iter().zip(names.iter().map(start).collect::<Vec<_>>()) {
            results.push(match lookup {
                Ok(result) => result,
                Err(wait) => match wait.await {
                    Answer::Addresses(result) => result,
                    _ => Err(io::Error::new(
                        ErrorKind::AddrNotAvailable,
                        format!("{name}: the name server has not answered yet"),
                    )),
                },
            });
        }
        results
    }

    /// Asks these nodes for their status concurrently, and returns the answers.
    pub async fn statuses(&self, nodes: &[SocketAddr], limit: Ticks) -> Vec<(SocketAddr, Status)> {
        let (mut requests, mut statuses) = (Vec::new(), Vec::new());
        for node in nodes {
            if requests.iter().all(|(other, _)| other != node) {
                requests.push((*node, self.status_at(*node, limit)));
            }
        }
        for (node, request) in requests {
            statuses.extend(request.await.map(|status| (node, status)));
        }
        statuses
    }

    /// Asks one node for its status.
    pub fn status_at(
        &self,
        node: SocketAddr,
        limit: Ticks,
    ) -> impl Future<Output = Option<Status>> + use<> {
        let request = self.request(&[node], None, false, limit);
        async move { if let Answer::Status(status) = request.await { Some(*status) } else { None } }
    }

    /// Like [`statuses`](Self::statuses), but ignores another node that answers at a member's address.
    pub async fn locate(
        &self,
        members: &[(NodeId, SocketAddr)],
        limit: Ticks,
    ) -> Vec<(SocketAddr, Status)> {
        let nodes: Vec<SocketAddr> = members.iter().map(|(_, address)| *address).collect();
        let mut answers = self.statuses(&nodes, limit).await;
        answers.retain(|(address, status)| members.contains(&(status.member.id, *address)));
        answers
    }

    /// Like [`locate`](Self::locate), but by id.
    pub async fn statuses_of(&self, members: &[(NodeId, SocketAddr)], limit: Ticks) -> Statuses {
        self.locate(members, limit).await.into_iter().map(|(_, it)| (it.member.id, it)).collect()
    }

    /// Returns the member list of any of these servers. An empty list, as a blank node has, counts
    /// only if no other server knows more.
    ///
    /// # Errors
    /// Why there is no answer.
    #[expect(clippy::result_large_err, reason = "the signature is public")]
    pub async fn members(&self, servers: &[SocketAddr], limit: Ticks) -> Result<Listed, NoAnswer> {
        let first = match self.request(servers, Some(Admin::Members), false, limit).await {
            Answer::Members(listed) => listed,
            other => return Err(other.into_reason()),
        };
        if first.list.members.is_empty() {
            return Ok(self.find_list(servers, SHORT_TIMEOUT, |_| true).await.unwrap_or(first));
        }
        Ok(first)
    }

    /// Asks these nodes for their member lists concurrently, and returns the first that is wanted.
    pub async fn find_list(
        &self,
        nodes: &[SocketAddr],
        limit: Ticks,
        is_wanted: impl Fn(&Listed) -> bool,
    ) -> Option<Listed> {
        for request in nodes.iter().map(|it| self.list_at(*it, limit)).collect::<Vec<_>>() {
            if let Some(listed) = request.await.filter(&is_wanted) {
                return Some(listed);
            }
        }
        None
    }

    /// Asks one node for its member list, and returns it unless it is empty. A witness knows no
    /// members, but passes a repeated request on to the leader.
    pub fn list_at(
        &self,
        node: SocketAddr,
        limit: Ticks,
    ) -> impl Future<Output = Option<Listed>> + use<> {
        let request = self.request(&[node], Some(Admin::Members), true, limit);
        async move {
            let Answer::Members(listed) = request.await else { return None };
            Some(listed).filter(|it| !it.list.members.is_empty())
        }
    }

    /// Asks the leader among these servers for a membership change. A refusal may be the effect of an
    /// earlier copy of the request.
    ///
    /// # Errors
    /// Why there is no answer. The change may have been made.
    #[expect(clippy::result_large_err, reason = "the signature is public")]
    pub async fn change(
        &self,
        servers: &[SocketAddr],
        change: Change,
        limit: Ticks,
    ) -> Result<Result<Index, ChangeError>, NoAnswer> {
        match self.request(servers, Some(Admin::Change(change)), false, limit).await {
            Answer::Changed(result) => Ok(result),
            other => Err(other.into_reason()),
        }
    }

    /// Starts an operator's request, or without one a status request.
    fn request(
        &self,
        servers: &[SocketAddr],
        admin: Option<Admin>,
        may_repeat: bool,
        limit: Ticks,
    ) -> impl Future<Output = Answer> + use<> {
        let start = |client: &mut HostClient| match admin {
            Some(admin) => client.admin(None, admin),
            None => client.status(None),
        };
        self.send(servers, &start, may_repeat, limit)
    }

    /// Starts to probe any of these servers.
    pub fn probe<T: DeserializeOwned>(
        &self,
        servers: &[SocketAddr],
        probe: Probe<'_>,
        limit: Ticks,
    ) -> impl Future<Output = Probed<T>> + use<T> {
        let answer = self.send(servers, &|client| client.query(&probe.encode()), false, limit);
        async move {
            match answer.await {
                Answer::Answered(bytes) => {
                    postcard::from_bytes(&bytes).map_or(Probed::Unsupported, Probed::Answer)
                }
                Answer::NotUnderstood => Probed::Unsupported,
                _ => Probed::Silent,
            }
        }
    }

    fn send(
        &self,
        servers: &[SocketAddr],
        start: &dyn Fn(&mut HostClient) -> Result<(), StartError>,
        may_repeat: bool,
        limit: Ticks,
    ) -> impl Future<Output = Answer> + use<> {
        let servers: Vec<_> = servers.iter().copied().map(server).collect();
        let random = ChaCha8Rng::from_rng(&mut self.0.borrow_mut().random);
        let patience = self.0.borrow().patience;
        let client =
            seeded_client(&servers, RETRY.0.times(patience), RETRY.1.times(patience), random);
        let client = client.map_err(|error| Failure::refused(error.to_string()));
        let started = client.and_then(|mut client| {
            start(&mut client).map_err(not_started)?;
            Ok(self.start(Subject::Request(client, may_repeat), limit))
        });
        async move {
            match started {
                Ok(wait) => wait.await,
                Err(failure) => Answer::None(NoAnswer::Failed(failure)),
            }
        }
    }

    /// Registers a wait now, so that several can run at once.
    fn start(&self, subject: Subject, limit: Ticks) -> impl Future<Output = Answer> + use<> {
        let (inquiries, mut state) = (self.clone(), self.0.borrow_mut());
        if let Subject::Name(name) = &subject
            && !state.lookups.contains(name)
        {
            state.lookups.push(name.clone());
        }
        let until = state.now.plus(limit);
        let wait = Rc::new(RefCell::new(Wait { until, subject, answer: None }));
        state.waits.push(Rc::downgrade(&wait));
        poll_fn(move |_| {
            let Wait { until, subject, answer } = &mut *wait.borrow_mut();
            Poll::Ready(match (answer.take(), subject) {
                (Some(answer), _) => answer,
                (None, _) if inquiries.now() < *until => return Poll::Pending,
                (None, Subject::Request(client, _)) => {
                    let timeout = Timeout::of(client, Duration::from_micros(limit.0));
                    Answer::None(NoAnswer::Timeout(timeout))
                }
                (None, Subject::Time | Subject::Name(_)) => Answer::Elapsed,
            })
        })
    }

    /// Advances time, and collects the outcomes of requests.
    pub fn tell_time(&self, now: Ticks) {
        let mut state = self.0.borrow_mut();
        let elapsed = now.since(std::mem::replace(&mut state.now, now));
        state.drive(elapsed);
    }

    /// Takes a reply for this client. Returns whether a request waits for it.
    pub fn receive(&self, id: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let mut is_ours = false;
        self.0.borrow().each(|wait| match &mut wait.subject {
            Subject::Request(client, _) if client.id() == id => {
                is_ours = true;
                if let Err(error) = client.step(from, datagram) {
                    debug!("a reply from {from} is dropped: {error:?}");
                }
            }
            Subject::Request(..) | Subject::Time | Subject::Name(_) => {}
        });
        is_ours
    }

    /// Ends the requests to an address where nothing listens.
    pub fn give_up(&self, address: SocketAddr) {
        let state = self.0.borrow();
        state.each(|wait| {
            if let Subject::Request(client, _) = &wait.subject
                && client.servers().iter().all(|server| server.address == address)
            {
                wait.until = state.now;
            }
        });
    }

    /// Takes the result of a lookup.
    pub fn resolved(&self, name: &str, result: &io::Result<Vec<SocketAddr>>) {
        let mut state = self.0.borrow_mut();
        let Some(at) = state.lookups.iter().take(state.started).position(|it| it == name) else {
            return;
        };
        state.lookups.remove(at);
        state.started -= 1;
        state.each(|wait| {
            if matches!(&wait.subject, Subject::Name(it) if it == name) {
                let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
                wait.answer = Some(Answer::Addresses(result.as_ref().cloned().map_err(copy)));
            }
        });
    }

    /// Returns the next name to resolve.
    pub fn poll_lookup(&self) -> Option<String> {
        let mut state = self.0.borrow_mut();
        let name = state.lookups.get(state.started)?.clone();
        state.started += 1;
        Some(name)
    }

    /// Returns the datagrams that are due.
    pub fn poll_requests(&self) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut state = self.0.borrow_mut();
        state.drive(Ticks(0));
        std::mem::take(&mut state.outgoing)
    }

    /// The next retransmission or deadline.
    pub fn deadline(&self) -> Option<Ticks> {
        let (state, mut next) = (self.0.borrow(), None::<Ticks>);
        state.each(|wait| {
            let retry = match &wait.subject {
                Subject::Request(client, _) => client.next_timeout(),
                Subject::Time | Subject::Name(_) => None,
            };
            let due = retry.map_or(wait.until, |retry| state.now.plus(retry).min(wait.until));
            if state.now < wait.until {
                next = Some(next.map_or(due, |next| next.min(due)));
            }
        });
        next
    }
}

impl State {
    fn drive(&mut self, elapsed: Ticks) {
        self.waits.retain(|wait| wait.strong_count() > 0);
        let mut outgoing = std::mem::take(&mut self.outgoing);
        self.each(|wait| {
            let Subject::Request(client, may_repeat) = &mut wait.subject else { return };
            client.tick(elapsed);
            match client.poll(&mut [0; DATAGRAM_BYTES as usize]) {
                Some(ClientEvent::Send { to, datagram }) if self.now < wait.until => {
                    outgoing.push((to, datagram.to_vec()));
                }
                Some(ClientEvent::Finished { from, epoch, outcome }) => {
                    let answer = Answer::of(from, epoch, &outcome);
                    let is_empty =
                        matches!(&answer, Answer::Members(it) if it.list.members.is_empty());
                    let is_repeated = is_empty
                        && std::mem::take(may_repeat)
                        && client.admin(None, Admin::Members).is_ok();
                    wait.answer = (!is_repeated).then_some(answer);
                }
                Some(ClientEvent::Send { .. }) | None => {}
            }
        });
        self.outgoing = outgoing;
    }

    /// Visits the unanswered waits.
    fn each(&self, mut visit: impl FnMut(&mut Wait)) {
        for wait in self.waits.iter().filter_map(Weak::upgrade) {
            let mut wait = wait.borrow_mut();
            if wait.answer.is_none() {
                visit(&mut wait);
            }
        }
    }
}

impl Answer {
    fn of(source: NodeId, epoch: Epoch, outcome: &Outcome<'_>) -> Self {
        match (outcome, member_list(outcome)) {
            (_, Some(list)) => Self::Members(Listed { source, epoch, list }),
            (Outcome::Status(status), _) => Self::Status(Box::new(*status)),
            (Outcome::Admin(AdminAnswer::Changed(version)), _) => Self::Changed(Ok(*version)),
            (Outcome::Admin(AdminAnswer::NotChanged(error)), _) => Self::Changed(Err(*error)),
            (Outcome::Answered { answer, .. }, _) => Self::Answered(answer.to_vec()),
            (other, None) if is_not_understood(other) => Self::NotUnderstood,
            (other, None) => Self::None(NoAnswer::Failed(ended(other))),
        }
    }

    fn into_reason(self) -> NoAnswer {
        match self {
            Self::None(why) => why,
            Self::NotUnderstood => NoAnswer::Failed(not_understood()),
            _ => NoAnswer::Failed(unrelated()),
        }
    }
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout(timeout) => timeout.fmt(f),
            Self::Failed(Failure::Refused(why) | Failure::Unknown(why)) => why.fmt(f),
        }
    }
}

/// The time for an answer from a node that may be down.
pub const SHORT_TIMEOUT: Ticks = Ticks(500_000);
