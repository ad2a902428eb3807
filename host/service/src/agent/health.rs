//! Judges the health of a running service.

use std::collections::BTreeMap;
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
    all_failures: u32,
    /// Why the last check failed.
    problem: Option<String>,
    /// Where a restart must begin because a resource has stopped, and which that is.
    fault: Option<(Step, String)>,
    /// The counted crashes in a row of each container, and the time of its latest crash.
    crashes: BTreeMap<String, (u32, Duration)>,
    /// The latest crash, until its container has stayed up for a while.
    crash: Option<Crash>,
    /// The end of the start period that a first crash has begun.
    recovers_until: Duration,
    /// Whether no check has passed in that period.
    is_recovering: bool,
    /// Whether no check has passed since that crash. Another one then begins no new period.
    is_unproven: bool,
}

/// The end of a container that was then started again.
#[derive(Debug)]
struct Crash {
    step: Step,
    why: String,
    at: Duration,
    /// How many in a row have counted.
    count: u32,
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
            all_failures: 0,
            problem: None,
            fault: None,
            crashes: BTreeMap::new(),
            crash: None,
            recovers_until: Duration::ZERO,
            is_recovering: false,
            is_unproven: false,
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
        self.is_recovering &= outcome.is_err() && now < self.recovers_until;
        self.is_unproven &= outcome.is_err();
        let is_late = self.second_chance.is_some_and(|limit| limit <= age);
        self.is_overdue = !self.is_recovering && !has_passed && is_late;
        let counts = !self.is_recovering && (has_passed || check.start_period <= age);
        self.failures =
            if outcome.is_err() && counts { self.failures.saturating_add(1) } else { 0 };
        self.all_failures = if outcome.is_err() { self.all_failures.saturating_add(1) } else { 0 };
        self.problem = outcome.err().map(|why| format!("the check has failed: {why}"));
        self.check_at = Some(now + check.interval);
    }

    pub(super) fn on_inspection(&mut self, fault: Option<(Step, String)>) {
        self.fault = fault;
    }

    pub(super) fn on_crash(
        &mut self,
        step: Step,
        container: &str,
        period: Duration,
        now: Duration,
    ) {
        if self.crash_loop().is_some() {
            return;
        }
        // A database's recovery can be slow, and its application may crash until that is over.
        if self.crash.is_none() && !self.crashes.contains_key(container) && !self.is_unproven {
            (self.recovers_until, self.is_recovering) = (now + period, true);
            self.is_unproven = self.check.is_some();
            (self.failures, self.is_overdue) = (0, false);
        }
        let counts = self.recovers_until <= now;
        let count = self.crashes.get(container).map_or(0, |(count, _)| *count) + u32::from(counts);
        self.crashes.insert(container.to_owned(), (count, now));
        let what = if count < MAX_CRASHES {
            "has crashed"
        } else {
            "keeps crashing beyond --start-period"
        };
        self.crash =
            Some(Crash { step, why: format!("the container {container} {what}"), at: now, count });
    }

    /// Forgets the crashes of containers that have stayed up since.
    pub(super) fn forget_crashes(&mut self, now: Duration) {
        self.crash.take_if(|crash| crash.at + RECOVERED_AFTER <= now);
        self.crashes.retain(|_, (_, at)| now < *at + STABLE_AFTER);
    }

    fn crash_loop(&self) -> Option<&Crash> {
        self.crash.as_ref().filter(|crash| crash.count >= MAX_CRASHES)
    }

    /// Restarts the start period if the service is failing.
    pub(super) fn restart_grace(&mut self, now: Duration) {
        if self.problem().is_some() {
            (self.started, self.passed_after, self.failures) = (now, None, 0);
            (self.second_chance, self.is_overdue) = (None, false);
            (self.all_failures, self.is_unproven) = (0, false);
            self.crashes.clear();
            self.crash = None;
        }
    }

    /// Why the service counts as failed, if it does, and the step at fault if that is known.
    pub(super) fn failure(&self) -> Option<(Option<Step>, String)> {
        if let Some((step, why)) = &self.fault {
            return Some((Some(*step), why.clone()));
        }
        if let Some(crash) = self.crash_loop() {
            return Some((Some(crash.step), crash.why.clone()));
        }
        let is_at_threshold =
            self.check.as_ref().is_some_and(|check| self.failures >= check.failures);
        self.problem.clone().filter(|_| is_at_threshold || self.is_overdue).map(|why| (None, why))
    }

    /// Why the check fails, if it has done so often enough, whatever the start period.
    pub(super) fn failing_check(&self) -> Option<String> {
        let is_at_threshold =
            self.check.as_ref().is_some_and(|check| self.all_failures >= check.failures);
        self.problem.clone().filter(|_| is_at_threshold)
    }

    /// How long a restart may take, if the service was healthy and only its check has failed.
    ///
    /// The last start shows what is normal. After a crash, recovery may take much longer.
    pub(super) fn second_chance(&self) -> Option<Duration> {
        let usual = self.passed_after.map(|usual| 2 * usual + RESTART_MARGIN);
        usual.or(self.second_chance).filter(|_| self.fault.is_none() && self.crash_loop().is_none())
    }

    /// Whether it has run well for long enough that earlier failures are forgotten.
    pub(super) fn is_stable(&self, now: Duration) -> bool {
        matches!(self.health(), Health::Healthy | Health::Unchecked)
            && self.crashes.is_empty()
            && self.started + STABLE_AFTER <= now
    }

    pub(super) fn health(&self) -> Health {
        let has_crashed = self.crash.as_ref().is_some_and(|crash| crash.count > 0);
        match &self.check {
            _ if self.fault.is_some() || self.failures > 0 || has_crashed => Health::Failing,
            _ if self.crash.is_some() => Health::Pending,
            None => Health::Unchecked,
            Some(_) if self.passed_after.is_some() && self.problem.is_none() => Health::Healthy,
            Some(_) => Health::Pending,
        }
    }

    /// Its problem, or else that no check has ended yet.
    pub(super) fn standby_problem(&self) -> Option<&str> {
        self.problem()
            .or((self.health() == Health::Pending).then_some("the check has not passed yet"))
    }

    pub(super) fn problem(&self) -> Option<&str> {
        let (fault, crash) = (self.fault.as_ref(), self.crash.as_ref());
        fault
            .map(|(_, why)| why)
            .or(crash.map(|crash| &crash.why))
            .or(self.problem.as_ref())
            .map(String::as_str)
    }
}

const STABLE_AFTER: Duration = Duration::from_secs(60);
const RESTART_MARGIN: Duration = Duration::from_secs(3);
/// A container that has run this long has started well, as for Docker.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);
const MAX_CRASHES: u32 = 3;
