//! Detects processes of a service that start containers through an engine, as scripts do.

mod connections;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::containers::Names;
use super::containers::naming::{Naming, Selector};
use super::unit_files::agent_unit;
use crate::hold::delegation::ENGINE_TOOLS;
use crate::hold::guard::TOKEN;
use crate::hold::guard::units::control_group;
use crate::system::systemd::Systemd;
use connections::{Connection, Connections, Process};

/// Examines the processes of one service.
pub struct Clients {
    service: String,
    /// The client of each part that has started a container, and may have exited since.
    seen: Mutex<BTreeMap<String, Client>>,
    connections: Connections,
    /// The first connection of each part, which may have been closed since.
    connected: Mutex<BTreeMap<String, Connection>>,
}

/// A running command-line tool of an engine.
#[derive(Clone)]
pub struct Client {
    pub program: String,
    /// Otherwise it may only watch, or pull an image.
    pub starts_container: bool,
    /// The Docker containers that its command line names.
    selectors: BTreeSet<Selector>,
}

/// A part of a service that has processes.
#[derive(Clone, Copy)]
pub enum Part<'a> {
    Unit(&'a str),
    Command,
}

impl Clients {
    pub fn new(systemd: Systemd, service: &str) -> Self {
        Self {
            service: service.to_owned(),
            seen: Mutex::default(),
            connections: Connections::new(systemd),
            connected: Mutex::default(),
        }
    }

    /// Calls `poll` for a while after a part has started, at first often, until it returns false.
    pub fn observe(&self, part: Part<'_>, mut poll: impl FnMut() -> bool) {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).remove(part.name());
        self.connected.lock().unwrap_or_else(PoisonError::into_inner).remove(part.name());
        let started_at = Instant::now();
        thread::sleep(FIRST_POLL);
        while started_at.elapsed() < OBSERVATION_TIME && poll() {
            thread::sleep((started_at.elapsed() / 20).max(FIRST_POLL));
        }
    }

    /// The client that has started a container for this part, or else any that it has now.
    pub fn find(&self, part: Part<'_>) -> io::Result<Option<Client>> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let mut found = seen.get(part.name()).cloned();
        for entry in fs::read_dir("/proc")? {
            if found.as_ref().is_some_and(|client| client.starts_container) {
                break;
            }
            found = self.client(&entry?.path(), part).or(found);
        }
        if let Some(client) = found.clone().filter(|client| client.starts_container) {
            seen.insert(part.name().to_owned(), client);
        }
        Ok(found)
    }

    /// The containers that the clients were seen to start.
    pub fn selectors(&self) -> BTreeSet<Selector> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.values().flat_map(|client| client.selectors.clone()).collect()
    }

    /// The part's connection to an engine, if it was seen to have one.
    pub fn connection(&self, part: Part<'_>) -> io::Result<Option<Connection>> {
        let mut connected = self.connected.lock().unwrap_or_else(PoisonError::into_inner);
        if !connected.contains_key(part.name()) {
            let is_own = |Process { id, group, .. }: &Process| {
                self.belongs(Path::new(&format!("/proc/{id}")), group, part)
            };
            let found = self.connections.find(is_own)?;
            connected.extend(found.map(|connection| (part.name().to_owned(), connection)));
        }
        Ok(connected.get(part.name()).cloned())
    }

    fn belongs(&self, process: &Path, group: &str, part: Part<'_>) -> bool {
        let is_in = |unit: &str| group.split('/').any(|name| name == unit);
        let has_token = |variables: Vec<u8>| {
            variables.split(|byte| *byte == 0).any(|entry| entry.starts_with(TOKEN.as_bytes()))
        };
        match part {
            Part::Unit(unit) => is_in(unit),
            // The agent's checks and hooks have no token.
            Part::Command => {
                is_in(&agent_unit(&self.service))
                    && fs::read(process.join("environ")).is_ok_and(has_token)
            }
        }
    }

    fn client(&self, process: &Path, part: Part<'_>) -> Option<Client> {
        // It may have ended. Its words need not be UTF-8.
        let read =
            |name| Some(String::from_utf8_lossy(&fs::read(process.join(name)).ok()?).into_owned());
        let program = read("comm")?.trim_end().to_owned();
        if !ENGINE_TOOLS.contains(&program.as_str()) {
            return None;
        }
        let groups = read("cgroup")?;
        let belongs = self.belongs(process, control_group(&groups)?, part);
        let command = read("cmdline").filter(|_| belongs)?.replace('\0', " ");
        // Nothing that a process has in its command line is run to find a name.
        let naming = Naming::of_command(&command, None, &|_| Names::default());
        let starts_container = if program.starts_with("docker") {
            naming.starts_containers
        } else {
            command.split(' ').any(|word| ["launch", "run", "start", "up"].contains(&word))
        };
        Some(Client { program, starts_container, selectors: naming.selectors })
    }
}

impl<'a> Part<'a> {
    /// A name that no other part of the service has.
    pub const fn name(self) -> &'a str {
        match self {
            Self::Unit(unit) => unit,
            Self::Command => "command",
        }
    }
}
const FIRST_POLL: Duration = Duration::from_millis(100);
const OBSERVATION_TIME: Duration = Duration::from_secs(30);
