//! Decides whether to reset a machine whose service does not stop, although its lock is valid.
//!
//! Nothing can run twice then, so a reset serves only to let another machine take over.

use std::time::Duration;

use super::Agent;
use crate::cause::{NO_MAJORITY, RESET, WAS_RESET};

/// The state of the escalation from a failing stop to a reset.
#[derive(Debug, Default)]
pub(super) struct Reset {
    /// The cluster's objection to a reset, if any, and when that was checked.
    objection: Option<(Option<&'static str>, Duration)>,
    /// The announced time of the reset.
    due: Option<Duration>,
    /// Once the reset is due: the report's earlier values, in case it is cancelled.
    replaced: Option<Departure>,
}

#[derive(Debug)]
struct Departure {
    left: Option<String>,
    has_failed: bool,
}

impl Agent {
    pub(super) fn on_objection(&mut self, objection: Option<&'static str>, now: Duration) {
        self.reset.objection = Some((objection, now));
    }

    /// Whether the watchdog is to be starved. The store must have the decision first, since that
    /// keeps the same failure from resetting another machine.
    pub(super) fn is_resetting(&self) -> bool {
        let stored = self.placement.view().and_then(|it| it.reports.get(self.placement.machine()));
        self.is_reset_due() && stored.is_some_and(|stored| stored.last_reset == self.report.token)
    }

    pub(super) const fn is_reset_due(&self) -> bool {
        self.reset.replaced.is_some()
    }

    /// Announces, begins or cancels a reset.
    pub(super) fn decide_reset(&mut self, now: Duration, date: Duration) {
        let is_fenced = self.definition.watchdog.is_some() && self.held.is_some();
        let Some(since) = self.stuck_since().filter(|_| is_fenced) else {
            self.reset.objection = None;
            return self.cancel_reset(None);
        };
        if let Some(why) = self.why_not_to_reset(now) {
            return self.cancel_reset(Some(why));
        }
        if self.reset.objection.is_none() {
            return self.cancel_reset(None);
        }
        let due = *self.reset.due.get_or_insert((since + STOP_RETRY_PERIOD).max(now + MIN_NOTICE));
        self.report.no_reset = None;
        self.report.reset_at.get_or_insert((date + due.saturating_sub(now)).as_secs());
        if due <= now && self.reset.replaced.is_none() {
            let left = self.report.left.replace(RESET.to_owned());
            self.reset.replaced = Some(Departure { left, has_failed: self.has_failed });
            self.has_failed = true;
            self.report.last_reset = self.report.token;
        }
    }

    /// `last_reset` stays, because the device may fire before it is fed again.
    pub(super) fn cancel_reset(&mut self, why: Option<&str>) {
        self.reset.due = None;
        self.report.reset_at = None;
        self.report.no_reset = why.map(str::to_owned);
        if let Some(Departure { left, has_failed }) = self.reset.replaced.take() {
            self.report.left = left;
            self.has_failed = has_failed;
        }
    }

    fn why_not_to_reset(&self, now: Duration) -> Option<&'static str> {
        let all = self.placement.view().into_iter().flat_map(|view| view.reports.values());
        let mut earlier = all
            .chain([&self.report])
            .map(|it| it.last_reset)
            .filter(|turn| *turn != self.report.token);
        if self.placement.is_paused() {
            Some("the service is in maintenance")
        } else if earlier.any(|turn| turn > self.report.last_stop) {
            Some(WAS_RESET)
        } else if !self.placement.has_standby() {
            Some("no other machine is ready")
        } else {
            let (objection, at) = self.reset.objection?;
            objection.or((at + OBJECTION_TTL < now).then_some(NO_MAJORITY))
        }
    }
}

/// How long a stop that fails is repeated before anything else is tried.
const STOP_RETRY_PERIOD: Duration = Duration::from_secs(90);
/// The least time between the announcement and the reset.
const MIN_NOTICE: Duration = Duration::from_secs(30);
/// How long a check of the cluster stays valid.
const OBJECTION_TTL: Duration = Duration::from_secs(15);
