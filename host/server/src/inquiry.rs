//! Lets a member's chores ask other nodes and resolve names without blocking.
//!
//! A chore is an `async` function that the member polls as a [`Task`]. Its requests are state machines
//! in [`Inquiries`], which the member feeds with time, replies and resolved names. No executor or
//! thread is involved.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle::message::{Admin, AdminAnswer};
use coracle::{
    Change, ChangeError, ClientEvent, ClientId, Index, Members, NodeId, Outcome, Status, Ticks,
};
use log::debug;
use rand_chacha::ChaCha8Rng;

use crate::address::{numeric, place, server};
use crate::failure::{ended, not_started};
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{HostClient, forked_client};
use crate::report::Told;
use crate::session::MemberList;

/// A chore in progress, if any. Dropping it cancels its requests.
pub struct Task<T>(Option<Pin<Box<dyn Future<Output = T>>>>);

impl<T> Task<T> {
    pub const NONE: Self = Self(None);

    pub fn new(chore: impl Future<Output = T> + 'static) -> Self {
        Self(Some(Box::pin(chore)))
    }

    pub const fn is_running(&self) -> bool {
        self.0.is_some()
    }

    /// Advances the chore, and returns its result once.
    pub fn poll(&mut self) -> Option<T> {
        let polled = self.0.as_mut()?.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(result) = polled else { return None };
        self.0 = None;
        Some(result)
    }
}

/// The outstanding requests of all chores. Clones share them.
#[derive(Clone)]
pub struct Inquiries(Rc<RefCell<State>>);

struct State {
    now: Ticks,
    random: ChaCha8Rng,
    waits: Vec<Weak<RefCell<Wait>>>,
    outgoing: Vec<(SocketAddr, Vec<u8>)>,
    /// The names being resolved, each once however many wait for it, and how many were started.
    lookups: Vec<String>,
    started: usize,
}

/// Something that a chore awaits, and its deadline.
struct Wait {
    until: Ticks,
    subject: Subject,
    answer: Option<Answer>,
}

enum Subject {
    Time,
    Request(Box<HostClient>),
    Name(String),
}

enum Answer {
    Status(Box<Status>),
    Members(NodeId, MemberList),
    Changed(Result<Index, ChangeError>),
    Addresses(io::Result<Vec<SocketAddr>>),
    /// A request was not answered, for this reason.
    None(String),
}

impl Inquiries {
    pub fn new(random: ChaCha8Rng) -> Self {
        let (waits, outgoing, lookups) = (Vec::new(), Vec::new(), Vec::new());
        let state = State { now: Ticks(0), random, waits, outgoing, lookups, started: 0 };
        Self(Rc::new(RefCell::new(state)))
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
                    Some(Answer::Addresses(result)) => result,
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
        let ask = |node: &SocketAddr| (*node, self.request(&[*node], None, limit));
        let mut statuses = Vec::new();
        for (node, request) in nodes.iter().map(ask).collect::<Vec<_>>() {
            if let Answer::Status(status) = request.await {
                statuses.push((node, *status));
            }
        }
        statuses
    }

    /// Like [`statuses`](Self::statuses), but ignores another node that answers at a member's address.
    pub async fn statuses_of(&self, members: &[(NodeId, SocketAddr)], limit: Ticks) -> Told {
        let nodes: Vec<SocketAddr> = members.iter().map(|(_, address)| *address).collect();
        let told = self.statuses(&nodes, limit).await.into_iter();
        let told = told.filter(|(address, status)| members.contains(&(status.member.id, *address)));
        told.map(|(_, status)| (status.member.id, status)).collect()
    }

    /// Returns the member list of any of these servers, and who answered. An empty list, as a blank
    /// node has, counts only if no other server knows more.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn members(
        &self,
        servers: &[SocketAddr],
        limit: Ticks,
    ) -> Result<(NodeId, MemberList), String> {
        let first = match self.request(servers, Some(Admin::Members), limit).await {
            Answer::Members(id, list) => (id, list),
            other => return Err(other.into_reason()),
        };
        if first.1.members.is_empty() {
            let ask = |node: &SocketAddr| self.request(&[*node], Some(Admin::Members), BRIEFLY);
            for request in servers.iter().map(ask).collect::<Vec<_>>() {
                match request.await {
                    Answer::Members(id, list) if !list.members.is_empty() => return Ok((id, list)),
                    _ => {}
                }
            }
        }
        Ok(first)
    }

    /// Asks the leader among these servers for a membership change. A refusal may be the effect of an
    /// earlier copy of the request.
    ///
    /// # Errors
    /// Why there is no answer. The change may have been made.
    pub async fn change(
        &self,
        servers: &[SocketAddr],
        change: Change,
        limit: Ticks,
    ) -> Result<Result<Index, ChangeError>, String> {
        match self.request(servers, Some(Admin::Change(change)), limit).await {
            Answer::Changed(result) => Ok(result),
            other => Err(other.into_reason()),
        }
    }

    /// Starts an operator's request, or without one a status request.
    fn request(
        &self,
        servers: &[SocketAddr],
        admin: Option<Admin>,
        limit: Ticks,
    ) -> impl Future<Output = Answer> + use<> {
        let servers: Vec<_> = servers.iter().copied().map(server).collect();
        let client = forked_client(&servers, &mut self.0.borrow_mut().random);
        let started = client.map_err(|error| error.to_string()).and_then(|mut client| {
            let started = match admin {
                Some(admin) => client.admin(None, admin),
                None => client.status(None),
            };
            started.map_err(|error| not_started(error).why())?;
            Ok(self.start(Subject::Request(client), limit))
        });
        async move {
            match started {
                Ok(wait) => wait.await.unwrap_or_else(|| Answer::None(silence(&servers, limit))),
                Err(why) => Answer::None(why),
            }
        }
    }

    /// Registers a wait now, so that several can run at once. Its future yields `None` at the deadline.
    fn start(
        &self,
        subject: Subject,
        limit: Ticks,
    ) -> impl Future<Output = Option<Answer>> + use<> {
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
            let Wait { subject, answer, .. } = &mut *wait.borrow_mut();
            match (answer.take(), subject) {
                (None, _) if inquiries.now() < until => Poll::Pending,
                (None, Subject::Request(client)) if client.counters().redirects > 0 => {
                    Poll::Ready(Some(Answer::None(no_leader(limit))))
                }
                (answer, _) => Poll::Ready(answer),
            }
        })
    }

    /// Advances time, and collects the outcomes of requests.
    pub fn tick(&self, now: Ticks) {
        let mut state = self.0.borrow_mut();
        let elapsed = now.since(std::mem::replace(&mut state.now, now));
        state.drive(elapsed);
    }

    /// Takes a reply for this client. Returns whether a request waits for it.
    pub fn receive(&self, id: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let mut is_ours = false;
        self.0.borrow().each(|wait| match &mut wait.subject {
            Subject::Request(client) if client.id() == id => {
                is_ours = true;
                if let Err(error) = client.receive(from, datagram) {
                    debug!("a reply from {from} is dropped: {error:?}");
                }
            }
            Subject::Request(_) | Subject::Time | Subject::Name(_) => {}
        });
        is_ours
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
                Subject::Request(client) => client.next_timeout(),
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
            let Subject::Request(client) = &mut wait.subject else { return };
            client.tick(elapsed);
            match client.poll(&mut [0; DATAGRAM_BYTES as usize]) {
                Some(ClientEvent::Send { to, datagram }) if self.now < wait.until => {
                    outgoing.push((to, datagram.to_vec()));
                }
                Some(ClientEvent::Finished { from, outcome, .. }) => {
                    wait.answer = Some(Answer::of(from, outcome));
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
    fn of(from: NodeId, outcome: Outcome<'_>) -> Self {
        match outcome {
            Outcome::Status(status) => Self::Status(Box::new(status)),
            Outcome::Admin(AdminAnswer::Changed(version)) => Self::Changed(Ok(version)),
            Outcome::Admin(AdminAnswer::NotChanged(error)) => Self::Changed(Err(error)),
            Outcome::Admin(AdminAnswer::Members { version, is_committed, members }) => {
                // The client has checked the list. Only an empty one does not parse.
                let members = Members::parse(members).into_iter().flat_map(Members::iter);
                Self::Members(
                    from,
                    MemberList { version, is_committed, members: members.collect() },
                )
            }
            other => Self::None(ended(&other).why()),
        }
    }

    fn into_reason(self) -> String {
        match self {
            Self::None(why) => why,
            Self::Status(_) | Self::Members(..) | Self::Changed(_) | Self::Addresses(_) => {
                "the reply belongs to another request".to_owned()
            }
        }
    }
}

/// The members of a list that have an address.
pub fn places(list: &MemberList) -> Vec<(NodeId, SocketAddr)> {
    list.members.iter().filter_map(|it| Some((it.member.id, place(&it.address)?))).collect()
}

fn silence(servers: &[coracle::Server<SocketAddr>], limit: Ticks) -> String {
    let servers: Vec<String> = servers.iter().map(|it| it.address.to_string()).collect();
    format!("no server answered within {} s ({})", seconds(limit), servers.join(", "))
}

fn no_leader(limit: Ticks) -> String {
    format!("no answer within {} s: nodes can be reached, but none of them leads", seconds(limit))
}

fn seconds(duration: Ticks) -> f32 {
    Duration::from_micros(duration.0).as_secs_f32()
}

/// The time for an answer from a node that may be down.
pub const BRIEFLY: Ticks = Ticks(500_000);
