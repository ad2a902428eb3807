//! One machine's decisions about one service.

mod health;
mod placement;
mod reset;
mod stopping;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use coracle_server::internal::duration;
use coracle_store::lock::{Held, LockStatus};

use crate::cause::{AGENT_RESTARTED, FIRST_START, SHUT_DOWN, SILENT};
use crate::summary::departure;
use crate::{Deadlines, Definition, Grant, Health, Report, Resource, State, View};
use health::Monitor;
use placement::Placement;
use reset::Reset;
use stopping::Stop;

/// A state machine that runs a service while its machine holds the lock.
///
/// Pass events to [`handle`](Self::handle). After them, and at least every 100 ms, carry out what
/// [`poll`](Self::poll) returns, and pass the [`deadlines`](Self::deadlines) on to the guard and
/// the addresses. All times come from the lock's clock.
#[derive(Debug)]
pub struct Agent {
    definition: Definition,
    placement: Placement,
    phase: Phase,
    /// When the current start or stop began.
    busy_since: Duration,
    /// Whether a start has succeeded in this turn.
    has_run: bool,
    reset: Reset,
    /// The departure reason to report if an earlier agent exited without giving one.
    silent_departure: &'static str,
    /// The checks of an idle machine, if the service has only addresses.
    standby: Option<Monitor>,
    /// Whether the service has failed here, and has not run well since.
    has_failed: bool,
    actions: VecDeque<Action>,
    is_queued: bool,
    /// The last renewal, until the lock is lost or released.
    held: Option<Held>,
    /// Whether the place in the queue is lost, but not yet released.
    is_lost: bool,
    /// Why this machine cannot run the service now.
    unready_reason: Option<String>,
    is_terminating: bool,
    /// Whether processes may have survived the last stop.
    is_in_doubt: bool,
    /// Local restarts, and turns that ended in failure, since the service was last stable.
    restarts: u32,
    failed_turns: u32,
    /// How long the next start may take to pass its check, if not the whole start period.
    second_chance: Option<Duration>,
    /// The end of the backoff.
    retry_at: Duration,
    report: Report,
    /// The last report that was sent, and when.
    published: Option<(Report, Duration)>,
}

/// Something that has happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The status of the place from the last [`Action::Queue`].
    Lock(LockStatus),
    /// The store was read.
    View(View),
    /// The outcome of the last [`Action::Start`], [`Action::Stop`] or [`Action::Restore`].
    Done(Result<(), String>),
    /// The outcome of an [`Action::Check`].
    Checked(Result<(), String>),
    /// Whether all started resources are still active.
    Inspected(Result<(), String>),
    /// The resource with this index has failed, so a local restart begins there.
    Fault(usize, String),
    /// The named container of the resource with this index has crashed, and is started again.
    Crashed(usize, String),
    /// The guard has ended, and taken the resources with it.
    Unguarded,
    /// The end of some processes cannot be confirmed, so the lock must be left to expire.
    Doubt,
    /// Whether this machine could run the service.
    Ready(Result<(), String>),
    /// The [cluster's reason against a reset](crate::Overview::why_not_to_reset), if it has one.
    /// Repeat that every few seconds while the service is stuck, or the machine is not reset.
    Objection(Option<&'static str>),
    /// The agent is to hand over and exit.
    Terminate,
}

/// Something to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Take a place in the lock's queue.
    Queue,
    /// Give up the place, or that of an earlier agent on this machine. Everything has stopped.
    Release,
    /// Let the place expire.
    Abandon,
    /// Start this step, and answer with [`Event::Done`].
    Start(Step),
    /// Stop this step, which may not be active, and answer with [`Event::Done`]. Cancel any start,
    /// check or inspection that is in progress, and drop its outcome.
    Stop(Step),
    /// Undo what was changed to repeat a stop, so that the operator can start the units by hand.
    /// Answer with [`Event::Done`].
    Restore,
    /// Run the health check, and answer with [`Event::Checked`]. A service that has only addresses
    /// is also checked on a standby.
    Check,
    /// Try once to write this report to the store.
    Publish(Report),
    /// The agent has finished.
    Exit,
}

/// A unit of work in a start or stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// What enforces the deadlines. It starts first and stops last, and its stop confirms that
    /// nothing is active or can start.
    Guard,
    /// The resource with this index in the definition.
    Resource(usize),
}

#[derive(Debug)]
enum Phase {
    /// Everything is confirmed to have stopped.
    Idle,
    Starting(Step),
    Running(Box<Monitor>),
    Stopping(Stop),
    Exited,
}

impl Agent {
    /// Creates an agent for a [valid](Definition::validate) definition. It first stops whatever an
    /// earlier one has left behind.
    #[must_use]
    pub fn new(machine: &str, definition: Definition) -> Self {
        let mut agent = Self {
            placement: Placement::new(machine, &definition),
            report: Report { digest: definition.digest(), ..Report::default() },
            definition,
            phase: Phase::Idle,
            busy_since: Duration::ZERO,
            has_run: false,
            reset: Reset::default(),
            silent_departure: AGENT_RESTARTED,
            standby: None,
            has_failed: false,
            actions: VecDeque::new(),
            is_queued: false,
            held: None,
            is_lost: false,
            unready_reason: None,
            is_terminating: false,
            is_in_doubt: false,
            restarts: 0,
            failed_turns: 0,
            second_chance: None,
            retry_at: Duration::ZERO,
            published: None,
        };
        agent.stop(None, Duration::ZERO);
        agent
    }

    /// Handles an event.
    pub fn handle(&mut self, event: Event, now: Duration) {
        match event {
            Event::Lock(_) if !self.is_queued || self.is_lost => {}
            Event::Lock(LockStatus::Held(held)) => self.held = Some(held),
            Event::Lock(LockStatus::Lost(_) | LockStatus::Left) => {
                (self.held, self.is_lost) = (None, true);
            }
            Event::Lock(_) => {}
            Event::View(view) => self.on_view(view, now),
            Event::Done(outcome) => self.on_done(outcome, now),
            Event::Checked(outcome) => {
                // The failure here is repaired, so the backoff can end.
                if outcome.is_ok() && self.standby.as_ref().and_then(Monitor::problem).is_some() {
                    self.retry_at = Duration::ZERO;
                }
                if let Some(monitor) = self.active_monitor() {
                    monitor.on_check(outcome, now);
                }
            }
            Event::Inspected(outcome) => {
                if let Phase::Running(monitor) = &mut self.phase {
                    monitor.on_inspection(outcome.err().map(|why| (Step::Guard, why)));
                }
            }
            Event::Fault(index, why) => {
                if let Phase::Running(monitor) = &mut self.phase {
                    monitor.on_inspection(Some((Step::Resource(index), why)));
                }
            }
            Event::Crashed(index, container) => {
                if let Phase::Running(monitor) = &mut self.phase {
                    let period = self.definition.start_period();
                    monitor.on_crash(Step::Resource(index), &container, period, now);
                }
            }
            Event::Unguarded if matches!(self.phase, Phase::Starting(_) | Phase::Running(_)) => {
                match self.lapse_reason(now) {
                    Some(why) => self.leave(why, now),
                    None => self.fail(Some(Step::Guard), "its guard has ended", now),
                }
            }
            Event::Unguarded => {
                if let Phase::Stopping(stop) = &mut self.phase {
                    stop.lose_guard();
                }
            }
            Event::Doubt => self.is_in_doubt = true,
            Event::Ready(outcome) => self.unready_reason = outcome.err(),
            Event::Objection(objection) => self.on_objection(objection, now),
            Event::Terminate => self.is_terminating = true,
        }
    }

    /// Says that no earlier agent has run since the machine booted.
    pub const fn set_first_since_boot(&mut self) {
        self.silent_departure = SILENT;
    }

    /// Replaces the checks and policies, without stopping the service. Drop the outcome of a check
    /// that is in progress.
    ///
    /// # Errors
    /// If the new definition [needs a restart](Definition::needs_restart). Nothing has changed.
    pub fn redefine(&mut self, definition: Definition, now: Duration) -> Result<(), String> {
        if let Some(part) = self.definition.needs_restart(&definition) {
            return Err(format!("{part} cannot change while the agent runs"));
        }
        self.placement.define(&definition);
        self.report.digest = definition.digest();
        self.actions.retain(|action| *action != Action::Check);
        if let Phase::Running(monitor) = &mut self.phase {
            monitor.define(definition.check.clone(), now);
        }
        (self.definition, self.standby) = (definition, None);
        Ok(())
    }

    /// Returns the next action. `date` is the time since 1970, which is only displayed.
    pub fn poll(&mut self, now: Duration, date: Duration) -> Option<Action> {
        if self.actions.is_empty() {
            self.decide_reset(now, date);
            self.decide(now, date);
            self.publish(now);
        }
        self.actions.pop_front()
    }

    /// The deadlines of the last renewal, while the lock is held.
    #[must_use]
    pub fn deadlines(&self) -> Option<Deadlines> {
        self.held.map(|held| Deadlines::new(&held, self.definition.watchdog.is_some()))
    }

    /// Whether the watchdog may be fed now: only while the lock is valid, or everything is
    /// confirmed to have stopped.
    #[must_use]
    pub fn feed(&self, now: Duration) -> Option<Grant> {
        match &self.phase {
            Phase::Idle | Phase::Exited if self.is_in_doubt => None,
            Phase::Idle | Phase::Exited => {
                Some(Grant { seconds: IDLE_WATCHDOG_SECONDS, before: Duration::MAX })
            }
            Phase::Stopping(_) if self.is_resetting() => None,
            Phase::Starting(_) | Phase::Running(_) | Phase::Stopping(_) => {
                self.deadlines()?.feed(now, self.definition.ttl())
            }
        }
    }

    /// Until when a container that has ended may be started again, if the service should run.
    #[must_use]
    pub fn revives_until(&self) -> Option<Duration> {
        let should_run = matches!(self.phase, Phase::Starting(_) | Phase::Running(_));
        (should_run && !self.placement.is_paused()).then_some(self.deadlines()?.start)
    }

    /// The state as of the last [`poll`](Self::poll).
    #[must_use]
    pub const fn report(&self) -> &Report {
        &self.report
    }

    fn decide(&mut self, now: Duration, date: Duration) {
        match &self.phase {
            Phase::Idle => {
                self.decide_idle(now, date);
                self.check_standby(now);
            }
            Phase::Starting(_) | Phase::Running(_) => match self.reason_to_leave(now) {
                Some(why) => self.leave(&why, now),
                None => {
                    self.limit_start(now);
                    self.monitor(now);
                }
            },
            Phase::Stopping(stop) => self.retry_stop(*stop, now),
            Phase::Exited => {}
        }
    }

    fn decide_idle(&mut self, now: Duration, date: Duration) {
        let is_eligible = !self.is_terminating
            && self.unready_reason.is_none()
            && self.retry_at <= now
            && self.placement.may_queue(now);
        if !self.is_queued {
            if self.is_terminating {
                self.phase = Phase::Exited;
                self.publish(now);
                self.actions.push_back(Action::Exit);
            } else if is_eligible {
                self.is_queued = true;
                self.actions.push_back(Action::Queue);
            }
            return;
        }
        let token = self.held.map(|held| held.token);
        let is_new = token.is_some_and(|token| token != self.report.token);
        if !is_eligible || self.is_lost || is_new && self.placement.must_yield(now) {
            return self.release();
        }
        let Some(token) = token.filter(|_| self.deadlines().is_some_and(|it| now < it.start))
        else {
            return;
        };
        if is_new {
            let own = (self.report.token > 0).then(|| self.report.clone());
            let cause = own.map(|own| departure(self.placement.machine(), &own));
            self.report.cause = Some(cause.unwrap_or_else(|| FIRST_START.to_owned()));
            let earlier = mem::replace(&mut self.report.token, token);
            (self.report.since, self.report.left, self.report.problem) =
                (date.as_secs(), None, None);
            (self.restarts, self.second_chance) = (0, None);
            self.has_run = false;
            self.placement.begin_turn(earlier);
        }
        self.begin_start(Step::Guard, now);
    }

    /// A service with only addresses relies on a program that runs everywhere, so standbys check
    /// too.
    fn check_standby(&mut self, now: Duration) {
        if !self.has_only_addresses() || !matches!(self.phase, Phase::Idle) {
            self.standby = None;
            return;
        }
        let check = || self.definition.check.clone();
        if self.standby.get_or_insert_with(|| Monitor::new(check(), None, now)).begin_check(now) {
            self.actions.push_back(Action::Check);
        }
    }

    fn has_only_addresses(&self) -> bool {
        self.definition.addresses().count() == self.definition.resources.len()
    }

    fn active_monitor(&mut self) -> Option<&mut Monitor> {
        match &mut self.phase {
            Phase::Running(monitor) => Some(monitor.as_mut()),
            _ => self.standby.as_mut(),
        }
    }

    /// Why the lock no longer covers the service, if so.
    fn lapse_reason(&self, now: Duration) -> Option<&'static str> {
        let is_valid = self.deadlines().is_some_and(|deadlines| now < deadlines.stop);
        (!is_valid).then_some("its lock was not renewed in time")
    }

    fn reason_to_leave(&self, now: Duration) -> Option<String> {
        if let Some(why) = self.lapse_reason(now).or(self.is_terminating.then_some(SHUT_DOWN)) {
            return Some(why.to_owned());
        }
        if self.placement.is_paused() {
            return None;
        }
        self.unready_reason
            .clone()
            .or_else(|| self.placement.reason_to_move(now).map(str::to_owned))
    }

    fn limit_start(&mut self, now: Duration) {
        let (Phase::Starting(step), Some(timeout)) = (&self.phase, self.definition.start_timeout)
        else {
            return;
        };
        if self.placement.is_paused() {
            self.busy_since = now;
        } else if self.busy_since + timeout <= now {
            let name = match step {
                Step::Guard => "its guard".to_owned(),
                Step::Resource(index) => self.definition.resources[*index].to_string(),
            };
            let why = format!("{name} has not started within {}", duration::format(timeout));
            self.fail_start(*step, &why, now);
        }
    }

    fn monitor(&mut self, now: Duration) {
        let has_better_standby = self.has_only_addresses() && self.placement.has_passing_standby();
        let Phase::Running(monitor) = &mut self.phase else { return };
        monitor.forget_crashes(now);
        self.has_failed &= !matches!(monitor.health(), Health::Healthy | Health::Unchecked);
        if monitor.is_stable(now) {
            (self.restarts, self.failed_turns, self.report.problem) = (0, 0, None);
        }
        if monitor.begin_check(now) {
            self.actions.push_back(Action::Check);
        }
        if self.placement.is_paused() {
            // The operator may have restarted it, so it gets its start period again afterwards.
            monitor.restart_grace(now);
        } else if let Some(why) = monitor.failing_check().filter(|_| has_better_standby) {
            // Neither a restart nor the start period can repair the program behind an address.
            self.fail(None, &why, now);
        } else if let Some((culprit, why)) = monitor.failure() {
            self.second_chance = monitor.second_chance();
            self.fail(Some(culprit.unwrap_or_else(|| self.first_program())), &why, now);
        }
    }

    /// Where a restart begins if only the check has failed: at the first program after all mounts.
    /// What precedes a mount attaches its disk. If nothing follows, the check is about those parts.
    fn first_program(&self) -> Step {
        let all = &self.definition.resources;
        let is_mount =
            |it: &Resource| matches!(it, Resource::Unit(unit) if unit.ends_with(".mount"));
        let is_program =
            |index: &usize| !is_mount(&all[*index]) && !matches!(all[*index], Resource::Address(_));
        let after_mounts = all.iter().rposition(is_mount).map_or(0, |last| last + 1);
        (after_mounts..all.len())
            .chain(0..after_mounts)
            .find(is_program)
            .map_or(Step::Guard, Step::Resource)
    }

    fn fail_start(&mut self, step: Step, why: &str, now: Duration) {
        self.fail(Some(step), why, now);
        if let Phase::Stopping(stop) = &mut self.phase {
            stop.follow_failed_start(step, now);
        }
    }

    /// Restarts the service from this step on, or else gives it up and backs off.
    fn fail(&mut self, restart_from: Option<Step>, why: &str, now: Duration) {
        if restart_from.is_some() && self.restarts < self.definition.restarts() {
            self.restarts += 1;
            self.stop(restart_from, now);
        } else {
            let backoff = FIRST_BACKOFF.saturating_mul(1 << self.failed_turns.min(16));
            self.failed_turns = self.failed_turns.saturating_add(1);
            self.retry_at = now + backoff.min(MAX_BACKOFF);
            self.leave(why, now);
        }
        self.report.problem = Some(shorten(why));
        self.has_failed = true;
    }

    fn leave(&mut self, why: &str, now: Duration) {
        self.report.left = Some(shorten(why));
        self.stop(None, now);
    }

    fn begin_start(&mut self, step: Step, now: Duration) {
        self.busy_since = now;
        self.start(step);
    }

    fn start(&mut self, step: Step) {
        self.phase = Phase::Starting(step);
        self.actions.push_back(Action::Start(step));
    }

    fn release(&mut self) {
        self.actions.push_back(if self.is_in_doubt { Action::Abandon } else { Action::Release });
        if self.report.token > 0 && self.report.left.is_none() {
            self.report.left = self.report.problem.clone();
        }
        (self.is_queued, self.held, self.is_lost) = (false, None, false);
        // With a watchdog, the doubt ends in a reset.
        self.is_in_doubt &= self.definition.watchdog.is_some();
        self.placement.end_turn();
    }

    fn on_done(&mut self, outcome: Result<(), String>, now: Duration) {
        match self.phase {
            Phase::Starting(step) => match (step.next(), self.lapse_reason(now), outcome) {
                (_, Some(why), _) => self.leave(why, now),
                (_, None, Err(why)) => self.fail_start(step, &why, now),
                (next, None, Ok(())) if next < self.definition.resources.len() => {
                    self.start(Step::Resource(next));
                }
                (_, None, Ok(())) => {
                    let check = self.definition.check.clone();
                    self.has_run = true;
                    let monitor = Monitor::new(check, self.second_chance.take(), now);
                    self.phase = Phase::Running(Box::new(monitor));
                }
            },
            Phase::Stopping(stop) => self.on_stopped(stop, outcome, now),
            Phase::Idle | Phase::Running(_) | Phase::Exited => {}
        }
    }

    fn on_view(&mut self, view: View, now: Duration) {
        if let Some(old) = view.reports.get(self.placement.machine())
            && self.placement.view().is_none()
        {
            (self.report.last_reset, self.report.last_stop) = (old.last_reset, old.last_stop);
            // The next holder learns from the latest turn's report why the service moved.
            if old.token > 0 {
                (self.report.token, self.has_failed) = (old.token, old.has_failed());
                self.report.left = old.left.clone().or_else(|| Some(self.silent_departure.into()));
            }
        }
        // The operator may have repaired it since the last inspection. If not, it is reported again.
        if self.placement.is_paused()
            && !view.is_paused
            && let Phase::Running(monitor) = &mut self.phase
        {
            monitor.on_inspection(None);
        }
        self.placement.on_view(view, now);
    }

    /// Updates the report, and sends it if it has changed or the store lacks it.
    fn publish(&mut self, now: Duration) {
        self.report.state = self.state(now);
        self.report.paused =
            self.placement.is_paused() && (self.report.paused || !self.still_controls_units(now));
        self.report.is_slow = self.is_slow(now);
        self.report.health = if self.has_failed { Health::Failing } else { Health::Unchecked };
        if self.report.state == State::Standby {
            self.report.problem =
                self.standby.as_ref().and_then(Monitor::standby_problem).map(shorten);
        }
        if let Phase::Running(monitor) = &self.phase {
            self.report.health = monitor.health();
            self.report.problem = monitor.problem().map(shorten);
        } else if self.report.state == State::Unready {
            self.report.problem = self.unready_reason.as_deref().map(shorten);
        }
        if let Some(cause) = self.placement.cause(self.report.token) {
            self.report.cause = Some(shorten(&cause));
        }
        let Some(view) = self.placement.view() else { return };
        let is_stored = view.reports.get(self.placement.machine()) == Some(&self.report);
        let is_due = self.published.as_ref().is_none_or(|(report, at)| {
            *report != self.report || !is_stored && *at + REPUBLISH_INTERVAL <= now
        });
        if is_due {
            self.published = Some((self.report.clone(), now));
            self.actions.push_back(Action::Publish(self.report.clone()));
        }
    }

    /// Whether a start without a time limit, or a stop, has kept the service down for long.
    fn is_slow(&self, now: Duration) -> bool {
        let is_unlimited = match self.report.state {
            State::Starting => {
                matches!(self.phase, Phase::Starting(_)) && self.definition.start_timeout.is_none()
            }
            state => state == State::Stopping,
        };
        is_unlimited && self.busy_since + SLOW_AFTER <= now
    }

    fn state(&self, now: Duration) -> State {
        match &self.phase {
            Phase::Starting(_) => State::Starting,
            Phase::Running(_) => State::Running,
            Phase::Stopping(_) if self.stuck_since().is_some() => State::Stuck,
            // The first cleanup is no change of state.
            Phase::Stopping(_) if !self.is_queued => State::Offline,
            Phase::Stopping(_) => State::Stopping,
            Phase::Exited => State::Offline,
            Phase::Idle if self.is_terminating => State::Offline,
            Phase::Idle if self.placement.is_in_maintenance() => State::Maintenance,
            Phase::Idle if self.unready_reason.is_some() => State::Unready,
            Phase::Idle if now < self.retry_at => State::Failed,
            // It waits for a fresh renewal, to restart.
            Phase::Idle if self.held.is_some_and(|it| it.token == self.report.token) => {
                State::Starting
            }
            Phase::Idle => State::Standby,
        }
    }
}

impl Step {
    /// The step that is stopped after the resource with this index.
    fn before(index: usize) -> Self {
        index.checked_sub(1).map_or(Self::Guard, Self::Resource)
    }

    /// The index of the resource that is started next.
    const fn next(self) -> usize {
        match self {
            Self::Guard => 0,
            Self::Resource(index) => index + 1,
        }
    }
}

/// Keeps a report within one datagram.
fn shorten(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    line[..line.floor_char_boundary(200)].to_owned()
}

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
const SLOW_AFTER: Duration = Duration::from_secs(60);
/// The longest timeout that a Raspberry Pi's watchdog accepts.
const IDLE_WATCHDOG_SECONDS: u32 = 15;
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(3);
