//! Runs [`Inquiries`] over a session's link: to their end, or beside a stalled operation.

use std::net::SocketAddr;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle::wire::{Header, Route, decode};
use coracle::{Status, Ticks};
use log::warn;
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

use super::following::Following;
use super::link::{Link, Received};
use super::{Failure, Session};
use crate::datagram::seal::FastChecksum;
use crate::inquiry::{Inquiries, Statuses, Task};
use crate::platform::ticks;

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
        let told = self.statuses_at(members.chain(servers), limit).into_iter();
        let told = told.filter(|(at, status)| !self.following.is_foreign(*at, status.epoch));
        let told: Statuses = told.map(|(_, status)| (status.member.id, status)).collect();
        Ok(told.into_values().collect())
    }

    /// Asks the nodes at these addresses for their status, all at once. Nodes that do not answer
    /// within `limit` are left out. A command that can be retried stays so.
    pub fn statuses_at(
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
            inquiries.tick(self.ticks());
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
        inquiries.tick(self.ticks());
        inquiries
    }

    fn send_requests(&mut self, inquiries: &Inquiries) {
        for (to, datagram) in inquiries.poll_requests() {
            self.send(to, &datagram);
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
        inquiries.tick(link.ticks());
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
