//! Waits for a lock, and runs the task while it is held.

mod line;

use std::env;
use std::fs;
use std::io;
use std::mem;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle_store::Client;
use coracle_store::lock::{Held, Place, Stand, Why, now};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

use super::claim::{self, Claim};
use super::guard::{self, Account, Cleanup, Deadline, Guarded, Marker, Reach, Report, TOKEN, Task};
use super::pulse::Pulse;
use super::{HoldArguments, program};
use crate::commands::printable;
use crate::logging;
use crate::notify::Notifier;
use crate::print::failed;
use crate::signals::is_ignored;

/// Holds the lock with this name while the task runs. Ends with the status of the command.
pub fn run(name: &str, arguments: &HoldArguments, client: Client) -> ExitCode {
    let signals = match heed() {
        Ok(signals) => signals,
        Err(why) => return failed(format_args!("error: signals cannot be caught: {why}")),
    };
    let mut hold = Hold::new(name, arguments, signals);
    if let Err(status) = hold.check_task() {
        return status;
    }
    // A service manager must not wait for the lock, which may be another machine's for days.
    hold.notifier.tell("READY=1");
    let ended = hold.wait(client).and_then(|(place, held)| hold.run(&place, &held));
    ExitCode::from(ended.unwrap_or_else(|end| {
        if let End::Because(why, _) = &end {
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
    /// When the service manager was given a sign of life.
    alive: Instant,
    /// Where `coracle holds` looks, if it can be written.
    directory: Option<PathBuf>,
    /// Only with `--on-loss`, and if it can be written.
    marker: Option<Marker>,
    pulse: Pulse,
    /// Whether SIGHUP means that a terminal has closed, rather than "reload".
    has_terminal: bool,
}

/// Why the command was not run, or not to its own end.
enum End {
    /// This signal came first.
    Signal(i32),
    /// This is to be said, with this exit status.
    Because(String, u8),
}

impl End {
    fn status(&self) -> u8 {
        match self {
            Self::Signal(signal) => u8::try_from(128 + signal).unwrap_or(1),
            Self::Because(_, status) => *status,
        }
    }
}

impl<'a> Hold<'a> {
    fn new(name: &'a str, arguments: &'a HoldArguments, signals: Receiver<i32>) -> Self {
        let reach = if arguments.no_namespace { Reach::Command } else { Reach::find() };
        let task = Task {
            on_gain: arguments.on_gain.clone(),
            command: arguments.command.clone(),
            on_loss: arguments.on_loss.clone(),
            hook_timeout: arguments.hook_timeout.into(),
            reach,
            has_own_proc: reach.can_mount_proc(),
            has_sockets: arguments.pass_systemd
                && env::var("LISTEN_PID").is_ok_and(|id| id == std::process::id().to_string()),
            account: Account { user: arguments.user.clone(), group: arguments.group.clone() },
            is_forking: arguments.forking,
            stop_signal: arguments.stop_signal,
            stop_command: arguments.stop_command.clone(),
            stop_timeout: arguments.stop_timeout.map(Duration::from),
        };
        let mut hold = Self {
            arguments,
            name,
            task,
            signals,
            notifier: Notifier::new(),
            alive: Instant::now(),
            directory: Some(arguments.directory.clone().unwrap_or_else(claim::own_directory)),
            marker: None,
            pulse: Pulse::default(),
            has_terminal: fs::File::open("/dev/tty").is_ok(),
        };
        if reach == Reach::Command && !arguments.no_namespace && !arguments.command.is_empty() {
            hold.say("no PID namespace can be had here: what the command starts may outlive it");
        }
        let prepared = hold.directory.as_deref().map_or(Ok(()), claim::prepare);
        hold.check_claim(prepared);
        let directory = hold.directory.as_deref().filter(|_| arguments.on_loss.is_some());
        hold.marker = directory.map(|directory| claim::marker_file(name, directory).into());
        hold
    }

    /// Finds out now, not at the failover, that the command cannot be run.
    fn check_task(&self) -> Result<(), ExitCode> {
        if let Err(error) = self.task.account.check() {
            return Err(failed(format_args!("error: {error}; nothing happened")));
        }
        let Some(name) = self.task.command.first() else { return Ok(()) };
        let Err(error) = program::check(name) else { return Ok(()) };
        let problem = format!("{}: {error}", name.display());
        if self.task.on_gain.is_some() {
            // The hook may mount it.
            self.say(&format!("{problem}; the command will fail unless --on-gain provides it"));
            return Ok(());
        }
        logging::say_within(format!("error: {problem}\n"), LOOK);
        Err(ExitCode::from(program::status_of(&error)))
    }

    /// Runs the task while the lock is held, and then gives the lock up.
    fn run(&mut self, place: &Place, held: &Held) -> Result<u8, End> {
        let token = held.token.to_string();
        self.claim(held);
        let environment = self.environment(&token);
        let started =
            Guarded::start(&self.task, deadline(held), &environment, self.marker.as_ref());
        let (guarded, reports) = started.map_err(|error| {
            self.give_back(held);
            End::Because(format!("error: the guard cannot be started: {error}"), 1)
        })?;
        self.say(&format!("held, with token {token}"));
        let (mut is_lost, mut is_killed) = (false, false);
        let status = loop {
            let mut loss = match place.next(LOOK) {
                Some(Stand::Held(held)) if !is_lost && !is_killed => {
                    guarded.renew(deadline(&held));
                    self.claim(&held);
                    None
                }
                Some(Stand::Lost(why)) => Some(lost(why)),
                Some(Stand::Left) => Some(HUNG),
                _ => None,
            };
            let mut ended = None;
            for report in reports.try_iter() {
                match report {
                    Report::Failed => self.say("the command of --on-gain has failed"),
                    Report::Late => loss = loss.or(Some(lost(Why::Silence))),
                    Report::Orphans => self.say(ORPHANS),
                    Report::Killed => {
                        is_killed = true;
                        self.give_back(held);
                    }
                    Report::Survivors => self.say(SURVIVORS),
                    Report::Ended(status) => ended = Some(status),
                }
            }
            if let Some(why) = loss
                && !mem::replace(&mut is_lost, true)
            {
                guarded.end();
                self.give_back(held);
                self.say(&format!("lost, and the command is ended: {why}"));
            }
            if let Some(status) = ended {
                break status;
            }
            for signal in self.signals.try_iter() {
                guarded.pass_on(signal);
            }
            if self.arguments.pass_systemd {
                self.pulse.beat();
            } else {
                self.show_life();
            }
        };
        self.notifier.tell("STOPPING=1");
        self.give_back(held);
        if status.is_none() {
            self.clean_up(&token, self.marker.clone().as_ref());
        }
        HAS_ENDED.store(true, Ordering::Relaxed);
        match status {
            Some(status) if !is_killed && !is_lost => {
                self.linger();
                place.leave();
                Ok(status)
            }
            Some(_) if !is_killed => Err(End::Because("the command has ended".to_owned(), LOST)),
            _ => {
                place.abandon();
                let what = if status.is_some() { KILLED } else { UNCONFIRMED };
                Err(End::Because(format!("{what}: the lock is free once its time is over"), LOST))
            }
        }
    }

    fn linger(&mut self) {
        let ended = Instant::now();
        while self.arguments.linger.is_some_and(|linger| ended.elapsed() < Duration::from(linger)) {
            self.show_life();
            thread::sleep(LOOK);
        }
    }

    /// Runs `--on-loss` for an earlier holder on this machine that was killed before it could.
    /// Returns false while that holder is still alive.
    fn catch_up(&mut self) -> bool {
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

    /// Runs `--on-loss` in the place of a reaper that was killed: an address that stays here would
    /// be there twice.
    fn clean_up(&mut self, token: &str, marker: Option<&Marker>) {
        if self.task.on_loss.is_none() {
            return;
        }
        let command = guard::cleanup(&self.task, &self.environment(token), marker);
        let ended = command.and_then(|mut command| command.spawn()).and_then(|mut child| {
            while child.try_wait()?.is_none() {
                self.show_life();
                thread::sleep(LOOK);
            }
            Ok(())
        });
        if let Err(error) = ended {
            self.say(&format!("the command of --on-loss cannot be run: {error}"));
        }
    }

    /// What the command and the hooks are told, and what a service manager tells `hold` alone.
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

    /// Lets `coracle holds` know how long the lock is held at least.
    fn claim(&mut self, held: &Held) {
        let claim = self.claim_of(held);
        let written = self.directory.as_deref().map_or(Ok(()), |directory| claim.write(directory));
        self.check_claim(written);
    }

    /// Lets it know that the lock is not held any more.
    fn give_back(&mut self, held: &Held) {
        let claim = self.claim_of(held);
        let removed = self.directory.as_deref().map_or(Ok(()), |directory| claim.remove(directory));
        self.check_claim(removed);
    }

    fn claim_of(&self, held: &Held) -> Claim {
        let name = self.name.to_owned();
        Claim { name, token: held.token, written: now(), until: deadline(held).stop }
    }

    /// A file that cannot be written is no reason to give up the lock.
    fn check_claim(&mut self, done: io::Result<()>) {
        let Err(error) = done else { return };
        if let Some(directory) = self.directory.take() {
            let directory = directory.display();
            self.say(&format!("`coracle holds` will not know of it: {directory}: {error}"));
        }
    }

    fn show_life(&mut self) {
        self.pulse.beat();
        if self.notifier.watchdog().is_some_and(|span| self.alive.elapsed() >= span) {
            self.alive = Instant::now();
            self.notifier.tell("WATCHDOG=1");
        }
    }

    fn say(&self, what: &str) {
        logging::say_within(format!("{}: {what}\n", printable(self.name.as_bytes())), LOOK);
        self.notifier.show(what);
    }
}

/// The signals that ask for something, from now on. Those that this process was started to ignore stay ignored,
/// here and in the command. Once all has ended, the next one ends this process at once.
fn heed() -> io::Result<Receiver<i32>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mut signals = Signals::new(SIGNALS.iter().filter(|signal| !is_ignored(&status, **signal)))?;
    let (tell, told) = channel();
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        for signal in signals.forever() {
            if HAS_ENDED.load(Ordering::Relaxed) && !is_message(signal) {
                std::process::exit(128 + signal);
            }
            if tell.send(signal).is_err() {
                break;
            }
        }
    })?;
    Ok(told)
}

/// Whether a signal is for the command alone.
const fn is_message(signal: i32) -> bool {
    matches!(signal, SIGUSR1 | SIGUSR2)
}

/// Until when the task may run, without another renewal.
fn deadline(held: &Held) -> Deadline {
    Deadline { stop: held.at(STOP_PERCENT), kill: held.at(KILL_PERCENT) }
}

const fn lost(why: Why) -> &'static str {
    match why {
        Why::Silence => "no renewal was answered in time",
        Why::Ended => "the cluster has ended the lease",
        Why::FormedAnew => "the cluster was formed anew, and knows nothing of it",
    }
}

const HUNG: &str = "the place was given up, because `hold` hung for longer than --ttl";
const ORPHANS: &str = "the command has ended and left processes behind, which get SIGKILL; \
                       use --forking for a daemon that forks";
const SURVIVORS: &str = "processes of the command still run in spite of SIGKILL; waiting for them";
const KILLED: &str = "the guard was killed, and the command with it";
const UNCONFIRMED: &str = "the guard was killed, and the end of the command cannot be confirmed";
const SIGNALS: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];
/// All has ended that the lock protects.
static HAS_ENDED: AtomicBool = AtomicBool::new(false);
/// Of the time for which the lock can be counted on: then the command is asked to end, and killed.
const STOP_PERCENT: u32 = 60;
const KILL_PERCENT: u32 = 90;
const LOOK: Duration = Duration::from_millis(20);
/// The status when a lease has ended, as there.
const LOST: u8 = 2;
