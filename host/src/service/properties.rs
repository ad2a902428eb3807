//! What `systemctl show` says about a unit.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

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
        self.0.get(name).map_or_default(String::as_str)
    }

    pub fn is_down(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed")
    }

    pub fn is_ending(&self) -> bool {
        self.get("ActiveState") == "deactivating"
    }

    /// Why a unit that should be active is not, if so. `now` is on the monotonic clock.
    ///
    /// A restart by hand or by a package's script is no failure, unless its stop takes long.
    pub fn fault(&self, now: Duration) -> Option<String> {
        let has_job = !self.get("Job").is_empty();
        let exited_at = self.get("ActiveExitTimestampMonotonic").parse().map(Duration::from_micros);
        let is_late = exited_at.is_ok_and(|exited_at| exited_at + RESTART_LIMIT < now);
        let is_ending = self.is_ending();
        let has_ended = if has_job { is_ending && is_late } else { is_ending || self.is_down() };
        has_ended.then(|| match self.get("Result") {
            "success" | "" if is_ending => "is stopping".to_owned(),
            "success" | "" => "has stopped".to_owned(),
            result => format!("has failed ({result})"),
        })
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

    /// The unit's own commands in a property such as `ExecStart`, without their quotes.
    pub fn commands(&self, name: &str) -> impl Iterator<Item = &str> {
        let all = self.get(name).split(" ; argv[]=").skip(1);
        let all = all.filter_map(|rest| rest.split(" ; ignore_errors=").next());
        all.filter(|command| !command.contains(RECORDER))
    }

    /// Whether it has a stop command of its own.
    pub fn has_stop(&self) -> bool {
        self.stop_commands().next().is_some()
    }

    /// Whether it has a stop command of its own whose failure is not ignored.
    pub fn has_decisive_stop(&self) -> bool {
        self.stop_commands().any(|command| command.contains("; ignore_errors=no ;"))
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

const RESTART_LIMIT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_that_stays_in_deactivating_is_not_running() {
        for (state, job, seconds, is_fault) in [
            ("active", "", 99, false),
            ("deactivating", "", 1, true),
            ("deactivating", "7", 11, false),
            ("deactivating", "7", 12, true),
            ("inactive", "7", 99, false),
            ("failed", "", 1, true),
        ] {
            let text =
                format!("ActiveState={state}\nJob={job}\nActiveExitTimestampMonotonic=1000000");
            let fault = Properties::parse(&text).fault(Duration::from_secs(seconds));
            assert_eq!(fault.is_some(), is_fault, "{text} at {seconds}");
        }
    }
}
