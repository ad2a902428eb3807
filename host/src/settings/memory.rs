//! The memory of this machine, and whether it suffices for the store.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use coracle::Condition;
use coracle_server::Handle;
use coracle_server::internal::HandleInternals;
use coracle_store::Store;
use coracle_store::internal::memory::Shortage;
use log::warn;

use crate::os::{self, thread};
use crate::system::threads;
use crate::text::print::complain;

/// The bytes that this process may use: the machine's memory, or less in a control group with a
/// limit. `None` on systems other than Linux.
pub fn available() -> Option<u64> {
    // A 32-bit process cannot count on more address space than this.
    let addressable = if usize::BITS < 64 { 2 << 30 } else { u64::MAX };
    available_under(&os::system_root()?).map(|bytes| bytes.min(addressable))
}

/// Warns the user of a command if this machine is too small for a store of up to `limit` bytes
/// that has this many keys.
pub fn check(limit: u64, keys: u64) {
    if let Some(shortage) = available().and_then(|memory| Shortage::of(memory, limit, keys)) {
        complain(format_args!("warning: this machine {shortage}: {}", Shortage::REMEDY));
    }
}

/// Logs a warning, now or later, if `memory` is too little for the cluster's limit or for the node's
/// `own`. It is repeated only for another limit.
///
/// # Errors
/// If there is no thread for it.
pub fn watch(member: Handle<Store>, memory: u64, own: u64) -> io::Result<()> {
    let mut warned_of = None;
    let mut check = move |limit, keys| {
        let Some(shortage) = Shortage::of(memory, limit, keys) else { return };
        if warned_of.replace(limit) != Some(limit) {
            warn!("this node {shortage}: {}", Shortage::REMEDY);
        }
    };
    check(own, 0);
    let watch = move || {
        loop {
            thread::sleep(INTERVAL);
            let usage = member.begin_look(|node| {
                let (raft, store) = (node.raft(), node.machine());
                // Otherwise the state may be from before the limit was lowered.
                let is_current = raft.condition() == Condition::Ready && raft.leader().is_some();
                is_current.then(|| (store.capacity().bytes, store.len() as u64))
            });
            match os::wait_for(usage) {
                Ok(Some((agreed, keys))) => check(agreed.max(own), keys),
                Ok(None) => {}
                // The member has ended.
                Err(_) => return,
            }
        }
    };
    threads::spawn("memory", watch).map(drop)
}

fn available_under(root: &Path) -> Option<u64> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).ok();
    let summary = read("proc/meminfo".as_ref())?;
    let total = summary.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let mut least = total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)?;
    // A kernel may have no control groups, and a group no limit or no file for one.
    for line in read("proc/self/cgroup".as_ref()).iter().flat_map(|text| text.lines()) {
        let Some((controllers, group)) = line.split_once(':').and_then(|it| it.1.split_once(":/"))
        else {
            continue;
        };
        let limits = match controllers {
            "" => LIMITS_V2,
            _ if controllers.split(',').any(|it| it == "memory") => LIMITS_V1,
            _ => continue,
        };
        // A container may see its own group as the top one.
        for folder in Path::new(group).ancestors() {
            let folder = Path::new("sys/fs/cgroup").join(controllers).join(folder);
            let limit = |(file, label): &(&str, &str)| {
                let text = read(&folder.join(file))?;
                text.lines().find_map(|line| line.strip_prefix(label))?.trim().parse().ok()
            };
            least = limits.iter().filter_map(limit).fold(least, u64::min);
        }
    }
    Some(least)
}

/// The files of a control group that state a limit, and the label before it.
const LIMITS_V2: &[(&str, &str)] = &[("memory.max", "")];
/// The second includes the groups above, even those that a container cannot see.
const LIMITS_V1: &[(&str, &str)] =
    &[("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")];
const INTERVAL: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    /// The memory of a machine with 8,192,000 bytes and these files.
    fn with(groups: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:        8000 kB\nMemFree:          100 kB");
        write("proc/self/cgroup", groups);
        limits.iter().for_each(|(name, text)| write(&format!("sys/fs/cgroup/{name}"), text));
        available_under(root.path())
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let limits =
            [("a/b/c/memory.max", "max"), ("a/b/memory.max", "700"), ("a/memory.max", "900")];
        assert_eq!(with("0::/a/b/c", &limits), Some(700));
        assert_eq!(with("0::/a", &limits), Some(900));
        assert_eq!(with("0::/", &[("memory.max", "500")]), Some(500));
    }

    #[test]
    fn the_first_version_of_control_groups_counts_also_in_a_container() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/1\n0::/";
        assert_eq!(with(groups, &[("memory/docker/1/memory.limit_in_bytes", "600")]), Some(600));
        assert_eq!(with(groups, &[("memory/memory.limit_in_bytes", "400")]), Some(400));
    }

    #[test]
    fn a_limit_above_the_groups_that_a_container_sees_counts() {
        let statistics = "cache 5\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 200";
        let own = ("memory/memory.limit_in_bytes", "9223372036854771712");
        assert_eq!(with("4:memory:/", &[own, ("memory/memory.stat", statistics)]), Some(300));
        assert_eq!(with("4:cpu,memory:/a", &[("cpu,memory/a/memory.stat", statistics)]), Some(300));
    }

    #[test]
    fn without_a_lower_limit_the_machine_counts() {
        assert_eq!(with("", &[]), Some(8_192_000));
        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712")];
        assert_eq!(with("4:memory:/", &unlimited), Some(8_192_000));
        assert_eq!(available_under(tempfile::tempdir().unwrap().path()), None);
    }
}
