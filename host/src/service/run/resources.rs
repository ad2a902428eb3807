//! Carries out the agent's steps on units, a command and addresses.

mod watch;

use std::ffi::OsString;
use std::io::{self, Error};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::{Deadlines, Definition, Event, Resource, Step};
use signal_hook::consts::SIGTERM;

use super::{Inbox, Input, say, spawn};
use crate::hold::guard::{Account, Deadline, Guarded, Reach, TOKEN, Task, TaskEvent};
use crate::os::thread::JoinHandle;
use crate::service::addresses::Addresses;
use crate::service::clients::{Clients, Part};
use crate::service::containers::Containers;
use crate::service::site::{self, Site};
use crate::service::stops::Stops;
use crate::service::units::Units;
use crate::service::unkillable::Examiner;
use crate::service::{check, shell};
use crate::system::systemd::Systemd;
use watch::{Inspection, Sweeps};

/// The parts of a service on this machine.
pub struct Resources {
    site: Site,
    definition: Definition,
    inbox: Inbox,
    /// Grows with each stop, which outdates all work in progress.
    generation: u64,
    /// Replaced with each stop, which ends the threads that observe a start.
    run: Arc<()>,
    /// Whether a unit was stopped, but not the guard, whose stop kills what the units have left.
    may_have_leftovers: bool,
    /// Replaced with the definition, which outdates a check in progress.
    revision: Arc<()>,
    /// The deadlines last sent to the guards.
    deadlines: Option<Deadlines>,
    units: Option<Arc<Units>>,
    clients: Option<Arc<Clients>>,
    containers: Arc<Containers>,
    /// With a watchdog, what confirms each stop.
    stops: Option<Arc<Stops>>,
    /// The guard of the units, which also removes the addresses.
    unit_guard: Option<Guarded>,
    /// Without units, a guard that only removes the addresses.
    address_guard: Option<Process>,
    /// How the command is run, if there is one.
    task: Option<Task>,
    command: Option<Process>,
    addresses: Addresses,
    inspection: Option<Inspection>,
    sweeps: Sweeps,
    /// The latest search for containers to restart.
    restart_check: Option<(Instant, JoinHandle<()>)>,
}

/// A guard that this process has started.
struct Process {
    guarded: Guarded,
    reports: Receiver<TaskEvent>,
    /// Once it has ended, its status if its processes are known to be gone.
    ended: Option<Option<u8>>,
    /// Whether a stop waits for its end.
    is_awaited: bool,
}

impl Resources {
    pub fn new(
        site: Site,
        definition: Definition,
        units: Option<Arc<Units>>,
        examiner: &Examiner,
        inbox: Inbox,
    ) -> io::Result<Self> {
        let task = definition.command().map(|words| task(&site, &definition, words)).transpose()?;
        let mut movable: Vec<_> = definition.addresses().map(|it| it.ip()).collect();
        for other in site.others()? {
            // Its own agent reports a definition that is unreadable.
            let Ok(Some(definition)) = other.load() else { continue };
            movable.extend(definition.addresses().map(|it| it.ip()));
        }
        let systemd = Systemd::find(&site.config.path).filter(|_| definition.watchdog.is_some());
        Ok(Self {
            stops: systemd
                .map(|systemd| Arc::new(Stops::new(&site, systemd, examiner.containers()))),
            clients: examiner.clients(),
            containers: examiner.containers(),
            run: Arc::default(),
            may_have_leftovers: false,
            revision: Arc::default(),
            site,
            definition,
            inbox,
            generation: 0,
            deadlines: None,
            units,
            unit_guard: None,
            address_guard: None,
            task,
            command: None,
            addresses: Addresses::new(movable),
            inspection: None,
            sweeps: Sweeps::default(),
            restart_check: None,
        })
    }

    /// Takes a definition that has the same resources.
    pub fn redefine(&mut self, definition: Definition) {
        (self.definition, self.revision) = (definition, Arc::default());
    }

    pub const fn is_current(&self, generation: u64) -> bool {
        self.generation == generation
    }

    /// The longest pause before the next [`poll`](Self::poll).
    pub fn tick(&self) -> Duration {
        let is_awaited = self.command.iter().chain(&self.address_guard).any(|it| it.is_awaited);
        Duration::from_millis(match self.deadlines {
            _ if is_awaited => 5,
            Some(_) => 40,
            None => 100,
        })
    }

    /// Passes a renewal on, and returns what has happened to the resources.
    pub fn poll(
        &mut self,
        deadlines: Option<Deadlines>,
        is_running: bool,
    ) -> io::Result<Vec<Event>> {
        if std::mem::replace(&mut self.deadlines, deadlines) != deadlines
            && let Some(deadlines) = deadlines
        {
            let address_guard = self.address_guard.iter().map(|it| &it.guarded);
            address_guard
                .chain(&self.unit_guard)
                .for_each(|it| it.renew(backstop_deadline(deadlines)));
            self.command.iter().for_each(|it| it.guarded.renew(command_deadline(deadlines)));
        }
        let mut events = Vec::new();
        if let Err(why) = self.addresses.extend(deadlines) {
            events.push(Event::Inspected(Err(why.to_string())));
        }
        if let Some(status) = self.command.as_mut().and_then(Process::poll) {
            events.extend(status.is_none().then_some(Event::Doubt));
            match (self.command.take_if(|process| process.is_awaited), status) {
                (Some(_), _) => self.confirm_command()?,
                (None, Some(status)) => {
                    let why = format!("the command has ended with status {status}");
                    events.push(failure(&self.definition, &Resource::Command(Vec::new()), why));
                }
                (None, None) => events.push(Event::Unguarded),
            }
        }
        if self.address_guard.as_mut().and_then(Process::poll).is_some() {
            let is_awaited = self.address_guard.take().is_some_and(|it| it.is_awaited);
            events.push(if is_awaited { Event::Done(Ok(())) } else { Event::Unguarded });
        }
        if is_running {
            self.inspect()?;
        }
        Ok(events)
    }

    /// Begins a start. Its outcome arrives as an input.
    pub fn start(
        &mut self,
        step: Step,
        deadlines: Option<Deadlines>,
        token: u64,
    ) -> io::Result<()> {
        let Some(deadlines) = deadlines else {
            return self.finish(Err(Error::other("the lock is lost")));
        };
        self.containers.set_standby(false);
        let resource = self.resource(step);
        let started = match (resource, self.units.clone()) {
            (None, Some(units)) => {
                match Guarded::through_fifo(&self.site.fifo(), backstop_deadline(deadlines)) {
                    Ok(guarded) => self.unit_guard = Some(guarded),
                    Err(error) => return self.finish(Err(site::about(&self.site.fifo(), &error))),
                }
                return self.start_unit_guard(units);
            }
            (Some(Resource::Unit(unit)), Some(units)) => {
                let stops = self.stops_of(&unit);
                self.containers.begin(&unit);
                self.observe(Some(unit.clone()))?;
                let is_restart = std::mem::take(&mut self.may_have_leftovers);
                let start = move || {
                    if is_restart {
                        units.prepare_restart(&unit)?;
                    }
                    stops.map_or_else(|| units.start(&unit), |stops| stops.start(&units, &unit))
                };
                return self.in_background(move || done(start())).map(drop);
            }
            (None, None) => self.start_address_guard(deadlines),
            (Some(Resource::Address(address)), _) => {
                self.addresses.add(address, self.definition.interface_of(address), Some(deadlines))
            }
            (Some(Resource::Command(_) | Resource::Unit(_)), _) => {
                self.start_command(deadlines, token)
            }
        };
        self.finish(started)
    }

    /// Begins a stop. Its outcome arrives as an input, or from [`poll`](Self::poll).
    pub fn stop(&mut self, step: Step) -> io::Result<()> {
        self.generation += 1;
        self.containers.allow_restarts(None);
        self.inspection = None;
        self.run = Arc::default();
        self.may_have_leftovers = step != Step::Guard;
        let process = match (self.resource(step), self.units.clone()) {
            (None, Some(units)) => {
                // Without the FIFO, the guard cannot start again.
                if let Err(error) = site::delete(&self.site.fifo()) {
                    return self.finish(Err(error));
                }
                self.unit_guard = None;
                return self.in_background(move || done(units.stop_guard())).map(drop);
            }
            (Some(Resource::Unit(unit)), Some(units)) => {
                let (stops, containers) = (self.stops_of(&unit), Arc::clone(&self.containers));
                let stop = move || {
                    containers.disable_policies(&unit);
                    stops.map_or_else(|| units.stop(&unit), |stops| stops.stop(&units, &unit))?;
                    containers.forget(&unit);
                    Ok(())
                };
                return self.in_background(move || done(stop())).map(drop);
            }
            (Some(Resource::Address(address)), _) => {
                let removed = self.addresses.remove(address);
                return self.finish(removed);
            }
            (None, None) => &mut self.address_guard,
            (Some(_), _) if self.command.is_none() => return self.confirm_command(),
            (Some(Resource::Command(_) | Resource::Unit(_)), _) => &mut self.command,
        };
        let Some(process) = process else { return self.finish(Ok(())) };
        process.guarded.forward(SIGTERM);
        process.is_awaited = true;
        Ok(())
    }

    /// Starts restoring the units' start commands. The outcome arrives as an input.
    pub fn restore(&self) -> io::Result<()> {
        let Some(stops) = self.stops.clone() else { return self.finish(Ok(())) };
        let definition = self.definition.clone();
        let restore = move || definition.units().try_for_each(|unit| stops.restore_drop_in(unit));
        self.in_background(move || done(restore())).map(drop)
    }

    /// Begins a health check.
    pub fn check(&self) -> io::Result<()> {
        let Some(check) = self.definition.check.clone() else { return Ok(()) };
        let (service, revision) = (self.site.service.clone(), Arc::downgrade(&self.revision));
        let work = move || {
            let outcome = check::run(&service, &check);
            revision.upgrade().map(|_| Event::Checked(outcome))
        };
        self.in_background(work).map(drop)
    }

    fn start_unit_guard(&self, units: Arc<Units>) -> io::Result<()> {
        let mount = self.definition.units().find(|unit| unit.ends_with(".mount"));
        let (stops, containers) = (mount.and(self.stops.clone()), Arc::clone(&self.containers));
        let start = move || {
            containers.await_sweep();
            let Some(stops) = stops else { return units.start_guard() };
            thread::scope(|scope| {
                let prepared =
                    thread::Builder::new().spawn_scoped(scope, || stops.prepare(&units))?;
                units.start_guard()?;
                prepared.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        };
        self.in_background(move || done(start())).map(drop)
    }

    /// Ends the stop of a command whose processes are gone.
    fn confirm_command(&self) -> io::Result<()> {
        let Some(stops) = self.stops.clone() else { return self.finish(Ok(())) };
        let definition = self.definition.clone();
        self.in_background(move || done(stops.confirm_command(&definition))).map(drop)
    }

    /// systemd itself knows whether a socket is gone.
    fn stops_of(&self, unit: &str) -> Option<Arc<Stops>> {
        self.stops.clone().filter(|_| !unit.ends_with(".socket"))
    }

    /// The resource of a step; `None` for the guard.
    fn resource(&self, step: Step) -> Option<Resource> {
        match step {
            Step::Guard => None,
            Step::Resource(index) => Some(self.definition.resources[index].clone()),
        }
    }

    fn start_address_guard(&mut self, deadlines: Deadlines) -> io::Result<()> {
        let addresses: Vec<_> = self.definition.addresses().map(|it| it.to_string()).collect();
        if addresses.is_empty() {
            return Ok(());
        }
        // The shell's parent is the reaper, whose program outlives an upgrade.
        let on_loss = Some(format!("/proc/$PPID/exe service clear {}", addresses.join(" ")));
        let task = Task { on_loss, hook_timeout: CLEAR_TIMEOUT, ..Task::default() };
        self.address_guard = Some(Process::start(&task, backstop_deadline(deadlines), &[])?);
        Ok(())
    }

    fn start_command(&mut self, deadlines: Deadlines, token: u64) -> io::Result<()> {
        let Some(task) = &self.task else { return Err(Error::other("there is no command")) };
        let variables =
            [("CORACLE_SERVICE", self.site.service.clone()), (TOKEN, token.to_string())];
        self.stops.iter().try_for_each(|stops| stops.begin(Part::Command))?;
        self.containers.begin(Part::Command.name());
        self.observe(None)?;
        self.learn_names(None)?;
        self.command = Some(Process::start(task, command_deadline(deadlines), &variables)?);
        Ok(())
    }

    fn in_background(
        &self,
        work: impl FnOnce() -> Option<Event> + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let (inbox, generation) = (self.inbox.clone(), self.generation);
        spawn("step", move || {
            if let Some(event) = work() {
                inbox.send(Input::Outcome(generation, event));
            }
        })
    }

    /// Sends the outcome of a step that needed no thread.
    fn finish(&self, outcome: io::Result<()>) -> io::Result<()> {
        let event = Event::Done(outcome.map_err(|why| why.to_string()));
        let is_sent = self.inbox.send(Input::Outcome(self.generation, event));
        is_sent.ok_or_else(|| Error::other("the event loop has ended"))
    }
}

/// The event for a resource that has failed.
fn failure(definition: &Definition, resource: &Resource, why: String) -> Event {
    match definition.resources.iter().position(|own| own.collides(resource)) {
        Some(index) => Event::Fault(index, why),
        None => Event::Inspected(Err(why)),
    }
}

impl Process {
    fn start(task: &Task, deadline: Deadline, set: &[(&'static str, String)]) -> io::Result<Self> {
        let mut environment = Vec::from(shell::MANAGER_VARIABLES.map(|name| (name, None)));
        environment.extend(set.iter().map(|(name, value)| (*name, Some(value.clone()))));
        let _spawning = shell::lock_spawning();
        let (guarded, reports) = Guarded::start(task, deadline, &environment, None)?;
        Ok(Self { guarded, reports, ended: None, is_awaited: false })
    }

    /// Its status, once it has ended.
    fn poll(&mut self) -> Option<Option<u8>> {
        for report in self.reports.try_iter() {
            match report {
                TaskEvent::Ended(status) => self.ended = Some(status),
                TaskEvent::Orphans => log::warn!("the command must stay in the foreground"),
                TaskEvent::Survivors => {
                    log::warn!("processes of the command have outlived SIGKILL");
                }
                _ => {}
            }
        }
        self.ended
    }
}

fn task(site: &Site, definition: &Definition, words: &[String]) -> io::Result<Task> {
    let reach = Reach::find()?;
    if reach == Reach::Command {
        say(&site.service, "no PID namespace is available: the command's children may outlive it");
    }
    Ok(Task {
        command: words.iter().map(OsString::from).collect(),
        reach,
        has_own_proc: reach.can_mount_proc()?,
        account: Account { user: definition.user.clone(), group: None },
        stop_timeout: Some(STOP_TIMEOUT),
        ..Task::default()
    })
}

fn done(outcome: io::Result<()>) -> Option<Event> {
    Some(Event::Done(outcome.map_err(|why| why.to_string())))
}

/// For a guard that asks its command to stop, and then kills it.
const fn command_deadline(deadlines: Deadlines) -> Deadline {
    Deadline { stop: deadlines.stop, kill: deadlines.kill }
}

/// For a guard that acts only after the agent's own stop has had its chance.
const fn backstop_deadline(deadlines: Deadlines) -> Deadline {
    Deadline { stop: deadlines.kill.saturating_sub(GUARD_LEAD), kill: deadlines.kill }
}

/// The time that a guard gets to kill the units itself, before its timer leaves that to systemd.
const GUARD_LEAD: Duration = Duration::from_millis(50);
/// As systemd's default.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const CLEAR_TIMEOUT: Duration = Duration::from_secs(10);
