//! Waits for a lock, and runs the task while it is held.

mod line;

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{env, fs, io, mem, thread};

use coracle_store::Client;
use coracle_store::lock::{Held, LockStatus, LossReason, Place, now};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

use super::claim::{self, Claim};
use super::delegation;
use super::guard::{
    self, Account, Cleanup, Deadline, Guarded, Marker, Reach, TOKEN, Task, TaskEvent,
};
use super::pulse::Pulse;
use super::{HoldArguments, program};
use crate::system::notify::Notifier;
use crate::system::signals::is_ignored;
use crate::system::threads;
use crate::text::commands::printable;
use crate::text::logging;
use crate::text::print::failed;

/// Holds the named lock while the task runs, and returns the command's status.
pub fn run(name: &str, arguments: &HoldArguments, client: Client) -> ExitCode {
    let signals = match catch_signals() {
        Ok(signals) => signals,
        Err(why) => return failed(format_args!("error: signals cannot be caught: {why}")),
    };
    let mut hold = match Hold::new(name, arguments, signals) {
        Ok(hold) => hold,
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    if let Err(status) = hold.check_task() {
        return status;
    }
    // A service manager must not wait for the lock, which may be another machine's for days.
    hold.notifier.tell("READY=1");
    let ended = hold.wait(client).and_then(|(place, held)| hold.run(&place, &held));
    ExitCode::from(ended.unwrap_or_else(|end| {
        if let End::Failed(why, _) = &end {
            hold.say(why);
        }
        end.status()
    }))
}

/// A lock that is wanted, or held.
struct Hold<'a> {
    arguments: &'a HoldArguments,
    name: &'a str,
    task: Task,
    signals: Receiver<i32>,
    notifier: Notifier,
    /// When the watchdog was last pinged.
    last_ping: Instant,
    /// Where `coracle holds` looks, if it can be written.
    directory: Option<PathBuf>,
    /// Only with `--on-loss`, and if it can be written.
    marker: Option<Marker>,
    pulse: Pulse,
    /// Whether SIGHUP means that a terminal has closed, rather than "reload".
    has_terminal: bool,
}

/// What happened while the task ran.
#[derive(Default)]
struct RunState {
    is_lost: bool,
    /// The guard was killed.
    is_killed: bool,
    /// A signal asked `hold` to stop.
    is_stopped: bool,
    /// `--on-gain` failed, so the command did not run.
    is_skipped: bool,
    /// `--on-loss` has failed, and is retried.
    is_retrying: bool,
    /// `--on-loss` never succeeded.
    is_unclean: bool,
}

/// Why the command was skipped or cut short.
enum End {
    /// This signal came first.
    Signal(i32),
    /// A message and an exit status.
    Failed(String, u8),
}

impl End {
    fn status(&self) -> u8 {
        match self {
            Self::Signal(signal) => u8::try_from(128 + signal).unwrap_or(1),
            Self::Failed(_, status) => *status,
        }
    }
}

impl<'a> Hold<'a> {
    fn new(
        name: &'a str,
        arguments: &'a HoldArguments,
        signals: Receiver<i32>,
    ) -> io::Result<Self> {
        let reach = if arguments.no_namespace { Reach::Command } else { Reach::find()? };
        let task = Task {
            on_gain: arguments.on_gain.clone(),
            command: arguments.command.clone(),
            on_loss: arguments.on_loss.clone(),
            on_loss_retry: arguments.on_loss_retry.unwrap_or(Duration::MAX),
            hook_timeout: arguments.hook_timeout,
            reach,
            has_own_proc: reach.can_mount_proc()?,
            has_sockets: arguments.pass_systemd
                && env::var("LISTEN_PID").is_ok_and(|id| id == std::process::id().to_string()),
            account: Account { user: arguments.user.clone(), group: arguments.group.clone() },
            is_forking: arguments.forking,
            stop_signal: arguments.stop_signal,
            stop_command: arguments.stop_command.clone(),
            stop_timeout: arguments.stop_timeout,
        };
        let mut hold = Self {
            arguments,
            name,
            task,
            signals,
            notifier: Notifier::new(),
            last_ping: Instant::now(),
            directory: Some(arguments.directory.clone().unwrap_or_else(claim::own_directory)),
            marker: None,
            pulse: Pulse::default(),
            has_terminal: fs::File::open("/dev/tty").is_ok(),
        };
        if reach == Reach::Command && !arguments.no_namespace && !arguments.command.is_empty() {
            hold.say("no PID namespace is available: the command's children may outlive it");
        }
        let prepared = hold.directory.as_deref().map_or(Ok(()), claim::prepare);
        hold.check_claim(prepared);
        let directory = hold.directory.as_deref().filter(|_| arguments.on_loss.is_some());
        hold.marker = directory.map(|directory| claim::marker_file(name, directory).into());
        Ok(hold)
    }

    /// Finds out now, not at the failover, that the command cannot be run or stopped.
    fn check_task(&self) -> Result<(), ExitCode> {
        // A stop command is not enough: it does not run for a command that has ended by itself.
        let tool = delegation::in_command(&self.task.command)
            .or_else(|| delegation::in_script(self.task.on_gain.as_ref()?));
        if let (Some(tool), None) = (tool, &self.task.on_loss) {
            return Err(failed(format_args!(
                "error: killing {tool} does not end what it starts, so that could run on two \
                 machines. Give an --on-loss that stops it, or `--on-loss true` if it may go on; \
                 nothing happened"
            )));
        }
        if let Err(error) = self.task.account.check() {
            return Err(failed(format_args!("error: {error}; nothing happened")));
        }
        let Some(name) = self.task.command.first() else { return Ok(()) };
        let Err(error) = self.task.account.check_program(name) else { return Ok(()) };
        let problem = format!("{}: {error}", name.display());
        if self.task.on_gain.is_some() {
            // The hook may mount it.
            self.say(&format!("{problem}; the command will fail unless --on-gain provides it"));
            return Ok(());
        }
        logging::say_within(format!("error: {problem}\n"), POLL_INTERVAL);
        Err(ExitCode::from(program::status_of(&error)))
    }

    /// Runs the task while the lock is held, and then releases the lock.
    fn run(&mut self, place: &Place, held: &Held) -> Result<u8, End> {
        let token = held.token.to_string();
        self.claim(held);
        let environment = self.environment(&token);
        let started =
            Guarded::start(&self.task, deadline(held), &environment, self.marker.as_ref());
        let (guarded, reports) = started.map_err(|error| {
            self.remove_claim(held);
            End::Failed(format!("error: the guard cannot be started: {error}"), 1)
        })?;
        self.say(&format!("held, with token {token}"));
        let (status, state) = self.supervise(place, held, &guarded, &reports);
        self.notifier.tell("STOPPING=1");
        self.remove_claim(held);
        if status.is_none() {
            self.clean_up_with_retries(&token);
        }
        HAS_ENDED.store(true, Ordering::Relaxed);
        match status {
            Some(status) if !state.is_killed && !state.is_lost => {
                let status = self.conclude(status, &state);
                self.pause(self.arguments.linger.unwrap_or_default());
                place.leave();
                Ok(status)
            }
            Some(_) if !state.is_killed => {
                Err(End::Failed("the command has ended".to_owned(), LOST))
            }
            _ => {
                place.abandon();
                let what = if status.is_some() { KILLED } else { UNCONFIRMED };
                Err(End::Failed(format!("{what}: the lock is free once it expires"), LOST))
            }
        }
    }

    /// Passes renewals and signals on to the guard until the task has ended. Returns its status, if
    /// its processes are known to be gone.
    fn supervise(
        &mut self,
        place: &Place,
        held: &Held,
        guarded: &Guarded,
        reports: &Receiver<TaskEvent>,
    ) -> (Option<u8>, RunState) {
        let mut state = RunState::default();
        loop {
            let mut loss = match place.next(POLL_INTERVAL) {
                Some(LockStatus::Held(held)) if !state.is_lost && !state.is_killed => {
                    guarded.renew(deadline(&held));
                    if !state.is_retrying {
                        self.claim(&held);
                    }
                    None
                }
                Some(LockStatus::Lost(why)) => Some(describe_loss(why)),
                Some(LockStatus::Left) => Some(HUNG),
                _ => None,
            };
            let mut ended = None;
            for report in reports.try_iter() {
                match report {
                    TaskEvent::Failed => {
                        state.is_skipped = true;
                        self.say("the command of --on-gain has failed");
                    }
                    TaskEvent::Late => loss = loss.or(Some(describe_loss(LossReason::Silence))),
                    TaskEvent::Orphans => self.say(ORPHANS),
                    TaskEvent::Killed => {
                        state.is_killed = true;
                        self.remove_claim(held);
                    }
                    TaskEvent::Survivors => self.say(SURVIVORS),
                    TaskEvent::Retrying => {
                        // The command has ended, so `coracle holds` must not vouch for it.
                        state.is_retrying = true;
                        self.remove_claim(held);
                        self.on_retrying(state.is_lost);
                    }
                    TaskEvent::Unclean => state.is_unclean = true,
                    TaskEvent::Ended(status) => ended = Some(status),
                }
            }
            if let Some(why) = loss
                && !mem::replace(&mut state.is_lost, true)
            {
                guarded.end();
                self.remove_claim(held);
                self.say(&format!("lost, and the command is ended: {why}"));
            }
            if let Some(status) = ended {
                return (status, state);
            }
            for signal in self.signals.try_iter() {
                let is_stop = matches!(signal, SIGINT | SIGQUIT | SIGTERM);
                // No lock is left to keep. The next `hold` on this machine runs the hook once more.
                if is_stop && state.is_lost && state.is_retrying {
                    self.say(
                        "--on-loss has not succeeded, so the resource may still be active here",
                    );
                    return (Some(LOST), state);
                }
                state.is_stopped |= is_stop;
                guarded.forward(signal);
            }
            if self.arguments.pass_systemd {
                self.pulse.beat();
            } else {
                self.heartbeat();
            }
        }
    }

    fn on_retrying(&self, is_lost: bool) {
        if is_lost {
            return self.say("retrying --on-loss, until it succeeds or a signal ends that");
        }
        self.say("keeping the lock, and retrying --on-loss");
        let id = std::process::id();
        self.say(&format!("if nothing is left to undo, `kill -9 {id}` lets the lock expire"));
        if let Err(error) = postpone_kill() {
            self.say(&format!("the service manager's stop timeout cannot be extended: {error}"));
        }
    }

    /// Explains a failure under a lock that was never lost, and returns the exit status.
    fn conclude(&self, status: u8, state: &RunState) -> u8 {
        let has_failed = status != 0 && !state.is_stopped;
        if has_failed && !state.is_skipped && self.task.reach == Reach::UserNamespace {
            self.say(&format!("the command has failed with status {status}. {USER_NAMESPACE}"));
        }
        if !state.is_unclean {
            return status;
        }
        self.say("releasing the lock although --on-loss has failed, as --on-loss-retry asks");
        if has_failed { status } else { UNCLEAN }
    }

    fn pause(&mut self, duration: Duration) {
        let started = Instant::now();
        while started.elapsed() < duration {
            self.heartbeat();
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Runs `--on-loss` for an earlier holder on this machine that was killed, or whose hook failed.
    /// Returns false while that holder is still alive.
    fn run_missed_cleanup(&mut self) -> bool {
        let Some(marker) = self.marker.clone() else { return true };
        let cleanup = marker.cleanup().and_then(|cleanup| {
            let Cleanup::Missed(token) = &cleanup else { return Ok(cleanup) };
            self.say("running --on-loss, which an earlier holder on this machine did not finish");
            self.clean_up(token, Some(&marker));
            marker.cleanup()
        });
        let problem = match cleanup {
            Ok(Cleanup::Done) => return true,
            Ok(Cleanup::Pending) => return false,
            Ok(Cleanup::Missed(_)) => "it cannot be cleared".to_owned(),
            Err(error) => error.to_string(),
        };
        self.say(&format!("--on-loss is lost in a crash: {}: {problem}", marker.path().display()));
        self.marker = None;
        true
    }

    /// Does the work of a reaper that was killed. Otherwise two machines could have the same
    /// address.
    fn clean_up_with_retries(&mut self, token: &str) {
        let (started, mut marker) = (Instant::now(), self.marker.clone());
        let mut is_reported = false;
        while !self.clean_up(token, marker.take().as_ref())
            && started.elapsed() + guard::RETRY_AFTER <= self.task.on_loss_retry
        {
            if !mem::replace(&mut is_reported, true) {
                self.on_retrying(false);
            }
            self.pause(guard::RETRY_AFTER);
        }
    }

    /// Runs `--on-loss` once, if there is one. Returns whether it succeeded.
    fn clean_up(&mut self, token: &str, marker: Option<&Marker>) -> bool {
        if self.task.on_loss.is_none() {
            return true;
        }
        let command = guard::cleanup(&self.task, &self.environment(token), marker);
        let ended = command.and_then(|mut command| command.spawn()).and_then(|mut child| {
            while child.try_wait()?.is_none() {
                self.pause(POLL_INTERVAL);
            }
            child.wait()
        });
        if let Err(error) = &ended {
            self.say(&format!("the command of --on-loss cannot be run: {error}"));
        }
        ended.is_ok_and(|status| status.success())
    }

    /// The variables to set or remove for the command and the hooks.
    fn environment(&self, token: &str) -> Vec<(&'static str, Option<String>)> {
        let mut environment = vec![
            ("CORACLE_LOCK", Some(self.name.to_owned())),
            (TOKEN, Some(token.to_owned())),
            // Without it, the watchdog is for whichever process reads the other two.
            ("WATCHDOG_PID", None),
        ];
        if !self.arguments.pass_systemd {
            environment.extend([("NOTIFY_SOCKET", None), ("WATCHDOG_USEC", None)]);
        }
        environment
    }

    /// Writes the claim that `coracle holds` reads.
    fn claim(&mut self, held: &Held) {
        let claim = self.claim_of(held);
        let written = self.directory.as_deref().map_or(Ok(()), |directory| claim.write(directory));
        self.check_claim(written);
    }

    /// Removes the claim.
    fn remove_claim(&mut self, held: &Held) {
        let claim = self.claim_of(held);
        let removed = self.directory.as_deref().map_or(Ok(()), |directory| claim.remove(directory));
        self.check_claim(removed);
    }

    fn claim_of(&self, held: &Held) -> Claim {
        let name = self.name.to_owned();
        Claim { name, token: held.token, written: now(), until: deadline(held).stop }
    }

    /// A file that cannot be written is no reason to give up the lock.
    fn check_claim(&mut self, result: io::Result<()>) {
        let Err(error) = result else { return };
        if let Some(directory) = self.directory.take() {
            let directory = directory.display();
            self.say(&format!("`coracle holds` will not know of it: {directory}: {error}"));
        }
    }

    fn heartbeat(&mut self) {
        self.pulse.beat();
        if self.notifier.watchdog().is_some_and(|interval| self.last_ping.elapsed() >= interval) {
            self.last_ping = Instant::now();
            self.notifier.tell("WATCHDOG=1");
        }
    }

    fn say(&self, what: &str) {
        logging::say_within(
            format!("{}: {what}\n", printable(self.name.as_bytes())),
            POLL_INTERVAL,
        );
        self.notifier.show(what);
    }
}

/// Catches the signals that `hold` passes on. Those ignored at the start stay ignored, also in the
/// command. After the task has ended, a termination signal exits at once.
fn catch_signals() -> io::Result<Receiver<i32>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mut signals = Signals::new(SIGNALS.iter().filter(|signal| !is_ignored(&status, **signal)))?;
    let (sender, receiver) = channel();
    threads::spawn("signals", move || {
        for signal in signals.forever() {
            if HAS_ENDED.load(Ordering::Relaxed) && !is_for_command(signal) {
                std::process::exit(128 + signal);
            }
            if sender.send(signal).is_err() {
                break;
            }
        }
    })?;
    Ok(receiver)
}

/// Keeps systemd from killing this process while it stops, which would free the lock. A shutdown
/// ends the resource anyway, and must not hang.
fn postpone_kill() -> io::Result<()> {
    if env::var_os("NOTIFY_SOCKET").is_none() {
        return Ok(());
    }
    let is_shutdown = || {
        let state = Command::new("systemctl").arg("is-system-running").output();
        state.is_ok_and(|state| state.stdout.trim_ascii() == b"stopping")
    };
    let extend = move || {
        let notifier = Notifier::new();
        while !is_shutdown() {
            notifier.tell("EXTEND_TIMEOUT_USEC=30000000");
            thread::sleep(guard::RETRY_AFTER);
        }
    };
    threads::spawn("timeout", extend).map(drop)
}

/// Whether a signal is meant only for the command.
const fn is_for_command(signal: i32) -> bool {
    matches!(signal, SIGUSR1 | SIGUSR2)
}

/// The task's deadline, unless the lock is renewed.
fn deadline(held: &Held) -> Deadline {
    Deadline { stop: held.at(STOP_PERCENT), kill: held.at(KILL_PERCENT) }
}

const fn describe_loss(why: LossReason) -> &'static str {
    match why {
        LossReason::Silence => "no renewal was answered in time",
        LossReason::Ended => "the cluster has ended the lease",
        LossReason::FormedAnew => "the cluster was formed again, and has no record of the lock",
    }
}

const HUNG: &str = "the place was given up, because `hold` hung for longer than --ttl";
const ORPHANS: &str = "the command has ended and left processes behind, which get SIGKILL; \
                       use --forking for a daemon that forks";
const SURVIVORS: &str = "processes of the command still run after SIGKILL; waiting for them";
const USER_NAMESPACE: &str = "If it works without `hold`, the cause may be its user namespace, \
                              which hides file owners and capabilities: run `hold` as root with \
                              --user, or pass --no-namespace";
const KILLED: &str = "the guard was killed, and the command with it";
const UNCONFIRMED: &str = "the guard was killed, and the end of the command cannot be confirmed";
const SIGNALS: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];
/// Whether everything that the lock protects has ended.
static HAS_ENDED: AtomicBool = AtomicBool::new(false);
/// The command is asked to stop, and killed, after these shares of a renewal's validity.
const STOP_PERCENT: u32 = 60;
const KILL_PERCENT: u32 = 90;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The same status as for a lost lease.
const LOST: u8 = 2;
/// The status when only `--on-loss` has failed.
const UNCLEAN: u8 = 123;
