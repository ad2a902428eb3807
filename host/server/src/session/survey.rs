//! Surveys of the cluster: on request, or beside a stalled operation to find the members and the
//! cause. That operation continues meanwhile, and keeps its deadline.

use std::net::SocketAddr;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::internal::wire::{Header, Route, decode};
use coracle::{Status, Ticks};
use log::warn;
use rand_core::SeedableRng;

use super::following::Following;
use super::link::{Link, Received};
use super::{Failure, Session};
use crate::datagram::seal::FastChecksum;
use crate::inquiry::{Inquiries, Statuses, Task};
use crate::platform::ticks;

/// The rounds beside one operation.
pub struct Surveys {
    /// The start of the next round, and of the last one before the deadline.
    due: Duration,
    last_due: Duration,
    /// The start of the next round if the request is refused or redirected.
    due_if_refused: Duration,
    /// When the session acts on the current round.
    settles: Duration,
    /// How long servers may hold the request.
    pub held: Duration,
    /// Whether the request goes to a learned address only once a round has found our cluster there.
    /// Nodes check the epoch of a command, but not of an operator's request.
    pub vets_servers: bool,
    pub round: Survey,
    /// The statuses of the previous round.
    pub earlier: Vec<(SocketAddr, Status)>,
}

/// A round in which each node is asked for its status, and then for its member list.
#[derive(Default)]
pub struct Survey {
    inquiries: Option<Inquiries>,
    probes: Vec<(SocketAddr, Task<Option<Status>>)>,
    statuses: Vec<(SocketAddr, Status)>,
}

impl Session {
    /// Asks all members and all servers of this session for their status, in parallel. Nodes that do not answer
    /// within `limit` are left out, and so is another cluster at a member's address.
    ///
    /// # Errors
    /// When no node lists the members.
    pub fn statuses(&mut self, limit: Duration) -> Result<Vec<Status>, Failure> {
        let list = self.members()?;
        // The addresses that members use among themselves may be unreachable from here.
        let members = list.places().into_iter().map(|(_, address)| address);
        let servers = self.servers().iter().map(|server| server.address);
        let answers = self.statuses_at(members.chain(servers), limit).into_iter();
        let answers = answers.filter(|(at, status)| !self.following.is_foreign(*at, status.epoch));
        let answers: Statuses = answers.map(|(_, status)| (status.member.id, status)).collect();
        Ok(answers.into_values().collect())
    }

    /// Asks the nodes at these addresses for their status, all at once. Nodes that do not answer
    /// within `limit` are left out. A command that can be retried stays so.
    pub(crate) fn statuses_at(
        &self,
        addresses: impl IntoIterator<Item = SocketAddr>,
        limit: Duration,
    ) -> Vec<(SocketAddr, Status)> {
        let nodes: Vec<_> = addresses.into_iter().collect();
        self.inquire_aside(limit, async |it, limit| it.statuses(&nodes, limit).await)
            .unwrap_or_default()
    }

    /// Like [`Link::inquire`], but from a new socket. Warns and returns `None` if there is none.
    pub(crate) fn inquire_aside<T>(
        &self,
        limit: Duration,
        ask: impl AsyncFnOnce(&Inquiries, Ticks) -> T,
    ) -> Option<T> {
        let link = self.link.another().inspect_err(|error| warn!("cannot ask the nodes: {error}"));
        Some(link.ok()?.inquire(limit, ask))
    }
}

impl Link {
    /// Blocks until `ask` is complete. It gets `limit` as the timeout of its requests.
    pub fn inquire<T>(
        &mut self,
        limit: Duration,
        ask: impl AsyncFnOnce(&Inquiries, Ticks) -> T,
    ) -> T {
        let inquiries = self.inquiries();
        let mut task = pin!(ask(&inquiries, ticks(limit)));
        loop {
            inquiries.tell_time(self.ticks());
            while let Some(address) = self.transport.next_refusal() {
                inquiries.give_up(address);
            }
            if let Poll::Ready(result) = task.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return result;
            }
            self.send_requests(&inquiries);
            let wait = next_timeout(&inquiries).unwrap_or_default();
            if let Received::Datagram(from, datagram, _) = self.receive(wait) {
                receive(&inquiries, from, datagram);
            }
        }
    }

    fn inquiries(&mut self) -> Inquiries {
        let inquiries = Inquiries::new(ChaCha8Rng::from_rng(&mut self.random));
        inquiries.tell_time(self.ticks());
        inquiries
    }

    fn send_requests(&mut self, inquiries: &Inquiries) {
        for (to, datagram) in inquiries.poll_requests() {
            self.send(to, &datagram);
        }
    }
}

impl Surveys {
    /// Plans rounds for an operation that starts `now`. Servers may hold its request for `held`.
    pub fn new(now: Duration, limit: Duration, held: Duration) -> Self {
        let last_due = now.saturating_add(limit - (limit / 3).min(2 * STALL));
        let due_if_refused = now.saturating_add(STALL).min(last_due);
        let due = due_if_refused.saturating_add(held);
        Self { due, last_due, due_if_refused, held, ..Self::never() }
    }

    /// No rounds, for a request to one particular node.
    pub fn never() -> Self {
        Self {
            due: NEVER,
            last_due: NEVER,
            due_if_refused: NEVER,
            settles: NEVER,
            held: Duration::ZERO,
            vets_servers: false,
            round: Survey::default(),
            earlier: Vec::new(),
        }
    }

    /// Makes a round due at once, unless one is in progress.
    pub fn expedite(&mut self) {
        if self.settles == NEVER && self.round.next_timeout().is_none() {
            self.due = Duration::ZERO;
        }
    }

    /// Whether servers may hold the request, which is then retried slowly.
    pub const fn is_held(&self) -> bool {
        !self.held.is_zero()
    }

    /// The time until the next call of [`Session::survey`].
    pub fn next_timeout(&self, now: Duration) -> Duration {
        let round = self.due.min(self.settles).saturating_sub(now);
        self.round.next_timeout().map_or(round, |it| it.min(round))
    }
}

impl Session {
    pub(super) fn survey(&mut self, surveys: &mut Surveys, now: Duration, is_redirected: bool) {
        // Then no server is holding the request.
        let is_refused = is_redirected || self.refused_since.is_some();
        if is_refused {
            surveys.due = surveys.due.min(surveys.due_if_refused);
        }
        if now >= surveys.due {
            // Rounds never overlap: a node that had no time to answer would count as gone.
            self.settle(surveys);
            // An overloaded server is late for all its watchers at once, and their surveys add to its load.
            let patience = if surveys.is_held() && !is_refused { HELD_SLOWDOWN } else { 1 };
            surveys.settles = now + patience * STALL;
            let is_last = surveys.last_due < surveys.settles;
            let last_due = if is_last { NEVER } else { surveys.last_due };
            (surveys.due, surveys.due_if_refused) = ((now + PERIOD).min(last_due), NEVER);
            surveys.earlier = surveys.round.statuses();
            let servers = self.client.servers().iter().map(|server| server.address);
            surveys.round = Survey::new(&mut self.link, servers, patience);
        }
        surveys.round.poll(&mut self.link, &self.following);
        if now >= surveys.settles {
            self.settle(surveys);
        }
    }

    /// Acts on the current round, once.
    pub(super) fn settle(&mut self, surveys: &mut Surveys) {
        if std::mem::replace(&mut surveys.settles, NEVER) != NEVER {
            self.follow(&surveys.round.statuses());
        }
    }
}

impl Survey {
    /// Starts a round with these addresses. `patience` multiplies its retry timeouts.
    pub fn new(
        link: &mut Link,
        addresses: impl Iterator<Item = SocketAddr>,
        patience: u32,
    ) -> Self {
        let inquiries = link.inquiries();
        inquiries.set_patience(patience);
        let mut survey = Self { inquiries: Some(inquiries), ..Self::default() };
        survey.add(addresses);
        survey
    }

    /// Starts to ask at those addresses that are new.
    fn add(&mut self, addresses: impl Iterator<Item = SocketAddr>) {
        let Some(inquiries) = &self.inquiries else { return };
        for address in addresses {
            if self.probes.iter().all(|(other, _)| *other != address) {
                let status = inquiries.status_at(address, ROUND);
                self.probes.push((address, Task::new(status)));
            }
        }
    }

    /// Records the answers, extends the round to the members that they name, and sends what is due.
    pub fn poll(&mut self, link: &mut Link, following: &Following) {
        let Some(inquiries) = self.inquiries.clone() else { return };
        inquiries.tell_time(link.ticks());
        for (address, probe) in &mut self.probes {
            let Some(status) = probe.poll().flatten() else { continue };
            let (address, following) = (*address, following.clone());
            self.statuses.push((address, status));
            let request = inquiries.list_at(address, ROUND);
            *probe = Task::new(async move {
                following.learn_from(address, &request.await?);
                None
            });
        }
        if let Some(known) = following.known() {
            self.add(known.addresses.iter().map(|(address, _)| *address));
        }
        link.send_requests(&inquiries);
    }

    /// The time until the next poll, or `None` if the round is complete.
    pub fn next_timeout(&self) -> Option<Duration> {
        self.inquiries.as_ref().and_then(next_timeout)
    }

    /// Returns whether the datagram belongs to this round.
    pub fn receive(&self, from: SocketAddr, datagram: &[u8]) -> bool {
        self.inquiries.as_ref().is_some_and(|inquiries| receive(inquiries, from, datagram))
    }

    /// Stops asking at an address where nothing listens.
    pub fn give_up(&self, address: SocketAddr) {
        self.inquiries.iter().for_each(|inquiries| inquiries.give_up(address));
    }

    pub fn statuses(&self) -> Vec<(SocketAddr, Status)> {
        self.statuses.clone()
    }
}

fn next_timeout(inquiries: &Inquiries) -> Option<Duration> {
    Some(Duration::from_micros(inquiries.deadline()?.since(inquiries.now()).0))
}

fn receive(inquiries: &Inquiries, from: SocketAddr, datagram: &[u8]) -> bool {
    let decoded = decode(datagram, &FastChecksum);
    let Ok((Header { route: Route::Client(route), .. }, _)) = decoded else { return false };
    inquiries.receive(route.client, from, datagram)
}

/// How long a node has to answer.
const ROUND: Ticks = Ticks(1_000_000);
/// An operation that takes longer counts as stalled. Nodes get as long to answer a round.
const STALL: Duration = Duration::from_millis(250);
/// How many times slower a round is while a server may be holding the request.
const HELD_SLOWDOWN: u32 = 4;
/// The time from one round to the next.
const PERIOD: Duration = Duration::from_secs(3);
const NEVER: Duration = Duration::MAX;
