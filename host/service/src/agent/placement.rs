//! Decides where a service should run.
//!
//! The lock's queue is first come, first served, and holds exactly the machines that are ready. To
//! move the service, each machine ahead of the target gives up its place and queues again.

use std::time::Duration;

use crate::cause::{BY_REQUEST, FAILBACK, MAINTENANCE};
use crate::report::Fitness;
use crate::summary::departure;
use crate::{Definition, Report, State, View};

/// One machine's knowledge of the others.
#[derive(Debug)]
pub(super) struct Placement {
    machine: String,
    prefer: Option<String>,
    failback: Option<Duration>,
    digest: String,
    view: Option<View>,
    first_view_at: Duration,
    /// After the service's maintenance, the time by which the standbys should be back in line.
    standbys_due: Duration,
    /// Since when the preferred machine has been in line, and fit.
    preferred_since: Option<Duration>,
    /// Until then, this machine does not yield again, since the other one may disagree and pass the
    /// lock back.
    no_yield_until: Duration,
    /// The last order whose target was seen to get the lock.
    completed_order: Option<u64>,
    /// During a turn, the token of this machine's turn before it.
    turn: Option<u64>,
    /// Whether this turn was ordered, which overrides failback.
    is_pinned: bool,
}

impl Placement {
    pub(super) fn new(machine: &str, definition: &Definition) -> Self {
        let mut placement = Self {
            machine: machine.to_owned(),
            prefer: None,
            failback: None,
            digest: String::new(),
            view: None,
            first_view_at: Duration::ZERO,
            standbys_due: Duration::ZERO,
            preferred_since: None,
            no_yield_until: Duration::ZERO,
            completed_order: None,
            turn: None,
            is_pinned: false,
        };
        placement.define(definition);
        placement
    }

    pub(super) fn define(&mut self, definition: &Definition) {
        let prefer = definition.prefer.clone().filter(|prefer| *prefer != self.machine);
        if prefer != self.prefer {
            (self.prefer, self.preferred_since) = (prefer, None);
        }
        (self.failback, self.digest) = (definition.failback, definition.digest());
    }

    pub(super) fn machine(&self) -> &str {
        &self.machine
    }

    pub(super) const fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    pub(super) fn on_view(&mut self, view: View, now: Duration) {
        if self.view.is_none() {
            self.first_view_at = now;
        }
        if view.line.iter().any(|machine| *machine != self.machine) {
            self.standbys_due = Duration::ZERO;
        } else if self.is_paused() && self.turn.is_some() && view.reports.len() > 1 {
            self.standbys_due = now + REQUEUE_TIMEOUT;
        }
        let is_queued = self.preferred(&view).is_some_and(|prefer| view.is_in_line(prefer));
        self.preferred_since = is_queued.then(|| self.preferred_since.unwrap_or(now));
        if let Some(order) = view.order.as_ref().filter(|it| view.holder() == Some(&it.to)) {
            self.completed_order = Some(order.id);
        }
        self.view = Some(view);
        self.is_pinned |= self.turn.is_some() && self.is_ordered_here();
    }

    pub(super) fn begin_turn(&mut self, earlier_token: u64) {
        (self.turn, self.is_pinned) = (Some(earlier_token), self.is_ordered_here());
    }

    pub(super) fn end_turn(&mut self) {
        self.turn = None;
        // When it queues again, it is behind every machine in this view.
        if let Some(view) = &mut self.view {
            view.line.retain(|machine| *machine != self.machine);
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.view.as_ref().is_some_and(|view| view.is_paused)
    }

    pub(super) fn is_in_maintenance(&self) -> bool {
        self.view.as_ref().is_some_and(|it| it.is_paused || it.drained.contains(&self.machine))
    }

    pub(super) fn may_queue(&self, now: Duration) -> bool {
        // When all machines come up together, the preferred one gets a head start.
        let is_early = self.prefer.is_some() && now < self.first_view_at + HEAD_START;
        let Some(view) = &self.view else { return false };
        // A holder that failed during maintenance must not queue ahead of the standbys.
        let awaits_standby = self.turn.is_none() && now < self.standbys_due;
        !self.is_in_maintenance() && !awaits_standby && (!is_early || !view.line.is_empty())
    }

    pub(super) fn has_standby(&self) -> bool {
        self.behind().next().is_some()
    }

    /// Whether a standby with the same definition reports no problem with its check.
    pub(super) fn has_passing_standby(&self) -> bool {
        let mut reports =
            self.behind().filter_map(|machine| self.view.as_ref()?.reports.get(machine));
        reports.any(|report| {
            report.state == State::Standby
                && report.problem.is_none()
                && report.digest == self.digest
        })
    }

    /// Whether a lock that was just granted should be passed on without a start.
    pub(super) fn must_yield(&mut self, now: Duration) -> bool {
        let Some(view) = self.view.as_ref().filter(|_| !self.is_ordered_here()) else {
            return false;
        };
        if let Some(target) = self.ordered_target() {
            return self.behind().any(|it| it == target);
        }
        let Some(best) = self.behind().map(|it| view.fitness(it)).max() else { return false };
        let preferred = self.preferred(view).filter(|prefer| self.behind().any(|it| it == *prefer));
        let agrees = |machine| view.reports.get(machine).is_none_or(|it| it.digest == self.digest);
        if preferred.is_some_and(agrees) {
            return true;
        }
        let yields = (preferred.is_some() || best > view.fitness(&self.machine))
            && self.no_yield_until <= now;
        if yields {
            self.no_yield_until = now + YIELD_COOLDOWN;
        }
        yields
    }

    /// Why the holder should hand over, if it should and another machine is ready.
    pub(super) fn reason_to_move(&self, now: Duration) -> Option<&'static str> {
        let is_ready = |target: &str| self.behind().any(|machine| machine == target);
        let is_target =
            |target: &str| self.view.iter().flat_map(View::targets).any(|it| it == target);
        let has_waited = self.preferred_since.zip(self.failback).is_some_and(|(a, b)| a + b <= now);
        if self.ordered_target().is_some_and(is_ready) {
            Some(BY_REQUEST)
        } else if self.is_in_maintenance() && self.behind().any(is_target) {
            Some(MAINTENANCE)
        } else if has_waited && !self.is_pinned && self.prefer.as_deref().is_some_and(is_ready) {
            Some(FAILBACK)
        } else {
            None
        }
    }

    /// Why the service came here for the turn with this token, if it came from another machine.
    pub(super) fn cause(&self, token: u64) -> Option<String> {
        let earlier = self.turn?;
        let reports = self.view.as_ref()?.reports.iter();
        let between = reports.filter(|(_, report)| earlier < report.token && report.token < token);
        between.max_by_key(|(_, report)| report.token).map(|(name, it)| departure(name, it))
    }

    /// The preferred machine, if it is fit, and has not sent the service away under another definition.
    fn preferred(&self, view: &View) -> Option<&str> {
        let is_suited = |report: &Report| {
            let prefers_another = report.digest != self.digest && report.has_failed_back();
            report.fitness() == Fitness::Fit && !prefers_another
        };
        self.prefer.as_deref().filter(|prefer| view.reports.get(*prefer).is_none_or(is_suited))
    }

    /// The ready machines behind this one. Those ahead of a holder are gone.
    fn behind(&self) -> impl Iterator<Item = &str> {
        self.view.iter().flat_map(|view| {
            let line = view.line.iter().skip_while(|it| **it != self.machine);
            let others = line.filter(|it| **it != self.machine && !view.drained.contains(*it));
            others.map(String::as_str)
        })
    }

    fn ordered_target(&self) -> Option<&str> {
        let order = self.view.as_ref()?.order.as_ref()?;
        (self.completed_order != Some(order.id)).then_some(&order.to)
    }

    fn is_ordered_here(&self) -> bool {
        self.view.as_ref().and_then(|it| it.order.as_ref()).is_some_and(|it| it.to == self.machine)
    }
}

const HEAD_START: Duration = Duration::from_secs(1);
const YIELD_COOLDOWN: Duration = Duration::from_secs(10);
const REQUEUE_TIMEOUT: Duration = Duration::from_secs(5);
