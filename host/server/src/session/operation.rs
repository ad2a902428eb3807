//! Drives one operation to its outcome or its deadline.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::internal::message::{self, Message};
use coracle::internal::wire;
use coracle::{ClientCounters, ClientEvent, Fate, Member, NodeId, Outcome, Status, Ticks};
use log::debug;

use super::Session;
use super::following::Following;
use super::link::Received;
use super::survey::Surveys;
use crate::datagram::seal::FastChecksum;
use crate::failure::{Effect, Failure, Reason, by_fate};
use crate::inquiry::cause::{Cause, Timeout};
use crate::platform::ticks;

/// The progress of the operation under way.
struct Operation {
    surveys: Surveys,
    /// The client's counters at the start.
    counters: ClientCounters,
    /// Whether any server answered.
    has_heard: bool,
    /// Whether the last node that did not lead knew no leader either.
    is_leaderless: bool,
    /// The addresses at which nothing listened.
    refused: Vec<SocketAddr>,
    repeat: Option<Repeat>,
    /// A request whose destination has not been vetted yet.
    withheld: Option<(SocketAddr, Vec<u8>)>,
}

impl Operation {
    const fn new(surveys: Surveys, counters: ClientCounters) -> Self {
        Self {
            surveys,
            counters,
            has_heard: false,
            is_leaderless: false,
            refused: Vec::new(),
            repeat: None,
            withheld: None,
        }
    }

    /// The latest status of each node. One lost answer must not make a node count as missing.
    fn statuses(&self) -> Vec<(SocketAddr, Status)> {
        let mut all = self.surveys.round.statuses();
        for (address, status) in &self.surveys.earlier {
            if all.iter().all(|(at, _)| at != address) && !self.refused.contains(address) {
                all.push((*address, *status));
            }
        }
        all
    }

    fn may_send_to(&self, to: SocketAddr, following: &Following) -> bool {
        !self.surveys.vets_servers
            || following.is_given(to)
            || self.statuses().iter().any(|it| it.0 == to && !following.is_foreign(to, it.1.epoch))
    }
}

/// A request that is sent again shortly after its handshake. It is dropped if it overtakes the
/// handshake's last datagram, and the client would turn to another server, or think that it is held.
struct Repeat {
    to: SocketAddr,
    datagram: Vec<u8>,
    /// `None` until the handshake is complete.
    due: Option<Duration>,
}

impl Session {
    /// Drives an operation that any server can answer.
    pub(super) fn finish<T>(
        &mut self,
        limit: Duration,
        take: impl FnOnce(Outcome<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.drive(limit, Surveys::new(self.now(), limit, Duration::ZERO), take)
    }

    /// Drives an operation until it ends or `limit` has passed.
    pub(super) fn drive<T>(
        &mut self,
        limit: Duration,
        surveys: Surveys,
        take: impl FnOnce(Outcome<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (mut take, mut result) = (Some(take), None);
        self.drive_with(limit, surveys, &mut |outcome| {
            result = take.take().map(|take| take(outcome));
        })?;
        result.expect("an operation has one outcome")
    }

    /// The loop of `drive`, which is compiled only once. It calls `take` unless it fails.
    fn drive_with(
        &mut self,
        limit: Duration,
        surveys: Surveys,
        take: &mut dyn FnMut(Outcome<'_>),
    ) -> Result<(), Failure> {
        let mut deadline = self.now().saturating_add(limit);
        (self.refused_since, self.timeout, self.refused_length) = (None, None, None);
        let counters = *self.client.counters();
        let mut operation = Operation::new(surveys, counters);
        loop {
            let (clock, now) = (self.pass_time(), self.now());
            if self.is_in_another_epoch() {
                let why = Reason::SessionLost.because("the session belongs to another epoch");
                return Err(by_fate(self.client.cancel(), why));
            }
            if let Some((done, total)) = self.client.take_progress() {
                deadline = now.saturating_add(limit);
                operation.surveys = Surveys::new(now, limit, operation.surveys.held);
                self.progress.iter_mut().for_each(|callback| callback(done, total));
            }
            let refusal = self.client.refusal();
            // A server may still hold the first request when a witness redirects its repetition.
            let ClientCounters { redirects, timeouts, .. } = *self.client.counters();
            let is_redirected = redirects != counters.redirects && timeouts == counters.timeouts;
            self.survey(&mut operation.surveys, now, is_redirected);
            let is_refused = self.is_refused(now);
            match self.client.poll(&mut self.outgoing) {
                Some(ClientEvent::Send { to, datagram })
                    if !operation.may_send_to(to, &self.following) =>
                {
                    (self.asks, operation.withheld) = (Some(to), Some((to, datagram.to_vec())));
                    operation.surveys.expedite();
                }
                Some(ClientEvent::Send { to, datagram }) => {
                    (self.asks, operation.withheld) = (Some(to), None);
                    self.link.send(to, datagram);
                    self.clock = clock.plus(ticks(self.retry_delay));
                    let is_at_risk = self.link.is_handshaking(to);
                    operation.repeat =
                        is_at_risk.then(|| Repeat { to, datagram: datagram.to_vec(), due: None });
                }
                Some(ClientEvent::Finished { from, epoch, outcome }) => {
                    (self.answered_by, self.heard_in) = (Some(from), epoch);
                    let index = match outcome {
                        Outcome::Applied { entry, .. } => entry.index,
                        Outcome::Answered { index, .. } if !self.store.is_asking => index,
                        Outcome::Refused {
                            refusal: refusal @ message::Refusal::Malformed,
                            fate,
                        } if !self.store.is_asking => {
                            self.check_refusal(fate)?;
                            take(Outcome::Refused { refusal, fate });
                            return Ok(());
                        }
                        _ => {
                            let is_refused = matches!(
                                outcome,
                                Outcome::Refused { fate: Fate::NothingHappened, .. }
                            );
                            let Some(refusal) = refusal.filter(|_| is_refused) else {
                                take(outcome);
                                return Ok(());
                            };
                            self.refused_length = Some(refusal.limit);
                            return Err(Failure::refused(refusal));
                        }
                    };
                    take(outcome);
                    self.epoch = Some(epoch);
                    self.refresh_members(index, deadline);
                    return Ok(());
                }
                None if is_refused => {
                    return Err(self.give_up(operation, self.refusal_limit.min(limit)));
                }
                None if now >= deadline => return Err(self.give_up(operation, limit)),
                None => {
                    self.send_withheld(&mut operation);
                    let longest = (deadline - now).min(operation.surveys.next_timeout(now));
                    let longest = longest.min(self.repeat(&mut operation.repeat, now));
                    self.receive(&mut operation, longest);
                }
            }
        }
    }

    fn send_withheld(&mut self, operation: &mut Operation) {
        if let Some((to, datagram)) = &operation.withheld
            && operation.may_send_to(*to, &self.following)
        {
            self.link.send(*to, datagram);
            operation.withheld = None;
        }
    }

    /// Sends the repeat if it is due, and otherwise returns the time until then.
    fn repeat(&mut self, slot: &mut Option<Repeat>, now: Duration) -> Duration {
        let Some(repeat) = slot.as_mut().filter(|it| !self.link.is_handshaking(it.to)) else {
            return Duration::MAX;
        };
        let left = repeat.due.get_or_insert(now + REPEAT_DELAY).saturating_sub(now);
        if !left.is_zero() {
            return left;
        }
        self.link.send_held(repeat.to, &repeat.datagram);
        *slot = None;
        Duration::MAX
    }

    /// Whether nothing has listened at any server for too long.
    fn is_refused(&self, now: Duration) -> bool {
        self.refused_since.is_some_and(|since| now.saturating_sub(since) >= self.refusal_limit)
    }

    fn pass_time(&mut self) -> Ticks {
        let now = self.link.ticks();
        self.client.tick(now.since(self.clock));
        self.clock = self.clock.max(now);
        now
    }

    fn give_up(&mut self, mut operation: Operation, limit: Duration) -> Failure {
        let fate = self.client.cancel();
        let now = self.client.counters();
        let sent = now.sent.saturating_sub(operation.counters.sent);
        let busy = now.busy.saturating_sub(operation.counters.busy);
        let is_foreign = |it: &(_, Status)| self.following.is_foreign(it.0, it.1.epoch);
        let (foreign, all): (Vec<_>, Vec<_>) =
            operation.statuses().into_iter().partition(is_foreign);
        let statuses: Vec<_> = all.iter().map(|(_, status)| *status).collect();
        let is_ours = |at: &SocketAddr| self.servers().iter().any(|server| server.address == *at);
        let known = self.following.known();
        let members = known.as_ref().map_or(&[][..], |known| &known.list.members);
        let cause = match operation.has_heard || all.iter().any(|(at, _)| is_ours(at)) {
            true => Self::diagnose(&operation, members, &statuses, busy > 0),
            false => Cause::Unreachable,
        };
        let timeout = Timeout {
            is_leaderless: operation.is_leaderless || cause == Cause::NoLeader,
            is_ignored: self.asks.is_some_and(|last| !operation.refused.contains(&last)),
            has_key: self.link.keys().is_some(),
            servers: self.servers().iter().map(|server| server.address).collect(),
            foreign: foreign.first().map(|(at, _)| *at),
            also: cause.other_faults(&statuses),
            cause,
            limit,
            sent,
            busy,
        };
        self.settle(&mut operation.surveys);
        self.asked = (sent, busy);
        let timeout = &*self.timeout.insert(timeout);
        match fate {
            Fate::Unknown if timeout.is_always_busy() => Effect::RefusedAsBusy.after(timeout),
            fate => by_fate(fate, timeout),
        }
    }

    fn diagnose(
        operation: &Operation,
        members: &[Member],
        statuses: &[Status],
        is_busy: bool,
    ) -> Cause {
        let cause = Cause::of(members, statuses);
        if is_busy {
            // The leader that was busy may have lost its majority since.
            let is_leaderless = statuses.iter().all(|status| status.leader.is_none());
            let lost = cause.filter(|it| is_leaderless && matches!(it, Cause::NoMajority { .. }));
            let lacks_leader = is_leaderless && operation.is_leaderless;
            let otherwise = if lacks_leader { Cause::NoLeader } else { Cause::Busy };
            return lost.or_else(|| Cause::of_nodes(statuses)).unwrap_or(otherwise);
        }
        let otherwise = if operation.is_leaderless { Cause::NoLeader } else { Cause::Unanswered };
        let leader = statuses.iter().find_map(|status| status.leader);
        let is_silent = |id: &NodeId| statuses.iter().all(|status| status.member.id != *id);
        let silent = leader.filter(is_silent).filter(|_| !operation.is_leaderless);
        cause.or(silent.map(|node| Cause::SilentLeader { node })).unwrap_or(otherwise)
    }

    /// Waits for a datagram until the client's next deadline, or for `longest`.
    fn receive(&mut self, operation: &mut Operation, longest: Duration) {
        if self.skip_refusing_server(operation) {
            return;
        }
        let stopped = self.clock.since(self.link.ticks());
        let next = self.client.next_timeout();
        let next = next.map_or(Duration::MAX, |it| Duration::from_micros(it.plus(stopped).0));
        let from = match self.link.receive(next.min(longest)) {
            Received::Datagram(from, datagram, _)
                if self.following.is_foreign_reply(from, datagram) =>
            {
                debug!("the node at {from} belongs to another cluster");
                operation.surveys.round.receive(from, datagram);
                return;
            }
            Received::Datagram(from, datagram, at) => {
                let redirects = self.client.counters().redirects;
                match self.client.receive_after(at.since(self.clock), from, datagram) {
                    Ok(()) => (operation.has_heard, self.answered_at) = (true, Some(from)),
                    Err(_) if operation.surveys.round.receive(from, datagram) => {}
                    Err(error) => debug!("a datagram from {from} was dropped: {error:?}"),
                }
                if self.client.counters().redirects != redirects {
                    operation.is_leaderless = names_no_leader(datagram);
                }
                from
            }
            Received::Other(from) => from,
            Received::Timeout if next <= longest => {
                // Each server gets another chance.
                if self.refusing.len() < self.client.servers().len() {
                    self.refused_since = None;
                }
                return self.refusing.clear();
            }
            Received::Timeout | Received::Error => return,
        };
        if self.servers().iter().any(|server| server.address == from) {
            self.refused_since = None;
        }
    }

    /// Turns to the next server at once if the one asked has refused, and returns whether it did.
    /// When all refuse, the client waits as for an answer.
    fn skip_refusing_server(&mut self, operation: &mut Operation) -> bool {
        let mut turns = false;
        while let Some(address) = self.link.transport.next_refusal() {
            operation.surveys.round.give_up(address);
            if !operation.refused.contains(&address) {
                operation.refused.push(address);
            }
            let is_server = self.servers().iter().any(|server| server.address == address);
            if is_server && !self.refusing.contains(&address) {
                self.refusing.push(address);
                turns |= self.asks == Some(address);
            }
        }
        if self.refusing.len() >= self.client.servers().len() {
            self.refused_since = self.refused_since.or(Some(self.now()));
            return false;
        }
        if turns && let Some(wait) = self.client.next_timeout() {
            self.client.tick(wait);
        }
        turns
    }
}

/// Whether this is the answer of a node that neither leads nor knows the leader.
fn names_no_leader(datagram: &[u8]) -> bool {
    let no_leader = message::Answer::NotLeader(None);
    let decoded = wire::decode(datagram, &FastChecksum);
    matches!(decoded, Ok((_, Message::Reply(reply))) if reply.answer == no_leader)
}

const REPEAT_DELAY: Duration = Duration::from_millis(20);
