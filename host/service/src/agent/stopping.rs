//! Stops the resources in reverse, for a handover or a local restart, and repeats what fails.

use std::time::Duration;

use super::{Action, Agent, Phase, Step, shorten};

/// The progress of a stop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    step: Step,
    /// For a local restart, the last step to stop and the first to start again.
    restart_from: Option<Step>,
    /// The resource whose start has failed and that has not stopped since, and when its latest
    /// start ended.
    failed_start: Option<(Step, Duration)>,
    /// When that start was repeated, while it is in progress.
    starting_since: Option<Duration>,
    /// When it first failed.
    stuck_since: Option<Duration>,
    /// When the last attempt failed, unless another is in progress.
    failed_at: Option<Duration>,
    /// Whether the last attempt was an [`Action::Restore`] that has not failed.
    is_restored: bool,
}

impl Stop {
    pub(super) fn follow_failed_start(&mut self, step: Step, now: Duration) {
        self.failed_start = (step != Step::Guard).then_some((step, now));
    }

    /// Nothing may start again before the guard has.
    pub(super) fn lose_guard(&mut self) {
        self.restart_from = self.restart_from.and(Some(Step::Guard));
        self.failed_start = None;
    }
}

impl Agent {
    /// Stops the steps, started or not, since a start that failed may have left something.
    pub(super) fn stop(&mut self, restart_from: Option<Step>, now: Duration) {
        self.busy_since = now;
        self.try_stop(Stop {
            step: Step::Guard,
            restart_from,
            failed_start: None,
            starting_since: None,
            stuck_since: None,
            failed_at: None,
            is_restored: false,
        });
    }

    pub(super) const fn stuck_since(&self) -> Option<Duration> {
        match &self.phase {
            Phase::Stopping(stop) => stop.stuck_since,
            _ => None,
        }
    }

    /// Whether it has yet to leave the units of a stuck service to the operator.
    pub(super) fn still_controls_units(&self, now: Duration) -> bool {
        let Phase::Stopping(stop) = &self.phase else { return false };
        let is_suspended = stop.is_restored && stop.failed_at.is_some();
        stop.stuck_since.is_some() && self.may_suspend_retries(now) && !is_suspended
    }

    /// During maintenance a stop is not repeated, unless the lock or the agent is about to end.
    fn may_suspend_retries(&self, now: Duration) -> bool {
        self.placement.is_paused() && !self.is_terminating && self.lapse_reason(now).is_none()
    }

    pub(super) fn on_stopped(&mut self, stop: Stop, outcome: Result<(), String>, now: Duration) {
        // With a watchdog, giving the lock up in doubt would reset the machine unannounced.
        let keeps_lock = self.is_in_doubt
            && self.definition.watchdog.is_some()
            && self.lapse_reason(now).is_none();
        match (outcome, stop.step) {
            // Even a start that has failed may have left something to stop.
            _ if stop.starting_since.is_some() => self.end_repeated_start(stop, now),
            (Err(why), _) => self.on_failed_stop(Stop { is_restored: false, ..stop }, &why, now),
            (Ok(()), _) if stop.is_restored => {
                self.phase = Phase::Stopping(Stop { failed_at: Some(now), ..stop });
            }
            (Ok(()), Step::Guard) if keeps_lock => {
                self.on_failed_stop(
                    stop,
                    "the end of its command cannot be confirmed: reboot this machine",
                    now,
                );
            }
            (Ok(()), Step::Guard) => {
                self.phase = Phase::Idle;
                self.cancel_reset(None);
                if self.has_run {
                    self.report.last_stop = self.report.token;
                }
                if stop.restart_from.is_none() || self.is_in_doubt {
                    self.release();
                }
            }
            (Ok(()), Step::Resource(index)) => self.continue_stop(stop, index, now),
        }
    }

    /// Repeats a stop that has failed, when that is due.
    pub(super) fn retry_stop(&mut self, stop: Stop, now: Duration) {
        let has_lapsed = self.lapse_reason(now).is_some();
        if let Some(since) = stop.starting_since {
            if has_lapsed
                || since + self.definition.start_timeout.unwrap_or(REPEATED_START_LIMIT) <= now
            {
                self.end_repeated_start(stop, now);
            }
            return;
        }
        let (Some(since), Some(failed_at)) = (stop.stuck_since, stop.failed_at) else { return };
        let pause = match has_lapsed {
            true => MIN_PAUSE,
            false => (failed_at.saturating_sub(since) / 10).clamp(MIN_PAUSE, MAX_PAUSE),
        };
        if self.may_suspend_retries(now) {
            if !stop.is_restored && failed_at + MIN_PAUSE <= now {
                self.phase = Phase::Stopping(Stop { is_restored: true, failed_at: None, ..stop });
                self.actions.push_back(Action::Restore);
            }
        } else if self.may_repeat_start(stop, now) {
            self.phase = Phase::Stopping(Stop { starting_since: Some(now), ..stop });
            self.actions.push_back(Action::Start(stop.step));
        } else if stop.is_restored || failed_at + pause <= now {
            self.try_stop(stop);
        }
    }

    /// Many stop commands fail when nothing runs, so after a failed start only a start lets them
    /// succeed. The service stays stuck meanwhile, and a reset is not put off.
    fn may_repeat_start(&self, stop: Stop, now: Duration) -> bool {
        stop.failed_start.is_some_and(|(step, at)| step == stop.step && at + START_PAUSE <= now)
            && !stop.is_restored
            && self.deadlines().is_some_and(|deadlines| now < deadlines.start)
            && !(self.is_reset_due() || self.is_in_doubt || self.placement.is_paused())
    }

    fn end_repeated_start(&mut self, stop: Stop, now: Duration) {
        let failed_start = stop.failed_start.map(|(step, _)| (step, now));
        self.try_stop(Stop { failed_start, starting_since: None, ..stop });
    }

    fn continue_stop(&mut self, mut stop: Stop, stopped: usize, now: Duration) {
        if stop.restart_from == Some(stop.step) {
            self.cancel_reset(None);
            match self.reason_to_leave(now) {
                None if !self.is_in_doubt => return self.begin_start(stop.step, now),
                why => self.report.left = why.as_deref().map(shorten),
            }
            stop.restart_from = None;
        }
        stop.failed_start.take_if(|(step, _)| *step == stop.step);
        stop.step = Step::before(stopped);
        self.phase = Phase::Stopping(stop);
        self.actions.push_back(Action::Stop(stop.step));
    }

    fn try_stop(&mut self, stop: Stop) {
        let step = Step::before(self.definition.resources.len());
        self.phase = Phase::Stopping(Stop { step, failed_at: None, is_restored: false, ..stop });
        self.actions.retain(|action| !matches!(action, Action::Start(_) | Action::Check));
        self.actions.push_back(Action::Stop(step));
    }

    fn on_failed_stop(&mut self, stop: Stop, why: &str, now: Duration) {
        let stuck_since = stop.stuck_since.or(Some(now));
        self.phase = Phase::Stopping(Stop { stuck_since, failed_at: Some(now), ..stop });
        self.report.problem = Some(shorten(why));
    }
}

/// The delay between attempts to stop grows from this to `MAX_PAUSE`.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The pause before a failed start is repeated. It is shorter than the notice of a reset.
const START_PAUSE: Duration = Duration::from_secs(20);
/// How long such a start may take, if the service has no limit of its own.
const REPEATED_START_LIMIT: Duration = Duration::from_secs(90);
