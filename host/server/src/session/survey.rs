//! Asks many nodes at once, from one socket.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::message::Admin;
use coracle::{ClientEvent, NodeId, Outcome, Status};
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

/// The answers from one address.
#[derive(Clone, Debug)]
pub struct Answers {
    pub address: SocketAddr,
    pub id: Option<NodeId>,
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
        let deadline = link.transport.now().saturating_add(limit);
        let mut survey = Survey::new(&mut link, addresses, questions);
        loop {
            survey.poll(&mut link);
            while let Some(address) = link.transport.next_refusal() {
                survey.give_up(address);
            }
            let left = deadline.saturating_sub(link.transport.now());
            let Some(wait) = survey.next_timeout().filter(|_| !left.is_zero()) else {
                return survey.answers().cloned().collect();
            };
            if let Received::Datagram(from, datagram) = link.receive(wait.min(left)) {
                survey.receive(from, datagram);
            }
        }
    }
}

impl Survey {
    pub fn new(
        link: &mut Link,
        addresses: impl IntoIterator<Item = SocketAddr>,
        open: &'static [Question],
    ) -> Self {
        let mut addresses: Vec<_> = addresses.into_iter().collect();
        addresses.sort_unstable();
        addresses.dedup();
        let probe = |address| {
            // One server and the usual pace are always valid.
            let client = link.client(&[server(address)], PACE).ok()?;
            let answers = Answers { address, id: None, status: None, list: None };
            Some(Probe { client, open, answers })
        };
        Self(addresses.into_iter().filter_map(probe).collect())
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

    /// The answers so far, from the addresses that have given any.
    pub fn answers(&self) -> impl Iterator<Item = &Answers> + Clone {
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
                Some(ClientEvent::Finished { from, outcome, .. }) => {
                    (self.open, self.answers.id) = (rest, Some(from));
                    match outcome {
                        Outcome::Status(status) => self.answers.status = Some(status),
                        other => self.answers.list = member_list(&other),
                    }
                }
                None => return,
            }
        }
    }
}
