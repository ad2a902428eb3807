//! Judges the health of a running service.

use std::time::Duration;

use crate::{Check, Health};

/// The checks and inspections of one run.
#[derive(Debug)]
pub(super) struct Monitor {
    check: Option<Check>,
    /// When the start period began.
    started: Duration,
    /// `None` while a check runs.
    check_at: Option<Duration>,
    /// Whether a check has passed, which ends the start period.
    has_passed: bool,
    /// Counted failures in a row.
    failures: u32,
    /// Why the last check failed.
    problem: Option<String>,
    /// Which resource has stopped.
    fault: Option<String>,
}

impl Monitor {
    pub(super) const fn new(check: Option<Check>, now: Duration) -> Self {
        Self {
            check,
            started: now,
            check_at: Some(now),
            has_passed: false,
            failures: 0,
            problem: None,
            fault: None,
        }
    }

    /// Whether a check is due. If so, it counts as running.
    pub(super) fn begin_check(&mut self, now: Duration) -> bool {
        self.check.is_some() && self.check_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) fn on_check(&mut self, outcome: Result<(), String>, now: Duration) {
        let Some(check) = &self.check else { return };
        self.has_passed |= outcome.is_ok();
        let counts = self.has_passed || self.started + check.start_period.0 <= now;
        self.failures =
            if outcome.is_err() && counts { self.failures.saturating_add(1) } else { 0 };
        self.problem = outcome.err().map(|why| format!("the check has failed: {why}"));
        self.check_at = Some(now + check.interval.0);
    }

    pub(super) fn on_inspection(&mut self, outcome: Result<(), String>) {
        self.fault = outcome.err();
    }

    /// Restarts the start period if the service is failing.
    pub(super) fn excuse(&mut self, now: Duration) {
        if self.problem().is_some() {
            (self.started, self.has_passed, self.failures) = (now, false, 0);
        }
    }

    /// Why the service counts as failed, if it does.
    pub(super) fn failure(&self) -> Option<String> {
        let is_over = self.check.as_ref().is_some_and(|check| self.failures >= check.failures);
        self.fault.clone().or_else(|| self.problem.clone().filter(|_| is_over))
    }

    /// Whether it has run well for long enough that earlier failures are forgotten.
    pub(super) fn is_stable(&self, now: Duration) -> bool {
        matches!(self.health(), Health::Healthy | Health::Unchecked) && self.started + STABLE <= now
    }

    pub(super) const fn health(&self) -> Health {
        match &self.check {
            _ if self.fault.is_some() || self.failures > 0 => Health::Failing,
            None => Health::Unchecked,
            Some(_) if self.has_passed => Health::Healthy,
            Some(_) => Health::Pending,
        }
    }

    pub(super) fn problem(&self) -> Option<&str> {
        self.fault.as_deref().or(self.problem.as_deref())
    }
}

const STABLE: Duration = Duration::from_secs(60);
