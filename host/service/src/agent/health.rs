//! Judges the health of a running service.

use std::time::Duration;

use super::Step;
use crate::{Check, Health};

/// The checks and inspections of one run.
#[derive(Debug)]
pub(super) struct Monitor {
    check: Option<Check>,
    /// When the start period began.
    started: Duration,
    /// `None` while a check runs.
    check_at: Option<Duration>,
    /// How long the first check took to pass, which ends the start period.
    passed_after: Option<Duration>,
    /// After a restart for a failed check, the time by which a check must have passed.
    second_chance: Option<Duration>,
    /// Whether the last check failed after that time.
    is_overdue: bool,
    /// Counted failures in a row.
    failures: u32,
    /// All failures in a row, also those in the start period.
    streak: u32,
    /// Why the last check failed.
    problem: Option<String>,
    /// Where a restart must begin because a resource has stopped, and which that is.
    fault: Option<(Step, String)>,
}

impl Monitor {
    pub(super) const fn new(
        check: Option<Check>,
        second_chance: Option<Duration>,
        now: Duration,
    ) -> Self {
        Self {
            check,
            started: now,
            check_at: Some(now),
            passed_after: None,
            second_chance,
            is_overdue: false,
            failures: 0,
            streak: 0,
            problem: None,
            fault: None,
        }
    }

    /// Replaces the check. A new probe gets the start period, in case it is mistaken.
    pub(super) fn define(&mut self, check: Option<Check>, now: Duration) {
        if check.as_ref().map(|it| &it.probe) == self.check.as_ref().map(|it| &it.probe) {
            (self.check, self.check_at) = (check, Some(now));
        } else {
            *self = Self { fault: self.fault.take(), ..Self::new(check, None, now) };
        }
    }

    /// Whether a check is due. If so, it counts as running.
    pub(super) fn begin_check(&mut self, now: Duration) -> bool {
        self.check.is_some() && self.check_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) fn on_check(&mut self, outcome: Result<(), String>, now: Duration) {
        let Some(check) = &self.check else { return };
        let age = now.saturating_sub(self.started);
        self.passed_after = self.passed_after.or(outcome.is_ok().then_some(age));
        let has_passed = self.passed_after.is_some();
        self.is_overdue = !has_passed && self.second_chance.is_some_and(|limit| limit <= age);
        let counts = has_passed || check.start_period <= age;
        self.failures =
            if outcome.is_err() && counts { self.failures.saturating_add(1) } else { 0 };
        self.streak = if outcome.is_err() { self.streak.saturating_add(1) } else { 0 };
        self.problem = outcome.err().map(|why| format!("the check has failed: {why}"));
        self.check_at = Some(now + check.interval);
    }

    pub(super) fn on_inspection(&mut self, fault: Option<(Step, String)>) {
        self.fault = fault;
    }

    /// Restarts the start period if the service is failing.
    pub(super) fn excuse(&mut self, now: Duration) {
        if self.problem().is_some() {
            (self.started, self.passed_after, self.failures) = (now, None, 0);
            (self.second_chance, self.is_overdue) = (None, false);
            self.streak = 0;
        }
    }

    /// Why the service counts as failed, if it does, and the step at fault if that is known.
    pub(super) fn failure(&self) -> Option<(Option<Step>, String)> {
        if let Some((step, why)) = &self.fault {
            return Some((Some(*step), why.clone()));
        }
        let is_over = self.check.as_ref().is_some_and(|check| self.failures >= check.failures);
        self.problem.clone().filter(|_| is_over || self.is_overdue).map(|why| (None, why))
    }

    /// Why the check fails, if it has done so often enough, whatever the start period.
    pub(super) fn failing_check(&self) -> Option<String> {
        let is_over = self.check.as_ref().is_some_and(|check| self.streak >= check.failures);
        self.problem.clone().filter(|_| is_over)
    }

    /// How long a restart may take, if the service was healthy and only its check has failed.
    ///
    /// The last start shows what is normal. After a crash, recovery may take much longer.
    pub(super) fn second_chance(&self) -> Option<Duration> {
        let usual = self.passed_after.map(|usual| 2 * usual + RESTART_MARGIN);
        usual.or(self.second_chance).filter(|_| self.fault.is_none())
    }

    /// Whether it has run well for long enough that earlier failures are forgotten.
    pub(super) fn is_stable(&self, now: Duration) -> bool {
        matches!(self.health(), Health::Healthy | Health::Unchecked) && self.started + STABLE <= now
    }

    pub(super) const fn health(&self) -> Health {
        match &self.check {
            _ if self.fault.is_some() || self.failures > 0 => Health::Failing,
            None => Health::Unchecked,
            Some(_) if self.passed_after.is_some() => Health::Healthy,
            Some(_) => Health::Pending,
        }
    }

    /// Its problem, or else that no check has ended yet.
    pub(super) fn doubt(&self) -> Option<&str> {
        self.problem()
            .or((self.health() == Health::Pending).then_some("the check has not passed yet"))
    }

    pub(super) fn problem(&self) -> Option<&str> {
        self.fault.as_ref().map(|(_, why)| why.as_str()).or(self.problem.as_deref())
    }
}

const STABLE: Duration = Duration::from_secs(60);
const RESTART_MARGIN: Duration = Duration::from_secs(3);
