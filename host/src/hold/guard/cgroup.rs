//! A control group for a command without a PID namespace.
//!
//! It kills all its processes at once, even those that this user may not signal. It is only an aid:
//! the reaper kills without it too, and never takes its word that they are gone.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

/// A version 2 control group that was created for one task.
#[derive(Clone, Debug)]
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates one below that of this process, if the system allows it.
    pub fn create() -> Option<Self> {
        let name = format!("coracle-hold-{:016x}", getrandom::u64().ok()?);
        let cgroup = Self(own()?.join(name));
        fs::create_dir(&cgroup.0).ok()?;
        // Linux has it since 5.14.
        if cgroup.0.join(KILL).exists() {
            return Some(cgroup);
        }
        cgroup.remove();
        None
    }

    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Moves this process into it, if the system allows it.
    pub fn join(&self) {
        let _joined = fs::write(self.0.join("cgroup.procs"), "0");
    }

    /// Sends SIGKILL to its processes, if it still exists.
    pub fn kill(&self) {
        let _killed = fs::write(self.0.join(KILL), "1");
    }

    /// Removes it, after a moment if killed processes are still exiting.
    pub fn remove(&self) {
        for _ in 0..REMOVE_ATTEMPTS {
            if fs::remove_dir(&self.0).is_ok() || !self.0.exists() {
                return;
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl From<PathBuf> for Cgroup {
    fn from(path: PathBuf) -> Self {
        Self(path)
    }
}

/// The directory of the control group of this process.
fn own() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let group = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::"))?);
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let process = std::process::id().to_string();
    mounts.lines().filter(|line| line.contains(" - cgroup2 ")).find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (root, mount) = (fields.next()?, fields.next()?);
        let directory = Path::new(mount).join(group.strip_prefix(root).ok()?);
        let members = fs::read_to_string(directory.join("cgroup.procs")).ok()?;
        members.lines().any(|member| member == process).then_some(directory)
    })
}

const KILL: &str = "cgroup.kill";
const REMOVE_ATTEMPTS: u32 = 20;
