//! Watches the units and containers in the background: while the service runs, and on a standby.

use std::collections::BTreeSet;
use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::{Definition, Event, Resource};

use super::{Input, Resources, failure, spawn};
use crate::os::thread::JoinHandle;
use crate::service::clients::Part;
use crate::service::containers::naming::{self, Selector};
use crate::service::containers::{Ask, Containers, Stage};
use crate::service::units::{Fault, Units};

/// The latest inspection of the units.
pub struct Inspection {
    at: Instant,
    invocations: Vec<Option<PathBuf>>,
    thread: JoinHandle<()>,
}

/// The searches for containers on a machine without the lock.
#[derive(Default)]
pub struct Sweeps {
    latest: Option<(Instant, JoinHandle<()>)>,
    named: Arc<Mutex<Option<CachedSelectors>>>,
}

/// When the units were last read, and the containers that they name.
type CachedSelectors = (Instant, BTreeSet<Selector>);

impl Resources {
    /// Asks systemd about the units if they may have changed, and otherwise periodically.
    pub(super) fn inspect(&mut self) -> io::Result<()> {
        let Some(units) = self.units.clone() else { return Ok(()) };
        let invocations = units.invocations();
        let interval = if invocations.contains(&None) { INSPECT_OFTEN } else { INSPECT_RARELY };
        let is_due = self.inspection.as_ref().is_none_or(|last| {
            last.thread.is_finished()
                && (last.invocations != invocations || last.at.elapsed() > interval)
        });
        if !is_due {
            return Ok(());
        }
        // During maintenance, the operator may have restarted a unit.
        let services = self.definition.units().filter(|unit| unit.ends_with(".service"));
        for (position, (unit, new)) in services.zip(&invocations).enumerate() {
            let old = self.inspection.as_ref().map(|last| &last.invocations[position]);
            if new.is_none() || old == Some(new) {
                continue;
            }
            if old.is_some() {
                self.containers.begin(unit);
                self.observe(Some(unit.to_owned()))?;
            }
            self.learn_names(Some(unit.to_owned()))?;
        }
        let (containers, definition) = (Arc::clone(&self.containers), self.definition.clone());
        let thread = self.in_background(move || {
            // systemd may be busy or restarting, which is no failure of the service.
            let warn = |why: &Error| log::warn!("the units cannot be inspected: {why}");
            let fault = units.inspect().inspect_err(warn).ok()?;
            let ended = || ended_container(&containers, &units, &definition);
            Some(outcome(&definition, fault.or_else(ended)))
        })?;
        self.inspection = Some(Inspection { at: Instant::now(), invocations, thread });
        Ok(())
    }

    /// Looks for the containers of a unit that starts, or else of the command, until the next stop.
    pub(super) fn observe(&self, unit: Option<String>) -> io::Result<()> {
        let has_processes = unit.as_ref().is_none_or(|unit| unit.ends_with(".service"));
        let Some(clients) = self.clients.clone().filter(|_| has_processes) else { return Ok(()) };
        let (stops, units) = (self.stops.clone(), self.units.clone());
        let (containers, definition) = (Arc::clone(&self.containers), self.definition.clone());
        let run = Arc::downgrade(&self.run);
        let work = move || {
            let part = unit.as_deref().map_or(Part::Command, Part::Unit);
            let mut names_due = Some(Instant::now());
            let mut look = || {
                if clients.find(part)?.is_some_and(|client| client.starts_container) {
                    stops.iter().try_for_each(|stops| stops.note_client(part))?;
                }
                if names_due.is_some_and(|due| due <= Instant::now()) {
                    let ask = Ask::UnlessRemembered;
                    let is_named =
                        update_selectors(&containers, units.as_deref(), &definition, part, ask)?;
                    names_due = (!is_named).then(|| Instant::now() + ASK_DELAY);
                }
                let supervised =
                    containers.supervise(part.name(), || stage(units.as_deref(), part)).map(drop);
                if let Some(stops) = &stops
                    && clients.connection(part)?.is_some()
                {
                    stops.note_client(part)?;
                }
                supervised
            };
            clients.observe(part, || {
                let is_current = run.strong_count() > 0;
                if is_current && let Err(why) = look() {
                    log::info!("the containers of {} cannot be examined yet: {why}", part.name());
                }
                is_current
            });
        };
        spawn("observe", work).map(drop)
    }

    /// Asks Compose about the projects of a unit that has started, or else of the command, until it
    /// answers. The start may have written their files.
    pub(super) fn learn_names(&self, unit: Option<String>) -> io::Result<()> {
        if self.clients.is_none() {
            return Ok(());
        }
        let (containers, definition) = (Arc::clone(&self.containers), self.definition.clone());
        let (units, run) = (self.units.clone(), Arc::downgrade(&self.run));
        let work = move || {
            let part = unit.as_deref().map_or(Part::Command, Part::Unit);
            let warn = |why: &Error| {
                log::warn!("the containers of {} cannot be named: {why}", part.name());
            };
            let learn = || {
                update_selectors(&containers, units.as_deref(), &definition, part, Ask::AndRemember)
            };
            let mut delay = ASK_DELAY;
            loop {
                thread::sleep(delay);
                if run.strong_count() == 0 || learn().inspect_err(warn).unwrap_or(false) {
                    return;
                }
                delay = (2 * delay).min(MAX_ASK_DELAY);
            }
        };
        spawn("name", work).map(drop)
    }

    /// Periodically restarts the containers that have ended, if that is allowed `until` some time.
    pub fn revive(&mut self, until: Option<Duration>) -> io::Result<()> {
        self.containers.allow_restarts(until);
        let is_due = |(at, thread): &(Instant, JoinHandle<()>)| {
            thread.is_finished() && at.elapsed() > RESTART_CHECK_INTERVAL
        };
        if until.is_none()
            || !self.containers.has_selectors()
            || !self.restart_check.as_ref().is_none_or(is_due)
        {
            return Ok(());
        }
        let (containers, units) = (Arc::clone(&self.containers), self.units.clone());
        let (resources, service) = (self.definition.resources.clone(), self.site.service.clone());
        let (inbox, generation) = (self.inbox.clone(), self.generation);
        let thread = spawn("revive", move || {
            for (index, resource) in resources.iter().enumerate() {
                let part = match resource {
                    Resource::Unit(unit) => Part::Unit(unit),
                    Resource::Command(_) => Part::Command,
                    Resource::Address(_) => continue,
                };
                let crashed = containers.restart(part.name(), || stage(units.as_deref(), part));
                // The inspection warns of an engine that does not answer.
                let log_failure =
                    |why: &Error| log::info!("{service}: no container is restarted: {why}");
                for container in crashed.inspect_err(log_failure).into_iter().flatten() {
                    inbox.send(Input::Outcome(generation, Event::Crashed(index, container)));
                }
            }
        })?;
        self.restart_check = Some((Instant::now(), thread));
        Ok(())
    }

    /// Periodically looks for containers on a machine without the lock, and stops them if it
    /// `is_standby`. The result arrives as an input.
    pub fn sweep(&mut self, is_standby: bool) -> io::Result<()> {
        self.containers.set_standby(is_standby);
        let is_due = |(at, thread): &(Instant, JoinHandle<()>)| {
            thread.is_finished() && at.elapsed() > SWEEP_PAUSE
        };
        if self.clients.is_none() || !self.sweeps.latest.as_ref().is_none_or(is_due) {
            return Ok(());
        }
        let (units, definition) = (self.units.clone(), self.definition.clone());
        let (containers, named) = (Arc::clone(&self.containers), Arc::clone(&self.sweeps.named));
        let inbox = self.inbox.clone();
        let is_first = self.sweeps.latest.is_none();
        let sweep = move |ask| {
            let mut named = named.lock().unwrap_or_else(PoisonError::into_inner);
            named.take_if(|(at, _)| is_first || at.elapsed() > SELECTOR_CACHE_TIME);
            let (_, selectors) = match &mut *named {
                Some(known) => known,
                None => match all_selectors(&containers, units.as_deref(), &definition, ask) {
                    Ok(selectors) => named.insert((Instant::now(), selectors)),
                    // systemd may be restarting, which says nothing about containers.
                    Err(why) => {
                        log::warn!("the units cannot be inspected: {why}");
                        return Ok(Vec::new());
                    }
                },
            };
            if selectors.is_empty() || would_wake_docker(units.as_deref())? {
                return Ok(Vec::new());
            }
            match containers.sweep(selectors) {
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::ConnectionRefused
                    ) =>
                {
                    Ok(Vec::new())
                }
                strays => strays,
            }
        };
        let thread = spawn("sweep", move || {
            // Stop what Docker has started at boot without waiting for Compose, which is slow.
            if is_first {
                inbox.send(Input::Swept(sweep(Ask::Never)));
            }
            inbox.send(Input::Swept(sweep(Ask::Again)));
        })?;
        self.sweeps.latest = Some((Instant::now(), thread));
        Ok(())
    }
}

fn outcome(definition: &Definition, fault: Option<Fault>) -> Event {
    match fault {
        None => Event::Inspected(Ok(())),
        Some(Fault::Shutdown) => Event::Terminate,
        Some(Fault::Unguarded) => Event::Unguarded,
        Some(Fault::Unit { name, why }) => failure(definition, &Resource::Unit(name), why),
    }
}

/// A container that should run, and that its restart policy does not start again.
fn ended_container(
    containers: &Containers,
    units: &Units,
    definition: &Definition,
) -> Option<Fault> {
    definition.units().find_map(|unit| {
        let warn = |why: &Error| log::warn!("the containers of {unit} cannot be inspected: {why}");
        let ended = containers.supervise(unit, || stage(Some(units), Part::Unit(unit)));
        let container = ended.inspect_err(warn).ok()??;
        let why = format!("the container {container} of {unit} has ended");
        Some(Fault::Unit { name: unit.to_owned(), why })
    })
}

/// Asks systemd, since the operator may restart a unit by hand.
fn stage(units: Option<&Units>, part: Part<'_>) -> Stage {
    let (Part::Unit(unit), Some(units)) = (part, units) else { return Stage::Up };
    match units.properties_of(unit, "ActiveState") {
        Ok(shown) if shown.get("ActiveState") == "activating" => Stage::Starting,
        Ok(shown) if shown.is_down() || shown.is_ending() => Stage::Down,
        Ok(_) => Stage::Up,
        Err(why) => {
            log::warn!("{unit} cannot be inspected: {why}");
            Stage::Down
        }
    }
}

/// Adds the containers that a part names now to those that it has. Returns whether Compose has
/// answered all questions.
fn update_selectors(
    containers: &Containers,
    units: Option<&Units>,
    definition: &Definition,
    part: Part<'_>,
    ask: Ask,
) -> io::Result<bool> {
    let naming = match (part, units) {
        (Part::Unit(unit), Some(units)) => {
            containers.of_unit(&units.properties_of(unit, naming::PROPERTIES)?, ask)
        }
        (Part::Unit(_), None) | (Part::Command, _) => containers.of_command(definition, ask),
    };
    containers.name(part.name(), &naming.selectors);
    Ok(!naming.lacks_answer)
}

fn all_selectors(
    containers: &Containers,
    units: Option<&Units>,
    definition: &Definition,
    ask: Ask,
) -> io::Result<BTreeSet<Selector>> {
    // Compose may connect to Docker.
    let ask = if would_wake_docker(units)? { Ask::Never } else { ask };
    let shown = units.map(|units| units.properties(naming::PROPERTIES)).transpose()?;
    let namings = shown.iter().flatten().map(|(_, unit)| containers.of_unit(unit, ask));
    let namings = namings.chain([containers.of_command(definition, ask)]);
    Ok(namings.flat_map(|naming| naming.selectors).collect())
}

/// Whether Docker is stopped, and a request would start it through its socket unit.
fn would_wake_docker(units: Option<&Units>) -> io::Result<bool> {
    let is_running = Path::new("/run/systemd/units/invocation:docker.service").is_symlink();
    let Some(units) = units.filter(|_| !is_running) else { return Ok(false) };
    Ok(!units.properties_of("docker.socket", "ActiveState")?.is_down())
}

const INSPECT_OFTEN: Duration = Duration::from_millis(250);
const INSPECT_RARELY: Duration = Duration::from_secs(5);
/// Compose is asked for the name only after this time, so that it does not slow the start down.
const ASK_DELAY: Duration = Duration::from_secs(2);
const MAX_ASK_DELAY: Duration = Duration::from_secs(60);
const RESTART_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_secs(2);
/// Reading the units takes a process.
const SELECTOR_CACHE_TIME: Duration = Duration::from_secs(60);
