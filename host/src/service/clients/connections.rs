//! Finds processes that are connected to an engine, whatever library they use.
//!
//! An *engine* is a unit that manages control groups of its own, as Docker's does. A connection does not
//! show what it is for: proxies, for example, only watch.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use crate::hold::guard::units::control_group;
use crate::service::netlink;
use crate::system::systemd::Systemd;

/// Examines the Unix sockets of this machine.
pub struct Connections {
    systemd: Systemd,
    /// The engine that serves each socket address, if any.
    engines: Mutex<BTreeMap<Vec<u8>, Option<String>>>,
}

/// A group of processes that has talked to an engine.
#[derive(Clone)]
pub struct Connection {
    /// The engine's unit.
    pub engine: String,
    /// When the oldest of those processes started.
    since: u64,
}

pub struct Process {
    pub id: u32,
    pub group: String,
    parent: u32,
    /// In clock ticks since the boot.
    started: u64,
}

impl Connections {
    pub fn new(systemd: Systemd) -> Self {
        Self { systemd, engines: Mutex::default() }
    }

    /// The connection of these processes, if they have one now.
    pub fn find(&self, is_own: impl Fn(&Process) -> bool) -> io::Result<Option<Connection>> {
        let (own, others): (Vec<_>, Vec<_>) = processes()?.into_iter().partition(is_own);
        let Some(since) = own.iter().map(|process| process.started).min() else { return Ok(None) };
        let open: Vec<_> =
            own.iter().flat_map(|process| sockets(process, CLIENT_DESCRIPTORS)).collect();
        for server in netlink::accepted_sockets()? {
            if open.contains(&server.peer)
                && let Some(engine) = self.engine(&server, &others)?
            {
                return Ok(Some(Connection { engine, since }));
            }
        }
        Ok(None)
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
            let delegate =
                self.systemd.control(&["show", "--value", "--property=Delegate", "--", unit])?;
            engine = (delegate == "yes").then(|| unit.to_owned());
        }
        // A connection that has just been closed says nothing about its address.
        let is_open = || Ok::<_, io::Error>(netlink::accepted_sockets()?.contains(server));
        if daemon.is_some() || is_open()? {
            engines.insert(server.address.clone(), engine.clone());
        }
        Ok(engine)
    }
}

impl Connection {
    /// Whether a container is younger than these processes. It may be somebody else's.
    pub fn has_newer_container(&self) -> io::Result<bool> {
        Ok(container_starts(&processes()?).values().any(|started| self.since <= *started))
    }
}

/// The start time of each control group that is not systemd's own, a service or a login.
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
            let fields = Vec::from_iter(stat.rsplit_once(") ")?.1.split(' '));
            let (parent, started) = (fields.get(1)?.parse().ok()?, fields.get(19)?.parse().ok()?);
            let group = control_group(&read("cgroup")?)?.to_owned();
            (fields[0] != "Z").then_some(Process { id, group, parent, started })
        };
        all.extend(parse());
    }
    Ok(all)
}

/// The inodes of the sockets among a process's first descriptors. It may end at any time.
fn sockets(process: &Process, limit: usize) -> impl Iterator<Item = u32> + use<> {
    let entries = fs::read_dir(format!("/proc/{}/fd", process.id)).into_iter().flatten();
    entries.take(limit).filter_map(|entry| {
        let target = fs::read_link(entry.ok()?.path()).ok()?;
        target.to_str()?.strip_circumfix("socket:[", ']')?.parse().ok()
    })
}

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
            group: group.into(),
            started,
        });
        let expected = [("/docker/2", 5), ("/system.slice/docker-1.scope", 4)];
        assert_eq!(container_starts(&processes), expected.into());
    }
}
