//! `coracle service run`: the agent's event loop.
//!
//! Whatever may block runs on another thread, so that renewals always reach the guard in time.

mod announcer;
mod cluster;
mod place;
mod readiness;
mod resources;
mod strays;

use std::fs::File;
use std::io::{self, Error};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{env, thread};

use coracle_service::{Action, Agent, Definition, Details, Event, State, Step, View};
use coracle_store::lock::{Place, now};

use super::control::{self, Answer, Request};
use super::install;
use super::site::{self, Site};
use super::units::Units;
use super::unkillable::Examiner;
use super::watchdog::Watchdog;
use crate::hold;
use crate::os::thread::JoinHandle;
use crate::settings::servers::ServersArguments;
use crate::system::signals;
use crate::system::systemd::Systemd;
use crate::system::threads::spawn;
use crate::text::logging;
use announcer::Announcer;
use cluster::{Cluster, Publisher};
use place::Queue;
use readiness::{Finding, Readiness};
use resources::Resources;
use strays::Strays;

/// Runs the agent of a service until a signal.
pub fn run(name: &str, servers: &ServersArguments) -> io::Result<ExitCode> {
    let site = Site::new(name)?;
    let defined = site.require();
    let record = site.lock_agent()?;
    let record = record.ok_or_else(|| Error::other(format!("{name} has an agent already")))?;
    let differs =
        |old: &Definition| !defined.as_ref().is_ok_and(|new| old.needs_restart(new).is_none());
    let Some(old) = site.unconfirmed()?.filter(differs) else {
        return run_agent(&site, defined?, record, servers, false).map(|()| ExitCode::SUCCESS);
    };
    say(name, "its definition has changed: stopping what the last agent has left first");
    run_agent(&site, old, record, servers, true)?;
    if signals::is_shutdown_requested() {
        return Ok(ExitCode::SUCCESS);
    }
    // Replace the process image, which ends the old definition's threads.
    let mut words = env::args_os();
    Err(Command::new("/proc/self/exe").arg0(words.next().unwrap_or_default()).args(words).exec())
}

/// Runs an agent until a signal, or if it `only_stops`, until the service has stopped.
fn run_agent(
    site: &Site,
    definition: Definition,
    record: File,
    servers: &ServersArguments,
    only_stops: bool,
) -> io::Result<()> {
    let (name, shared) =
        (&site.service, SharedDefinition(Arc::new(Mutex::new(definition.clone()))));
    // An agent that was started by hand need not be the program that the units name.
    let systemd =
        Systemd::find(&site.config.path).filter(|_| env::var_os("NOTIFY_SOCKET").is_some());
    if let Some(Err(why)) = systemd.as_ref().map(|it| install::refresh(it, site, &definition)) {
        log::warn!("{name}: its units may be those of an earlier version: {why}");
    }
    let cluster = Cluster::new(site, servers.look_up()?);
    let units = Units::of(site, &definition)?.map(Arc::new);
    let examiner = Examiner::new(site, &definition)?;
    let (sender, inputs) = channel();
    let inbox = Inbox(sender);
    handle_signals(systemd, inbox.clone())?;
    serve(site, shared.clone(), inbox.clone())?;
    logging::limit_waits();
    let watchdog =
        |path| Watchdog::new(path, definition.ttl(), &hold::own_directory(), &site.unique_name());
    let mut runner = Runner {
        definition: shared.clone(),
        flaws: Vec::new(),
        hook_failure: None,
        announcer: Announcer::new(site, shared.clone(), inbox.clone())?,
        readiness: Readiness::watch(site, &shared, units.clone(), &inbox)?,
        has_standby: false,
        details: Details::new(&definition),
        publisher: cluster.publisher()?,
        queue: Queue::new(cluster.clone(), &definition, record, inbox.clone())?,
        resources: Resources::new(
            site.clone(),
            definition.clone(),
            units.clone(),
            &examiner,
            inbox.clone(),
        )?,
        watchdog: definition.watchdog.as_deref().map(watchdog).transpose()?,
        agent: Agent::new(&site.machine, definition.clone()),
        inputs,
        inbox: inbox.clone(),
        cluster: cluster.clone(),
        survey: None,
        strays: Strays::default(),
        view_due: Instant::now() + FIRST_VIEW_LIMIT,
        may_feed: false,
    };
    if runner.queue.is_first {
        runner.agent.set_first_since_boot();
    }
    readiness::watch_flaws(site.clone(), shared, units, examiner, &inbox)?;
    cluster.watch(definition.ttl(), inbox)?;
    site.set_unconfirmed(Some(&runner.definition.get()))?;
    if only_stops {
        runner.agent.handle(Event::Terminate, now());
    }
    while runner.turn()? {}
    runner.finish(site)
}

/// Answers this machine's commands, with the event loop's help.
fn serve(site: &Site, definition: SharedDefinition, inbox: Inbox) -> io::Result<()> {
    let own = site.clone();
    control::serve(site, move |request| {
        let (reply, replied) = channel();
        inbox.send(match request {
            Request::Definition => {
                let common =
                    Definition { ready_check: None, start_timeout: None, ..definition.get() };
                return serde_json::to_value(common).map_err(|why| why.to_string());
            }
            Request::IsActive => Input::IsActive(reply),
            Request::IsInMaintenance => Input::IsInMaintenance(reply),
            Request::Reload => {
                Input::Reload(Box::new(own.require().map_err(|why| why.to_string())?), reply)
            }
        });
        replied.recv().unwrap_or_else(|_| Err("the agent is exiting".to_owned()))
    })
}

/// Ends the agent at a signal. A stop may take any time, except while the machine shuts down.
fn handle_signals(systemd: Option<Systemd>, inbox: Inbox) -> io::Result<()> {
    let ((signal, signalled), timeout_inbox) = (channel(), inbox.clone());
    let limit = move || {
        let Some(systemd) = systemd.filter(|_| signalled.recv().is_ok()) else { return };
        thread::sleep(SHUTDOWN_LIMIT);
        while !systemd.is_stopping().inspect_err(|why| log::warn!("{why}")).unwrap_or(false) {
            thread::sleep(SHUTDOWN_LIMIT / 10);
        }
        timeout_inbox.send(Input::OutOfTime);
    };
    spawn("shutdown", limit)?;
    let terminate = move || {
        inbox.send(Input::Event(Event::Terminate));
        // Without systemd nobody listens.
        let _sent = signal.send(());
    };
    signals::install(terminate, || {})
}

/// An agent, and its connections to the machine and the cluster.
struct Runner {
    agent: Agent,
    definition: SharedDefinition,
    inputs: Receiver<Input>,
    announcer: Announcer,
    publisher: Publisher,
    queue: Queue,
    readiness: Readiness,
    /// Whether another machine is in the queue.
    has_standby: bool,
    details: Details,
    flaws: Vec<String>,
    /// Why the latest run of the hook has failed.
    hook_failure: Option<String>,
    resources: Resources,
    watchdog: Option<Watchdog>,
    /// Whether the agent allowed a feed when it was last asked.
    may_feed: bool,
    inbox: Inbox,
    cluster: Cluster,
    /// The thread that asks whether the cluster could do without this machine.
    survey: Option<JoinHandle<()>>,
    strays: Strays,
    /// Until then, wait for a first view, which may show that this machine is in maintenance.
    view_due: Instant,
}

/// A message to the event loop.
enum Input {
    Event(Event),
    /// The outcome of work that began in this generation of the resources.
    Outcome(u64, Event),
    /// The containers that a sweep has found, each with whether it was stopped.
    Swept(io::Result<Vec<(String, bool)>>),
    View(View),
    /// The queue place that was granted to the request with this number.
    Place(u64, Arc<Place>),
    Finding(Finding),
    /// All current flaws of the definition, and the service that its ready check names.
    Flaws {
        flaws: Vec<String>,
        follows: Option<String>,
    },
    /// The hook has run, and has failed for this reason.
    Hook(Option<String>),
    /// A request for whether the service runs here.
    IsActive(Sender<Answer>),
    /// A request for whether it is in maintenance.
    IsInMaintenance(Sender<Answer>),
    /// A request to take this definition.
    Reload(Box<Definition>, Sender<Answer>),
    /// The machine shuts down, and the service has not stopped in time.
    OutOfTime,
    /// The queue place has changed.
    Wake,
}

/// The current definition, which can change while the agent runs.
#[derive(Clone)]
struct SharedDefinition(Arc<Mutex<Definition>>);

impl SharedDefinition {
    fn get(&self) -> Definition {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn replace(&self, definition: Definition) -> Definition {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), definition)
    }
}

/// The sender through which other threads reach the event loop.
#[derive(Clone)]
struct Inbox(Sender<Input>);

impl Inbox {
    /// Returns whether the loop still runs.
    fn send(&self, input: Input) -> bool {
        self.0.send(input).is_ok()
    }
}

impl Runner {
    /// Acts, and then waits for an input. Returns whether to continue.
    fn turn(&mut self) -> io::Result<bool> {
        if let Some(status) = self.queue.poll() {
            self.agent.handle(Event::Lock(status), now());
        }
        let is_running = self.agent.report().state == State::Running;
        for outcome in self.resources.poll(self.agent.deadlines(), is_running)? {
            self.agent.handle(outcome, now());
        }
        loop {
            self.check_readiness();
            let date = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let action = self.agent.poll(now(), date);
            self.announcer.update(self.agent.report());
            self.announcer.update_reset(self.agent.report(), date);
            match action {
                Some(Action::Exit) => return Ok(false),
                Some(action) => self.act(action)?,
                None => break,
            }
        }
        self.resources.revive(self.agent.revives_until())?;
        self.start_surveys()?;
        let first = self.inputs.recv_timeout(self.resources.tick()).ok();
        for input in first.into_iter().chain(self.inputs.try_iter()).collect::<Vec<_>>() {
            self.on_input(input)?;
        }
        Ok(true)
    }

    /// Starts the searches that the state calls for, and publishes their warnings.
    fn start_surveys(&mut self) -> io::Result<()> {
        let state = self.agent.report().state;
        let is_surveying = self.survey.as_ref().is_some_and(|thread| !thread.is_finished());
        if state == State::Stuck && self.watchdog.is_some() && !is_surveying {
            self.survey = Some(self.cluster.survey(self.inbox.clone())?);
        }
        if state.is_active() {
            self.strays.adopt();
        } else if state != State::Offline && self.view_due <= Instant::now() {
            self.resources.sweep(state != State::Maintenance)?;
        }
        let stray = self.strays.warning();
        if stray != self.details.stray.as_ref() || !self.warnings().eq(&self.details.warnings) {
            let is_new = |warning: &&String| {
                !self
                    .details
                    .warnings
                    .iter()
                    .chain(&self.details.stray)
                    .chain(&self.hook_failure)
                    .any(|old| old == *warning)
            };
            self.announcer.warn(self.warnings().chain(stray).filter(is_new));
            self.details.stray = stray.cloned();
            self.details.warnings = self.warnings().cloned().collect();
            self.publisher.send(None, &self.details);
        }
        Ok(())
    }

    fn warnings(&self) -> impl Iterator<Item = &String> {
        let of_watchdog = self.watchdog.iter().flat_map(Watchdog::flaws);
        self.flaws.iter().chain(of_watchdog).chain(&self.hook_failure)
    }

    fn on_input(&mut self, input: Input) -> io::Result<()> {
        match input {
            Input::Event(event) => self.agent.handle(event, now()),
            Input::View(view) => {
                self.announcer.compare(&view);
                self.has_standby = view.line.len() > 1;
                self.view_due = Instant::now();
                self.agent.handle(Event::View(view), now());
            }
            Input::Outcome(generation, outcome) if self.resources.is_current(generation) => {
                self.agent.handle(outcome, now());
            }
            Input::Swept(swept) => self.strays.on_sweep(swept),
            Input::Place(request, place) => self.queue.adopt(request, place)?,
            Input::Finding(finding) => self.readiness.on_finding(finding),
            Input::Flaws { flaws, follows } => {
                self.flaws = flaws;
                self.update_details(|details| details.follows = follows);
            }
            Input::Hook(failure) => self.hook_failure = failure,
            Input::IsActive(reply) => {
                let is_held = self.agent.deadlines().is_some_and(|it| now() < it.stop);
                let is_active = is_held && self.agent.report().state == State::Running;
                // The command may have given up.
                let _sent = reply.send(Ok(is_active.into()));
            }
            Input::IsInMaintenance(reply) => {
                let _sent = reply.send(Ok(self.agent.report().paused.into()));
            }
            Input::Reload(definition, reply) => {
                let _sent = reply.send(self.reload(*definition).map(Into::into));
            }
            Input::OutOfTime => return Err(Error::other(OUT_OF_TIME)),
            Input::Outcome(..) | Input::Wake => {}
        }
        Ok(())
    }

    fn reload(&mut self, definition: Definition) -> Result<(), String> {
        if definition == self.definition.get() {
            return Ok(());
        }
        self.agent.redefine(definition.clone(), now())?;
        self.resources.redefine(definition.clone());
        if self.definition.replace(definition.clone()).on_change != definition.on_change {
            self.hook_failure = None;
        }
        self.update_details(|details| details.define(&definition));
        self.queue.stamp(&definition).map_err(|why| why.to_string())
    }

    /// Publishes the details, if this changes them.
    fn update_details(&mut self, change: impl FnOnce(&mut Details)) {
        let old = self.details.clone();
        change(&mut self.details);
        if self.details != old {
            self.publisher.send(None, &self.details);
        }
    }

    fn act(&mut self, action: Action) -> io::Result<()> {
        match action {
            Action::Queue => self.queue.join(),
            Action::Release => self.queue.give_up(true),
            Action::Abandon => self.queue.give_up(false),
            Action::Start(step) => {
                // The timeout must be short before anything starts.
                if step == Step::Guard
                    && let Err(why) = self.arm_watchdog()
                {
                    self.agent.handle(Event::Done(Err(why.to_string())), now());
                    return Ok(());
                }
                self.resources.start(step, self.agent.deadlines(), self.agent.report().token)
            }
            Action::Stop(step) => {
                if step == Step::Guard && self.agent.report().state.is_active() {
                    self.readiness.forget_units();
                }
                self.resources.stop(step)
            }
            Action::Restore => self.resources.restore(),
            Action::Check => self.resources.check(),
            Action::Publish(report) => {
                self.details.note(&report);
                self.publisher.send(Some(report), &self.details);
                Ok(())
            }
            Action::Exit => Ok(()),
        }
    }

    fn check_readiness(&mut self) {
        let is_active = self.agent.report().state.is_active();
        let fed = self.feed_watchdog().map_err(|why| why.to_string());
        let verdict = self.readiness.verdict(is_active, self.has_standby);
        self.agent.handle(Event::Ready(fed.and(verdict)), now());
    }

    fn feed_watchdog(&mut self) -> io::Result<()> {
        let Some(watchdog) = &mut self.watchdog else { return Ok(()) };
        let grant = self.agent.feed(now());
        if std::mem::replace(&mut self.may_feed, grant.is_some()) && grant.is_none() {
            say(&self.cluster.service, "the watchdog is not fed until the service has stopped");
        }
        watchdog.try_and_feed(grant)
    }

    fn arm_watchdog(&mut self) -> io::Result<()> {
        let Some(watchdog) = &mut self.watchdog else { return Ok(()) };
        watchdog.arm(
            self.agent.feed(now()).ok_or_else(|| Error::other("the watchdog may not be fed"))?,
        )
    }

    fn finish(self, site: &Site) -> io::Result<()> {
        let is_stopped = self.agent.feed(now()).is_some();
        let closed = self.watchdog.filter(|_| is_stopped).map_or(Ok(()), Watchdog::close);
        let mut threads = self.queue.finish();
        threads.extend([self.publisher.finish(), self.announcer.finish()]);
        let started_at = Instant::now();
        while !threads.iter().all(JoinHandle::is_finished) && started_at.elapsed() < EXIT_GRACE {
            thread::sleep(Duration::from_millis(5));
        }
        closed?;
        site::delete(&site.socket())?;
        if is_stopped { site.set_unconfirmed(None) } else { Ok(()) }
    }
}

/// Logs a line about a service, without blocking for long.
fn say(service: &str, what: impl std::fmt::Display) {
    logging::say_within(format!("{service}: {what}\n"), Duration::from_millis(20));
}

/// How long a new agent waits for the cluster before it stops containers that run without the lock.
const FIRST_VIEW_LIMIT: Duration = Duration::from_secs(3);
/// How long an exit waits for the release, the last report and the hook.
const EXIT_GRACE: Duration = Duration::from_secs(5);
/// Longer than systemd's default timeout for the stop of a unit.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(120);
const OUT_OF_TIME: &str = "the service has not stopped within two minutes, and the machine shuts down: \
    its processes are killed, and its lock is left to expire";
