//! Tells the log, systemd and the hook about changes of state.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use coracle_service::{Health, Report, State, View};

use super::{Inbox, Input, SharedDefinition, say, spawn};
use crate::os::thread::JoinHandle;
use crate::service::shell;
use crate::service::site::Site;
use crate::system::notify::Notifier;

/// The last announcement, and the thread that runs the hook.
pub struct Announcer {
    service: String,
    notifier: Notifier,
    /// When systemd's watchdog was last pinged.
    last_ping: Instant,
    last: Change,
    /// The token of the last turn in which the service has come up.
    settled_token: u64,
    /// Why the service came here. It may be corrected when the last holder's report arrives.
    cause: Arc<Mutex<String>>,
    has_conflict: bool,
    /// The last announcement of a reset, and the last reason against one.
    reset_at: Option<u64>,
    no_reset: Option<String>,
    hooks: SyncSender<Change>,
    thread: JoinHandle<()>,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Change {
    state: State,
    health: Health,
    reason: String,
    /// When it happened, if the service is just coming to this machine.
    arrival: Option<Instant>,
}

impl Announcer {
    pub fn new(site: &Site, shared: SharedDefinition, inbox: Inbox) -> io::Result<Self> {
        let (hooks, changes) = sync_channel::<Change>(MAX_HOOKS);
        let cause = Arc::new(Mutex::new(String::new()));
        let (Site { service, machine, .. }, latest) = (site.clone(), Arc::clone(&cause));
        let thread = spawn("hook", move || {
            for mut change in changes {
                let Some(hook) = shared.get().on_change else { continue };
                if let Some(at) = change.arrival {
                    thread::sleep(CAUSE_DELAY.saturating_sub(at.elapsed()));
                    change.reason =
                        sanitized(&latest.lock().unwrap_or_else(PoisonError::into_inner));
                }
                let variables = [
                    ("CORACLE_SERVICE", service.clone()),
                    ("CORACLE_MACHINE", machine.clone()),
                    ("CORACLE_STATE", change.state.to_string()),
                    ("CORACLE_HEALTH", change.health.to_string()),
                    ("CORACLE_REASON", change.reason),
                ];
                let failure = shell::run(&hook, &variables, HOOK_TIMEOUT).err().map(|why| {
                    format!("the command of --on-change has failed when {}: {why}", change.state)
                });
                failure.iter().for_each(|failure| say(&service, failure));
                inbox.send(Input::Hook(failure));
            }
        })?;
        let notifier = Notifier::new();
        // A service manager must not wait for the lock, which may be another machine's for days.
        notifier.tell("READY=1");
        Ok(Self {
            service: site.service.clone(),
            notifier,
            last_ping: Instant::now(),
            last: Change::default(),
            settled_token: 0,
            cause,
            has_conflict: false,
            reset_at: None,
            no_reset: None,
            hooks,
            thread,
        })
    }

    /// Announces the report if its state or health has changed, and pings systemd's watchdog.
    pub fn update(&mut self, report: &Report) {
        if self.notifier.watchdog().is_some_and(|interval| self.last_ping.elapsed() >= interval) {
            self.last_ping = Instant::now();
            self.notifier.tell("WATCHDOG=1");
        }
        if let Some(cause) = &report.cause {
            self.cause.lock().unwrap_or_else(PoisonError::into_inner).clone_from(cause);
        }
        let state = report.state;
        let health = if state == State::Running { report.health } else { Health::Unchecked };
        if (state, health) == (self.last.state, self.last.health) {
            return;
        }
        let left = report.left.as_ref().filter(|_| state == State::Stopping);
        let reason = left.or(report.problem.as_ref()).cloned().unwrap_or_default();
        let mut line = state.to_string();
        line.extend((health != Health::Unchecked).then(|| format!(", {health}")));
        line.extend((!reason.is_empty()).then(|| format!(": {reason}")));
        say(&self.service, &line);
        self.notifier.show(&line);
        let is_arriving = matches!(state, State::Starting | State::Running)
            && reason.is_empty()
            && report.token != self.settled_token;
        if state == State::Running && health != Health::Pending {
            self.settled_token = report.token;
        }
        self.last = Change { state, health, reason, arrival: is_arriving.then(Instant::now) };
        if self.hooks.try_send(self.last.clone()).is_err() {
            say(&self.service, "--on-change misses this change: its earlier runs have not ended");
        }
    }

    /// Logs that a reset is coming, or is not. `date` is the time since 1970.
    pub fn update_reset(&mut self, report: &Report, date: Duration) {
        let service = &self.service;
        match (mem::replace(&mut self.reset_at, report.reset_at), report.reset_at) {
            (None, Some(at)) => say(
                service,
                format_args!(
                    "the watchdog resets this machine in {}s, so that another can take over, unless \
                 `coracle service maintenance on --service {service}` calls that off",
                    at.saturating_sub(date.as_secs())
                ),
            ),
            (Some(_), None) => say(service, "the reset is called off"),
            _ => {}
        }
        if self.no_reset != report.no_reset {
            self.no_reset.clone_from(&report.no_reset);
            self.no_reset.iter().for_each(|why| say(service, format_args!("no reset: {why}")));
        }
    }

    /// Warns when the machines' definitions begin to differ.
    pub fn compare(&mut self, view: &View) {
        if !mem::replace(&mut self.has_conflict, view.has_conflict()) && self.has_conflict {
            say(&self.service, "warning: the definitions differ: see `coracle service list`");
        }
    }

    /// Logs the flaws of the definition.
    pub fn warn<'a>(&self, flaws: impl Iterator<Item = &'a String>) {
        flaws.for_each(|flaw| say(&self.service, format_args!("warning: {flaw}")));
    }

    /// Returns the hook's thread, which ends after the last change.
    pub fn finish(self) -> JoinHandle<()> {
        self.thread
    }
}

/// Removes shell metacharacters: the text comes from another machine, and a hook may not quote it.
fn sanitized(cause: &str) -> String {
    cause.chars().filter(|it| it.is_alphanumeric() || " .,:_-/@".contains(*it)).collect()
}

/// The lock can arrive a moment before the report that says why it was released.
const CAUSE_DELAY: Duration = Duration::from_millis(250);
const MAX_HOOKS: usize = 64;
const HOOK_TIMEOUT: Duration = Duration::from_secs(60);
