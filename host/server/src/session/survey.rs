//! Asks many nodes at once, from one socket.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::message::Admin;
use coracle::{ClientEvent, Epoch, NodeId, Outcome, Status};
use log::warn;

use super::admin::member_list;
use super::link::{Link, PACE, Received};
use super::{MemberList, Session};
use crate::address::server;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::HostClient;

#[derive(Clone, Copy, Debug)]
pub enum Question {
    Status,
    Members,
}

/// A witness knows no members, but passes a repeated request on to the leader.
pub const MEMBERS: &[Question] = &[Question::Members, Question::Members];
pub const BOTH: &[Question] = &[Question::Status, Question::Members, Question::Members];

/// The answers from one address.
#[derive(Clone, Debug)]
pub struct Answers {
    pub address: SocketAddr,
    /// The sender of the last answer, and its epoch.
    pub id: Option<NodeId>,
    pub epoch: Epoch,
    pub status: Option<Status>,
    pub list: Option<MemberList>,
}

/// A round of questions in progress. Its owner polls it and passes it datagrams.
#[derive(Default)]
pub struct Survey(Vec<Probe>);

struct Probe {
    client: Box<HostClient>,
    /// The questions that are not answered yet.
    open: &'static [Question],
    answers: Answers,
}

impl Session {
    /// Asks the nodes at these addresses for their status, all at once. Nodes that do not answer
    /// within `limit` are left out. A command that can be retried stays so.
    pub fn statuses_at(
        &self,
        addresses: impl IntoIterator<Item = SocketAddr>,
        limit: Duration,
    ) -> Vec<(SocketAddr, Status)> {
        let all = self.survey(addresses, &[Question::Status], limit).into_iter();
        all.filter_map(|answers| Some((answers.address, answers.status?))).collect()
    }

    /// Runs a survey until all have answered or refused, or for `limit`.
    pub(crate) fn survey(
        &self,
        addresses: impl IntoIterator<Item = SocketAddr>,
        questions: &'static [Question],
        limit: Duration,
    ) -> Vec<Answers> {
        let link = self.link.another().inspect_err(|error| warn!("cannot ask the nodes: {error}"));
        let Ok(mut link) = link else { return Vec::new() };
        Survey::new(&mut link, addresses, questions).run(&mut link, limit)
    }
}

impl Survey {
    pub fn new(
        link: &mut Link,
        addresses: impl IntoIterator<Item = SocketAddr>,
        questions: &'static [Question],
    ) -> Self {
        let mut survey = Self::default();
        survey.add(link, addresses, questions);
        survey
    }

    /// Starts to ask at those addresses that are new.
    pub fn add(
        &mut self,
        link: &mut Link,
        addresses: impl IntoIterator<Item = SocketAddr>,
        open: &'static [Question],
    ) {
        for address in addresses {
            // One server and the usual pace are always valid.
            if self.0.iter().all(|probe| probe.answers.address != address)
                && let Ok(client) = link.client(&[server(address)], PACE)
            {
                let answers =
                    Answers { address, id: None, epoch: Epoch(0), status: None, list: None };
                let mut probe = Probe { client, open, answers };
                probe.poll(link);
                self.0.push(probe);
            }
        }
    }

    /// Blocks until all have answered or refused, or for `limit`.
    pub fn run(mut self, link: &mut Link, limit: Duration) -> Vec<Answers> {
        let deadline = link.transport.now().saturating_add(limit);
        loop {
            while let Some(address) = link.transport.next_refusal() {
                self.give_up(address);
            }
            let left = deadline.saturating_sub(link.transport.now());
            let Some(wait) = self.next_timeout().filter(|_| !left.is_zero()) else {
                return self.answers().cloned().collect();
            };
            if let Received::Datagram(from, datagram) = link.receive(wait.min(left)) {
                self.receive(from, datagram);
            }
            self.poll(link);
        }
    }

    /// Sends the requests that are due, and records the answers received.
    pub fn poll(&mut self, link: &mut Link) {
        self.0.iter_mut().for_each(|probe| probe.poll(link));
    }

    /// The time until the next poll, or `None` if the survey is complete.
    pub fn next_timeout(&self) -> Option<Duration> {
        let timeouts = self.0.iter().filter_map(|probe| probe.client.next_timeout());
        timeouts.min().map(|ticks| Duration::from_micros(ticks.0))
    }

    /// Returns whether the datagram belongs to this survey.
    pub fn receive(&mut self, from: SocketAddr, datagram: &[u8]) -> bool {
        self.0.iter_mut().any(|probe| probe.client.receive(from, datagram).is_ok())
    }

    /// Stops asking at an address where nothing listens.
    pub fn give_up(&mut self, address: SocketAddr) {
        for probe in self.0.iter_mut().filter(|probe| probe.answers.address == address) {
            probe.open = &[];
            probe.client.cancel();
        }
    }

    pub fn statuses(&self) -> Vec<(SocketAddr, Status)> {
        self.answers().filter_map(|answers| Some((answers.address, answers.status?))).collect()
    }

    /// The answers so far, from the addresses that have given any.
    pub fn answers(&self) -> impl Iterator<Item = &Answers> {
        self.0.iter().map(|probe| &probe.answers).filter(|answers| answers.id.is_some())
    }
}

impl Probe {
    fn poll(&mut self, link: &mut Link) {
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        self.client.tell_time(link.ticks());
        while let [question, rest @ ..] = self.open {
            let started = match question {
                _ if !self.client.is_idle() => Ok(()),
                Question::Status => self.client.status(Some(0)),
                Question::Members => self.client.admin(Some(0), Admin::Members),
            };
            match started.ok().and_then(|()| self.client.poll(&mut buffer)) {
                Some(ClientEvent::Send { to, datagram }) => link.send(to, datagram),
                Some(ClientEvent::Finished { from, epoch, outcome }) => {
                    (self.open, self.answers.id, self.answers.epoch) = (rest, Some(from), epoch);
                    match outcome {
                        Outcome::Status(status) => self.answers.status = Some(status),
                        other => self.answers.list = member_list(&other),
                    }
                    if self.answers.list.as_ref().is_some_and(|list| !list.members.is_empty()) {
                        self.open = &[];
                    }
                }
                None => return,
            }
        }
    }
}
