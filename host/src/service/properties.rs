//! What `systemctl show` says about a unit.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::unit_files::RECORDER;

/// Some properties of a unit.
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    pub fn parse(text: &str) -> Self {
        let mut all = BTreeMap::<String, String>::new();
        // A unit with several commands has a line for each.
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            all.entry(name.to_owned()).or_default().push_str(value);
        }
        Self(all)
    }

    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn is_down(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed")
    }

    pub fn load_problem(&self, unit: &str) -> Option<String> {
        match self.get("LoadState") {
            "loaded" => None,
            "not-found" => Some(format!("systemd has no unit {unit}")),
            state => Some(format!("{unit} is {state}: see `systemctl status {unit}`")),
        }
    }

    /// The words of the commands in a property such as `ExecStart`.
    pub fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name).split([' ', ';']).map(|word| word.trim_start_matches("argv[]="))
    }

    /// Whether it has a stop command of its own.
    pub fn has_stop(&self) -> bool {
        self.stop_commands().next().is_some()
    }

    /// Whether it has a stop command of its own whose failure is not ignored.
    pub fn has_decisive_stop(&self) -> bool {
        self.decisive_stops().next().is_some()
    }

    /// Those commands.
    pub fn decisive_stops(&self) -> impl Iterator<Item = &str> {
        self.stop_commands().filter(|command| command.contains("; ignore_errors=no ;"))
    }

    fn stop_commands(&self) -> impl Iterator<Item = &str> {
        let all = ["ExecStop", "ExecStopPost"].into_iter();
        let all = all.flat_map(|name| self.get(name).split("{ path=").skip(1));
        all.filter(|command| !command.contains(RECORDER))
    }

    /// Whether its control group is populated, in any of the layouts that systemd supports.
    pub fn has_processes(&self) -> bool {
        let Some(group) = self.get("ControlGroup").strip_prefix('/') else { return false };
        ["", "unified", "systemd"].iter().any(|layout| {
            let directory = Path::new("/sys/fs/cgroup").join(layout).join(group);
            let read = |file| fs::read_to_string(directory.join(file));
            read("cgroup.events").is_ok_and(|events| events.contains("populated 1"))
                || read("cgroup.procs").is_ok_and(|processes| !processes.is_empty())
        })
    }
}
