//! The Docker containers of a service, which run outside its control groups.
//!
//! A unit's commands name them, and the engine says what has become of them. All calls block.

pub mod engine;
pub mod naming;
mod notes;
mod projects;
mod restarts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use coracle_service::Definition;

use super::properties::Properties;
use engine::{Container, Engine};
use naming::{Naming, Selector};
use notes::Notes;
use projects::Projects;
pub use projects::{Ask, Names};
pub use restarts::Stage;
use restarts::{Needed, Restarts};

/// What one agent knows about its service's containers. Each belongs to a part of the service.
pub struct Containers {
    engine: Engine,
    /// The containers that each part has named, and the ids of those, since its last confirmed stop.
    /// They stay its own if they are renamed, or if the unit is edited.
    known: Mutex<BTreeMap<String, Tracked>>,
    /// The restart policy that each container had, by its id. Docker forgets it once it is off.
    policies: Mutex<Notes>,
    projects: Projects,
    /// Whether [`sweep`](Self::sweep) may stop containers, and a lock that it holds meanwhile.
    is_standby: AtomicBool,
    sweeping: Mutex<()>,
    /// Until when [`restart`](Self::restart) may start containers, and a lock that it holds meanwhile.
    restarts_until: Mutex<Option<Duration>>,
    restarting: Mutex<()>,
}

#[derive(Clone, Default)]
struct Tracked {
    selectors: BTreeSet<Selector>,
    ids: BTreeSet<String>,
    /// When the part began to start.
    since: Option<SystemTime>,
    /// The restarts of each container that has run, by its id.
    restarts: BTreeMap<String, Restarts>,
    /// The ids of those whose restart policy is off, and stays so.
    settled: BTreeSet<String>,
    /// Those that should run, by their id.
    needed: BTreeMap<String, Needed>,
}

impl Containers {
    /// Keeps its files at `notes` with added extensions; they must survive a reboot. `volumes` are
    /// the service's mount points.
    pub fn new(engine: Engine, notes: &Path, volumes: Vec<PathBuf>) -> Self {
        Self {
            engine,
            known: Mutex::default(),
            policies: Mutex::new(Notes::new(notes.with_extension("policies"))),
            projects: Projects::new(notes.with_extension("projects"), volumes),
            is_standby: AtomicBool::new(false),
            sweeping: Mutex::default(),
            restarts_until: Mutex::default(),
            restarting: Mutex::default(),
        }
    }

    /// What a unit says about its containers. Needs the [`naming::PROPERTIES`].
    pub fn of_unit(&self, unit: &Properties, ask: Ask) -> Naming {
        let since = Instant::now();
        Naming::of_unit(unit, &|compose| self.projects.names(compose, ask, since))
    }

    /// The same for a service's command.
    pub fn of_command(&self, definition: &Definition, ask: Ask) -> Naming {
        let (command, since) = (definition.command().unwrap_or_default().join(" "), Instant::now());
        let user = definition.user.as_deref();
        Naming::of_command(&command, user, &|compose| self.projects.names(compose, ask, since))
    }

    /// Whether the engine has any of these containers, running or not.
    pub fn exist(&self, selectors: &BTreeSet<Selector>) -> io::Result<bool> {
        Ok(self.engine.list()?.iter().any(|container| is_selected(container, selectors)))
    }

    /// The ids of those of these containers that were created since this time.
    pub fn created_since(
        &self,
        selectors: &BTreeSet<Selector>,
        time: SystemTime,
    ) -> io::Result<Vec<String>> {
        let mut all = self.engine.list()?;
        all.retain(|container| is_selected(container, selectors) && !container.is_older_than(time));
        Ok(all.into_iter().map(|container| container.id).collect())
    }

    /// Stops a container. A client that is killed may leave one that it has created, but not started.
    pub fn end(&self, id: &str) -> io::Result<()> {
        self.engine.stop(id)?;
        if self.engine.settings(id)?.is_some_and(|settings| settings.is_abandoned) {
            self.engine.remove(id)?;
        }
        Ok(())
    }

    /// Adds to the containers of a part.
    pub fn name(&self, part: &str, selectors: &BTreeSet<Selector>) {
        lock(&self.known).entry(part.to_owned()).or_default().selectors.extend(selectors.clone());
    }

    /// Whether the engine has shown a container of this part since its last confirmed stop.
    pub fn has_seen(&self, part: &str) -> bool {
        lock(&self.known).get(part).is_some_and(|known| !known.ids.is_empty())
    }

    /// Stops what the part's stop commands have left. Returns whether the engine has confirmed that
    /// nothing runs, which it cannot for a part that names no containers.
    ///
    /// # Errors
    /// If a container still runs, or the engine does not answer.
    pub fn stop(&self, part: &str) -> io::Result<bool> {
        let left = match self.find(part) {
            // This machine's `docker` is another program, such as Podman.
            Err(error) if error.kind() == ErrorKind::NotFound && !self.has_seen(part) => {
                return Ok(false);
            }
            left => left?,
        };
        self.disable_policies(part);
        // The list does not show a restart in progress, such as that of an agent that has died.
        let may_run = |container: &&Container| {
            container.is_active()
                || container.is_new()
                || lock(&self.policies).get(&container.id).is_some()
        };
        if left.iter().any(|container| may_run(&container)) {
            left.iter().filter(may_run).try_for_each(|container| self.end(&container.id))?;
            if let Some(container) = self.find(part)?.iter().find(|container| container.is_active())
            {
                return Err(Error::other(format!("the container {} still runs", container.name())));
            }
        }
        Ok(lock(&self.known).get(part).is_some_and(|known| !known.selectors.is_empty()))
    }

    /// Forgets the containers of a part whose stop is confirmed.
    pub fn forget(&self, part: &str) {
        lock(&self.known).remove(part);
    }

    /// Records whether this machine is a standby outside maintenance. It does not block.
    pub fn set_standby(&self, is_standby: bool) {
        self.is_standby.store(is_standby, Ordering::SeqCst);
    }

    /// Waits until no sweep is stopping a container. A start must call this first.
    pub fn await_sweep(&self) {
        drop(lock(&self.sweeping));
    }

    /// Looks for containers on a machine without the lock, and on a standby stops them. Returns the
    /// names of those that ran, each with whether it was stopped.
    pub fn sweep(&self, selectors: &BTreeSet<Selector>) -> io::Result<Vec<(String, bool)>> {
        let mut strays = Vec::new();
        for container in self.engine.list()?.iter().filter(|listed| is_selected(listed, selectors))
        {
            let _sweeping = lock(&self.sweeping);
            let is_standby = self.is_standby.load(Ordering::SeqCst);
            let mut outcome = Ok(());
            if is_standby {
                // Docker starts a container with the policy `always` at its own start, even a stopped one.
                outcome = self.disable_policy(&container.id);
            }
            if container.is_active() {
                let stopped = is_standby.then(|| self.engine.stop(&container.id));
                strays.push((container.name().to_owned(), matches!(stopped, Some(Ok(())))));
                outcome = outcome.and(stopped.unwrap_or(Ok(())));
            }
            if let Err(why) = outcome {
                log::warn!("the container {}: {why}", container.name());
            }
        }
        Ok(strays)
    }

    fn find(&self, part: &str) -> io::Result<Vec<Container>> {
        let known = lock(&self.known).get(part).cloned().unwrap_or_default();
        if known.selectors.is_empty() {
            return Ok(Vec::new());
        }
        // Another thread may meanwhile note a container that is newer than the list.
        let noted = lock(&self.policies).keys();
        let mut all = self.engine.list()?;
        for key in noted.iter().filter(|key| all.iter().all(|it| !key.starts_with(&it.id))) {
            lock(&self.policies).remove(key);
        }
        all.retain(|container| {
            known.ids.contains(&container.id) || is_selected(container, &known.selectors)
        });
        if let Some(known) = lock(&self.known).get_mut(part) {
            known.ids.extend(all.iter().map(|container| container.id.clone()));
        }
        Ok(all)
    }
}

fn is_selected(container: &Container, selectors: &BTreeSet<Selector>) -> bool {
    let label = |name| container.label(&format!("com.docker.compose.{name}"));
    let is_of = |project: &str, services: &[String]| {
        label("project") == Some(project)
            && (services.is_empty() || services.iter().any(|own| Some(&**own) == label("service")))
    };
    selectors.iter().any(|selector| match selector {
        Selector::Name(name) => {
            container.name() == name || name.len() >= SHORT_ID && container.id.starts_with(name)
        }
        Selector::Project { name, services } => is_of(name, services),
        Selector::Directory { path, name, services } => {
            is_of(name, services)
                && label("project.working_dir").map(Path::new) == Some(path.as_path())
        }
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The length of an id as `docker ps` prints it.
const SHORT_ID: usize = 12;
