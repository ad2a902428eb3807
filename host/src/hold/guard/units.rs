//! Kills the processes of systemd units without systemd, which may be reloading or hung.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Sends SIGKILL to all processes of these units, which have the same manager as this process.
pub fn kill_all(units: &[String]) -> io::Result<()> {
    let own = fs::read_to_string("/proc/self/cgroup")?;
    let mut groups = Vec::new();
    for root in roots(&own, Path::new("/sys/fs/cgroup")) {
        find(&root, units, &mut groups)?;
    }
    for group in &groups {
        // Only version 2 has this file, since Linux 5.14.
        if fs::write(group.join("cgroup.kill"), "1").is_err() {
            let mut killed = BTreeSet::new();
            // A process may fork between the listing and the signal.
            while kill_members(group, &mut killed)? {}
        }
    }
    kill_escaped(units).map(drop)
}

/// A process that a unit has started, but that has left the unit's control group.
#[cfg_attr(not(feature = "service"), expect(dead_code, reason = "only services describe it"))]
pub struct Escaped<'a> {
    pub unit: &'a str,
    pub process: i32,
    /// Its control group now.
    pub group: String,
}

/// The timer slack that marks the processes of a unit: a little above the usual 50 µs.
///
/// Unlike the environment or open files, it survives `su -` and daemonization.
pub fn timer_slack(unit: &str) -> u32 {
    50_001 + crc32fast::hash(unit.as_bytes()) % 9_973
}

/// Finds the processes of these units that PAM or `systemd-run --scope` has moved elsewhere.
pub fn escaped(units: &[String]) -> io::Result<Vec<Escaped<'_>>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(process) = entry.file_name().to_string_lossy().parse() else { continue };
        // It may have ended, or be protected even from root.
        let read = |name| fs::read_to_string(entry.path().join(name)).ok();
        let slack = read("timerslack_ns").and_then(|text| text.trim().parse().ok());
        let Some(unit) = units.iter().find(|unit| Some(timer_slack(unit)) == slack) else {
            continue;
        };
        let is_zombie = read("stat")
            .is_none_or(|it| it.rsplit(") ").next().is_some_and(|it| it.starts_with('Z')));
        let group = read("cgroup").and_then(|text| foreign_group(&text, unit));
        found.extend(group.filter(|_| !is_zombie).map(|group| Escaped { unit, process, group }));
    }
    Ok(found)
}

/// Sends SIGKILL to the processes that have left these units. Returns whether there were any.
pub fn kill_escaped(units: &[String]) -> io::Result<bool> {
    let mut killed = BTreeSet::new();
    loop {
        let found = escaped(units)?;
        let new: Vec<_> = found.iter().filter(|it| killed.insert(it.process)).collect();
        if new.is_empty() {
            return Ok(!killed.is_empty());
        }
        new.iter().try_for_each(|it| kill_process(it.process))?;
    }
}

/// The group in systemd's hierarchy, given the text of a `/proc/PID/cgroup`.
pub fn control_group(groups: &str) -> Option<&str> {
    let group = |prefix| groups.lines().find_map(|line| Some(line.split_once(prefix)?.1));
    // In a container, systemd may not use the version 1 hierarchy of its host.
    group(":name=systemd:").filter(|group| *group != "/").or_else(|| group("0::"))
}

/// The scope of a process, given the text of its `/proc/PID/cgroup`, unless that is part of the unit.
///
/// A process in another service is not ours: that one has the same slack by chance.
fn foreign_group(groups: &str, unit: &str) -> Option<String> {
    let group = control_group(groups)?;
    let is_foreign = group.ends_with(".scope") && group.split('/').all(|part| part != unit);
    is_foreign.then(|| group.rsplit('/').next().unwrap_or(group).to_owned())
}

/// The manager's directory in each of its hierarchies, given the text of `/proc/self/cgroup`.
///
/// A container may see the groups of its host, which has units of the same names.
fn roots(own: &str, mount: &Path) -> Vec<PathBuf> {
    let root = |(layout, prefix): (&str, &str)| {
        let (_, group) = own.lines().find_map(|line| line.split_once(prefix))?;
        let unit = Some(mount.join(layout).join(group)).filter(|it| it.is_dir())?;
        let is_service = unit.extension().is_some_and(|kind| kind == "service");
        unit.ancestors().skip(1).find(|it| !is_slice(it)).filter(|_| is_service).map(Path::to_owned)
    };
    let layouts = [("", "0::/"), ("unified", "0::/"), ("systemd", ":name=systemd:/")];
    layouts.into_iter().filter_map(root).collect()
}

/// Collects the groups of the units in a slice, and in the slices below it.
fn find(slice: &Path, units: &[String], groups: &mut Vec<PathBuf>) -> io::Result<()> {
    for child in children(slice)? {
        let name = child.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        // systemd escapes names that could be the kernel's with an underscore.
        let name = name.trim_prefix('_');
        if units.iter().any(|unit| unit == name) {
            groups.push(child);
        } else if is_slice(&child) {
            find(&child, units, groups)?;
        }
    }
    Ok(())
}

/// Kills the processes in and below a group. Returns whether any were not yet in `killed`.
fn kill_members(group: &Path, killed: &mut BTreeSet<i32>) -> io::Result<bool> {
    let before = killed.len();
    let members = unless_gone(fs::read_to_string(group.join("cgroup.procs")))?.unwrap_or_default();
    // Those of other namespaces are listed as zero.
    for process in members.lines().filter_map(|it| it.parse::<i32>().ok()).filter(|it| *it > 0) {
        killed.insert(process);
        kill_process(process)?;
    }
    for child in children(group)? {
        kill_members(&child, killed)?;
    }
    Ok(killed.len() > before)
}

fn kill_process(process: i32) -> io::Result<()> {
    match kill(Pid::from_raw(process), Signal::SIGKILL) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn children(group: &Path) -> io::Result<Vec<PathBuf>> {
    let mut children = Vec::new();
    for entry in unless_gone(fs::read_dir(group))?.into_iter().flatten() {
        let path = unless_gone(entry)?.map(|entry| entry.path());
        children.extend(path.filter(|path| path.is_dir()));
    }
    Ok(children)
}

/// systemd removes a group as soon as it is empty.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if error.raw_os_error() == Some(nix::libc::ENODEV) => Ok(None),
        other => other.map(Some),
    }
}

fn is_slice(group: &Path) -> bool {
    group.extension().is_some_and(|kind| kind == "slice")
}
