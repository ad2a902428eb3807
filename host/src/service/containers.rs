//! Finds the containers that a daemon runs for a service, outside its control groups.
//!
//! They inherit nothing from the service, so two facts must come together. One of its processes is a
//! client of an *engine*: a unit that manages control groups of its own, as Docker's does. And a new
//! control group has begun at about the same time as that client. It may still be somebody else's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::netlink;
use super::unit_files::agent_unit;
use crate::hold::guard::TOKEN;
use crate::hold::guard::units::control_group;
use crate::system::systemd::Systemd;

/// Examines the processes of one service.
pub struct Containers {
    systemd: Systemd,
    service: String,
    /// The engine that serves each socket address, if any.
    engines: Mutex<BTreeMap<Vec<u8>, Option<String>>>,
    /// The first client of each part, which may have exited and left its container.
    clients: Mutex<BTreeMap<String, Client>>,
}

#[derive(Clone)]
struct Client {
    engine: String,
    is_tool: bool,
    /// The start times of containers that count as its own.
    window: RangeInclusive<u64>,
}

/// A part of a service that has processes.
#[derive(Clone, Copy)]
pub enum Part<'a> {
    Unit(&'a str),
    Command,
}

/// What a part has asked an engine for.
pub struct Delegation {
    /// The engine's unit.
    pub engine: String,
    /// Whether the client is the engine's command-line tool. Others, such as proxies, often only watch.
    pub is_tool: bool,
    /// The control groups of the containers. They may not have started yet.
    pub groups: BTreeSet<String>,
}

struct Process {
    id: u32,
    parent: u32,
    name: String,
    group: String,
    /// In clock ticks since the boot.
    started: u64,
}

impl Containers {
    pub fn new(systemd: Systemd, service: &str) -> Self {
        Self {
            systemd,
            service: service.to_owned(),
            engines: Mutex::default(),
            clients: Mutex::default(),
        }
    }

    /// Calls `look` for as long as new containers count as those of a part that starts now.
    pub fn observe(&self, part: Part<'_>, look: impl Fn()) {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).remove(part.name());
        let begun = Instant::now();
        while begun.elapsed() < WINDOW {
            thread::sleep((begun.elapsed() / 20).max(FIRST_LOOK));
            look();
        }
    }

    /// What the part has delegated, if it was seen to be a client of an engine.
    pub fn find(&self, part: Part<'_>) -> io::Result<Option<Delegation>> {
        let (own, others): (Vec<_>, Vec<_>) =
            processes()?.into_iter().partition(|process| self.belongs(process, part));
        if own.is_empty() {
            return Ok(None);
        }
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if !clients.contains_key(part.name()) {
            clients.extend(self.client(&own, &others)?.map(|it| (part.name().to_owned(), it)));
        }
        Ok(clients.get(part.name()).cloned().map(|Client { engine, is_tool, window }| {
            let starts = container_starts(&others).into_iter();
            let groups = starts.filter(|(_, at)| window.contains(at)).map(|it| it.0.to_owned());
            Delegation { engine, is_tool, groups: groups.collect() }
        }))
    }

    fn client(&self, own: &[Process], others: &[Process]) -> io::Result<Option<Client>> {
        let sockets: BTreeMap<_, _> = own
            .iter()
            .flat_map(|process| sockets(process, CLIENT_DESCRIPTORS).map(move |it| (it, process)))
            .collect();
        let oldest = own.iter().map(|process| process.started).min().unwrap_or_default();
        for server in netlink::accepted_sockets()? {
            let Some(Process { name, started, .. }) = sockets.get(&server.peer) else { continue };
            if let Some(engine) = self.engine(&server, others)? {
                // An earlier client of the same script may have started the container.
                let window =
                    started.saturating_sub(WINDOW_TICKS).max(oldest)..=started + WINDOW_TICKS;
                return Ok(Some(Client {
                    engine,
                    is_tool: TOOLS.contains(&name.as_str()),
                    window,
                }));
            }
        }
        Ok(None)
    }

    fn belongs(&self, process: &Process, part: Part<'_>) -> bool {
        let is_in = |unit: &str| process.group.split('/').any(|name| name == unit);
        match part {
            Part::Unit(unit) => is_in(unit),
            // The agent's checks and hooks have no token.
            Part::Command => {
                let has_token = |variables: Vec<u8>| {
                    variables.split(|byte| *byte == 0).any(|it| it.starts_with(TOKEN.as_bytes()))
                };
                is_in(&agent_unit(&self.service))
                    && fs::read(format!("/proc/{}/environ", process.id)).is_ok_and(has_token)
            }
        }
    }

    /// The unit of the daemon that has accepted this connection, if that is an engine.
    fn engine(&self, server: &netlink::Accepted, all: &[Process]) -> io::Result<Option<String>> {
        let mut engines = self.engines.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = engines.get(&server.address) {
            return Ok(known.clone());
        }
        let mut daemons = all.iter().filter(|it| it.parent == 1 && it.group.ends_with(".service"));
        let daemon = daemons.find(|it| sockets(it, usize::MAX).any(|inode| inode == server.inode));
        let mut engine = None;
        if let Some(unit) = daemon.and_then(|daemon| daemon.group.rsplit('/').next()) {
            let shown =
                self.systemd.control(&["show", "--value", "--property=Delegate", "--", unit])?;
            engine = (shown == "yes").then(|| unit.to_owned());
        }
        // A connection that has just been closed says nothing about its address.
        let is_open = || Ok::<_, io::Error>(netlink::accepted_sockets()?.contains(server));
        if daemon.is_some() || is_open()? {
            engines.insert(server.address.clone(), engine.clone());
        }
        Ok(engine)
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

/// How many of these control groups have a process.
pub fn count_running(groups: &[&str]) -> io::Result<usize> {
    let all = if groups.is_empty() { Vec::new() } else { processes()? };
    Ok(groups.iter().filter(|group| all.iter().any(|it| it.group == **group)).count())
}

/// When each control group has begun that is neither systemd's own, nor a service or a login.
fn container_starts(processes: &[Process]) -> BTreeMap<&str, u64> {
    let mut starts = BTreeMap::new();
    for Process { group, started, .. } in processes {
        let name = group.rsplit('/').next().unwrap_or_default();
        let is_ordinary = ["", "init.scope"].contains(&name)
            || name.starts_with("session-")
            // It has entered this machine's namespaces from outside.
            || group.starts_with("/..")
            || group.starts_with("/system.slice/") && group.contains(".service")
            || [".service", ".socket", ".mount", ".swap"].iter().any(|kind| name.ends_with(kind));
        if !is_ordinary {
            let first = starts.entry(group.as_str()).or_insert(*started);
            *first = (*first).min(*started);
        }
    }
    starts
}

/// All processes but zombies.
fn processes() -> io::Result<Vec<Process>> {
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        // It may have ended. Its name need not be UTF-8.
        let read = |name| {
            Some(String::from_utf8_lossy(&fs::read(entry.path().join(name)).ok()?).into_owned())
        };
        let parse = || {
            let (id, stat) = (entry.file_name().to_str()?.parse().ok()?, read("stat")?);
            let (head, rest) = stat.rsplit_once(") ")?;
            let (name, fields) =
                (head.split_once('(')?.1.to_owned(), Vec::from_iter(rest.split(' ')));
            let (parent, started) = (fields.get(1)?.parse().ok()?, fields.get(19)?.parse().ok()?);
            let group = control_group(&read("cgroup")?)?.to_owned();
            (fields[0] != "Z").then_some(Process { id, parent, name, group, started })
        };
        all.extend(parse());
    }
    Ok(all)
}

/// The inodes of the sockets among a process's first descriptors. It may end at any time.
fn sockets(process: &Process, most: usize) -> impl Iterator<Item = u32> + use<> {
    let entries = fs::read_dir(format!("/proc/{}/fd", process.id)).into_iter().flatten();
    entries.take(most).filter_map(|entry| {
        let target = fs::read_link(entry.ok()?.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

/// Programs whose work is always done by a daemon or the kernel.
pub const TOOLS: [&str; 10] = [
    "ctr",
    "docker",
    "docker-compose",
    "incus",
    "lxc",
    "machinectl",
    "mount",
    "nerdctl",
    "systemd-run",
    "virsh",
];
const FIRST_LOOK: Duration = Duration::from_millis(100);
/// A container counts as a client's if their starts are at most this far apart.
const WINDOW: Duration = Duration::from_secs(30);
/// `/proc` counts 100 ticks per second on all supported architectures.
const WINDOW_TICKS: u64 = WINDOW.as_secs() * 100;
/// A busy server has many more, and an engine's client very few.
const CLIENT_DESCRIPTORS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_begins_with_the_oldest_process_of_its_group() {
        let processes = [
            ("/", 1),
            ("/init.scope", 1),
            ("/system.slice/nginx.service", 2),
            ("/system.slice/box.service/libpod-payload-1", 2),
            ("/user.slice/user-0.slice/session-1.scope", 3),
            ("/system.slice/docker-1.scope", 9),
            ("/system.slice/docker-1.scope", 4),
            ("/docker/2", 5),
        ];
        let processes = processes.map(|(group, started)| Process {
            id: 2,
            parent: 1,
            name: String::new(),
            group: group.into(),
            started,
        });
        let expected = [("/docker/2", 5), ("/system.slice/docker-1.scope", 4)];
        assert_eq!(container_starts(&processes), expected.into());
    }
}
