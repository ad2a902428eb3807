//! Runs many commands at once, for a [`Remote`](crate::Remote).
//!
//! The session's own client opens the wide session. Checking that again also finds the leader, and
//! tells why there is none.

use std::net::SocketAddr;
use std::task::Waker;
use std::time::{Duration, Instant};

use chacha20::ChaCha8Rng;
use coracle::internal::message::Answer;
use coracle::internal::{ClientInternals, SessionKind};
use coracle::{Index, Outcome, Ticks};
use rand_core::SeedableRng;

use super::Session;
use super::jobs::Jobs;
use super::link::{PACE, Received};
use crate::addressing::loopback;
use crate::failure::{Failure, Reason, Why, ended, epoch_ended, not_started};
use crate::member::{Commands, Outgoing};
use crate::platform::ticks;
use crate::stream::{Replies, backed_off};
use crate::transfer::Echo;

/// The server that takes the commands: the leader, or a member that forwards them.
struct Target {
    at: SocketAddr,
    /// It is looked for again after this much silence.
    patience: Ticks,
    heard_at: Ticks,
    /// Ends a wait on the socket that reaches it.
    waker: Option<Waker>,
}

/// When to ask again whether the cluster has switched to wide sessions.
struct Switch {
    ask_at: Ticks,
    attempts: u32,
}

impl Session {
    /// Runs jobs until all have ended and no more can come.
    pub(crate) fn serve(mut self, jobs: &Jobs) {
        let random = ChaCha8Rng::from_rng(&mut self.link.random);
        let mut commands = Commands::new(loopback(0), ticks(self.limits.write), random);
        let (mut target, mut min_search): (Option<Target>, _) = (None, MIN_SEARCH);
        let (mut new, mut switch) = (Vec::new(), Switch { ask_at: Ticks(0), attempts: 0 });
        while !commands.is_idle() || jobs.wait() {
            jobs.take(&mut new);
            let (now, instant) = (self.link.ticks(), Instant::now());
            commands.tell_time(now);
            for (submission, done, called_at) in new.drain(..) {
                commands.add(submission, done, now.since(ticks(instant - called_at)));
            }
            if let Some(target) = target.as_ref().filter(|_| commands.lacks_lanes())
                && self.has_switched(&mut switch, target)
            {
                commands.doubt();
            }
            target.take_if(|it| commands.wants_session() || now.since(it.heard_at) > it.patience);
            match &mut target {
                Some(current) => {
                    if !self.exchange(&mut commands, current, jobs) {
                        target = None;
                    }
                }
                None if commands.is_idle() => {}
                None => {
                    target = self.find_target(&mut commands, min_search);
                    // Each search starts afresh, and must outlast a round trip.
                    min_search = if target.is_some() {
                        MIN_SEARCH
                    } else {
                        (2 * min_search).min(4 * MIN_SEARCH)
                    };
                }
            }
        }
        if commands.has_parked() {
            self.client.leave_session();
        }
    }

    /// Asks for a status, since checking the session would open another if it has been evicted.
    fn has_switched(&self, switch: &mut Switch, target: &Target) -> bool {
        if self.link.ticks() < switch.ask_at {
            return false;
        }
        let statuses = self.statuses_at([target.at], Duration::from_micros(target.patience.0));
        let pause = backed_off(PACE.0, switch.attempts, MAX_SWITCH_PAUSE);
        *switch = Switch { ask_at: self.link.ticks().plus(pause), attempts: switch.attempts + 1 };
        statuses.iter().any(|(_, status)| status.has_wide_sessions)
    }

    /// Sends what is due, and waits briefly for replies. Returns whether the target is still right.
    fn exchange(&mut self, commands: &mut Commands, target: &mut Target, jobs: &Jobs) -> bool {
        let epoch = self.heard_in;
        commands.poll(&|of, _| of != epoch, &mut |request| {
            if let Outgoing::Datagram(datagram) = request {
                self.link.send_held(target.at, datagram);
            }
        });
        if commands.is_idle() {
            // The members can only have changed if the log has, which is not known here.
            let (index, deadline) = (Index(target.heard_at.0), self.now() + self.limits.status);
            self.refresh_members(index, deadline);
            return true;
        }
        let wait = commands.deadline().unwrap_or(Ticks::NEVER).since(self.link.ticks());
        let mut may_wait =
            target.waker.as_ref().is_none_or(|it| wait > Ticks(0) && jobs.listen(it));
        for count in 0..MAX_AT_ONCE {
            let received = if std::mem::take(&mut may_wait) {
                let received = self.link.receive(Duration::from_micros(wait.0).min(POLL_INTERVAL));
                jobs.stop_listening();
                received
            } else {
                self.link.try_receive()
            };
            match received {
                Received::Datagram(from, datagram, now) if from == target.at => {
                    target.heard_at = now;
                    if count == 0 {
                        commands.tell_time(now);
                    }
                    if !deliver(commands, from, datagram) {
                        return false;
                    }
                }
                Received::Datagram(..) | Received::Other(_) => {}
                Received::Timeout => break,
                Received::Error => return self.link.transport.next_refusal() != Some(target.at),
            }
        }
        true
    }

    /// Opens or checks the session. If that fails, so do the commands whose time is up.
    fn find_target(&mut self, commands: &mut Commands, least: Duration) -> Option<Target> {
        let began = self.link.ticks();
        // The replies to the commands keep coming.
        self.link.kept = Some(Vec::new());
        let left = commands.expires_at().unwrap_or(Ticks::NEVER).since(began);
        let limit = Duration::from_micros(left.0).max(least).min(self.limits.write);
        let opened = self.open_wide(limit);
        let kept = self.link.kept.take().unwrap_or_default();
        for (from, datagram) in kept {
            deliver(commands, from, &datagram);
        }
        let now = self.link.ticks();
        if let Err(failure) = opened {
            match self.timeout.as_mut().filter(|_| failure.reason() == Reason::Timeout) {
                Some(timeout) => {
                    timeout.limit = self.limits.write;
                    let why = Why::from(&*timeout);
                    commands.give_up(now, &|_| why.clone());
                }
                None => commands.fail_all(&failure.without_effect().into()),
            }
            return None;
        }
        let grant = self.client.grant();
        commands.confirm(grant);
        commands.limit(if grant.is_some() { MAX_IN_FLIGHT } else { 0 });
        commands.follow(self.answered_by, false);
        let patience = now.since(began).times(4).clamp(PACE.1, MAX_PATIENCE);
        let waker = self.link.transport.waker();
        Some(Target { at: self.answered_at?, patience, heard_at: now, waker })
    }

    fn open_wide(&mut self, limit: Duration) -> Result<(), Failure> {
        // A cluster with another name would not answer at all.
        self.check_name()?;
        let before = self.epoch;
        self.client.for_new_operation().open(SessionKind::Wide).map_err(not_started)?;
        self.finish(limit, |outcome| match outcome {
            Outcome::Answered { .. } => Ok(()),
            other => Err(ended(&other)),
        })?;
        let is_same = before.is_none() || before == self.epoch;
        is_same.then_some(()).ok_or_else(|| Failure::Refused(epoch_ended("")))
    }
}

/// Hands a reply to the commands. Returns false if its sender does not take them.
fn deliver(commands: &mut Commands, from: SocketAddr, datagram: &[u8]) -> bool {
    let Some((echo, answer)) = Echo::read(datagram) else { return true };
    match Replies::read(echo, &answer) {
        Some(replies) => _ = commands.receive_bundle(echo.route.client, from, replies),
        None => _ = commands.receive(echo.route.client, from, datagram),
    }
    !matches!(answer, Answer::NotLeader(_))
}

/// The longest wait. It lets new commands start without a waker, or if its wake-up is lost.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The datagrams that are received before new commands get their turn.
const MAX_AT_ONCE: usize = 64;
/// A shorter search could not tell why it has failed.
const MIN_SEARCH: Duration = Duration::from_millis(500);
/// Many remotes share the leader's pending requests, and the lanes that every member keeps.
const MAX_IN_FLIGHT: usize = 256;
const MAX_PATIENCE: Ticks = Ticks(1_000_000);
const MAX_SWITCH_PAUSE: Ticks = Ticks(5_000_000);
