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
    Ok(())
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
        let name = name.strip_prefix('_').unwrap_or(name);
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
        match kill(Pid::from_raw(process), Signal::SIGKILL) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => return Err(error.into()),
        }
    }
    for child in children(group)? {
        kill_members(&child, killed)?;
    }
    Ok(killed.len() > before)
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
