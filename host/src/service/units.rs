//! Starts, stops and inspects a service's systemd units. All calls block.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Error};
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::Definition;
use nix::time::ClockId;

use super::jobs;
use super::properties::Properties;
use super::site::Site;
use super::unit_files::{agent_unit, guard_unit, is_ordered};
use crate::hold::guard::units::kill_escaped;
use crate::system::systemd::Systemd;

/// The units of a service, and their guard.
#[derive(Clone)]
pub struct Units {
    systemd: Systemd,
    service: String,
    guard: String,
    names: Vec<String>,
}

/// Why the units no longer run.
pub enum Fault {
    /// The machine shuts down.
    Shutdown,
    /// The guard has ended.
    Unguarded,
    Unit {
        name: String,
        why: String,
    },
}

impl Units {
    /// The units of a definition, if it has any.
    ///
    /// # Errors
    /// When it has some, and systemd is out of reach.
    pub fn of(site: &Site, definition: &Definition) -> io::Result<Option<Self>> {
        let names: Vec<_> = definition.units().map(str::to_owned).collect();
        if names.is_empty() {
            return Ok(None);
        }
        let systemd = Systemd::find(&site.config.path).ok_or_else(|| {
            Error::other("units need root, systemd and /etc/coracle/coracle.toml: use sudo, or give a command")
        })?;
        let service = site.service.clone();
        Ok(Some(Self { systemd, guard: guard_unit(&service), service, names }))
    }

    /// Checks that all exist, and start nothing else.
    pub fn check_suitable(&self) -> io::Result<()> {
        let names = "Id,LoadState,RequiredBy,Accept,Triggers";
        for (unit, it) in self.show(&self.names, names)? {
            let mut triggered = it.get("Triggers").split_whitespace();
            let unlisted = triggered.find(|other| !self.names.iter().any(|name| name == other));
            let target = it.get("RequiredBy").split(' ').find(|it| it.ends_with(".target"));
            let problem = if let Some(problem) = it.load_problem(unit) {
                problem
            } else if it.get("Id") != unit {
                format!("{unit} is an alias: use {}", it.get("Id"))
            } else if it.get("Accept") == "yes" {
                format!("{unit} starts a unit per connection, which would outlive the lock")
            } else if let Some(other) = unlisted {
                format!("{unit} starts {other}, which would outlive the lock: add --unit {other}")
            } else if let Some(target) = target {
                format!(
                    "{target} requires {unit}, and would fail on a standby: remove that \
                     dependency, as with noauto in /etc/fstab"
                )
            } else {
                continue;
            };
            return Err(Error::other(problem));
        }
        Ok(())
    }

    /// Why the given order of the units contradicts their own, if it does. The order between the
    /// `replaced` units comes from an old definition, and does not count.
    pub fn misordered(&self, replaced: &[&str]) -> io::Result<Option<String>> {
        let successors = self.fstab_successors()?;
        for (position, unit) in self.names.iter().enumerate().rev().skip(1) {
            let later = self.names[position + 1..].iter().map(String::as_str);
            let later: Vec<_> = later.filter(|it| is_ordered(it)).collect();
            let targets = successors.iter().filter(|(mount, _)| later.contains(mount));
            let candidates = later.iter().copied().chain(targets.clone().map(|(_, it)| *it));
            let Some(found) =
                self.find_predecessor(unit, &candidates.collect::<Vec<_>>(), replaced)?
            else {
                continue;
            };
            let mount = targets.clone().find(|(mount, target)| [*mount, *target].contains(&found));
            let other = mount.map_or(found, |(mount, _)| mount);
            let nofail = mount.map_or_default(|_| {
                format!("if the mount needs {unit}, add nofail to it in /etc/fstab, or else ")
            });
            return Ok(Some(format!(
                "systemd starts {other} before {unit}, so this order makes a cycle: {nofail}give \
                 --unit {other} first"
            )));
        }
        Ok(None)
    }

    /// The mounts from /etc/fstab that precede a target, each with that target. systemd unloads one
    /// with `noauto`, so the target does not list it. Other mounts lose this order with their drop-in.
    fn fstab_successors(&self) -> io::Result<Vec<(&str, &'static str)>> {
        let all = self.show(&self.names, "SourcePath,Before")?;
        let successor = |(unit, shown): (_, Properties)| {
            let precedes = |target: &&str| shown.get("Before").split(' ').any(|it| it == *target);
            let target = ["local-fs.target", "remote-fs.target"].into_iter().find(precedes)?;
            (shown.get("SourcePath") == "/etc/fstab").then_some((unit, target))
        };
        Ok(all.into_iter().filter_map(successor).collect())
    }

    /// Why they could not be started under the guard, if so.
    pub fn obstacle(&self) -> io::Result<Option<String>> {
        Ok(self.show(&self.names, "LoadState,BindsTo")?.into_iter().find_map(|(unit, it)| {
            let is_bound = it.get("BindsTo").split(' ').any(|it| it == self.guard);
            let unbound = || {
                format!(
                    "{unit} lacks its drop-in: run `coracle service add {} --existing`",
                    self.service
                )
            };
            it.load_problem(unit).or_else(|| (!is_bound).then(unbound))
        }))
    }

    /// Starts the guard, once its FIFO exists.
    pub fn start_guard(&self) -> io::Result<()> {
        match self.obstacle()? {
            Some(problem) => Err(Error::other(problem)),
            None => self.start(&self.guard),
        }
    }

    /// Starts a unit, and waits until it is active.
    pub fn start(&self, unit: &str) -> io::Result<()> {
        self.systemd.control(&["start", "--", unit]).map(drop).map_err(|error| {
            log::warn!("{}: {error}", self.service);
            Error::other(format!("{unit} has failed to start: see `journalctl -u {unit}`"))
        })
    }

    /// Stops a unit, for as long as that takes.
    pub fn stop(&self, unit: &str) -> io::Result<()> {
        let (units, name) = (self.clone(), unit.to_owned());
        let force_stop = move |waited| {
            let warn = |why: &Error| log::warn!("{}: {why}", units.service);
            units.force_stop(&name, waited).inspect_err(warn).unwrap_or(false)
        };
        let stopped = run_with_watcher(|| self.systemd.control(&["stop", "--", unit]), force_stop);
        let Err(error) = stopped else { return Ok(()) };
        // It may not exist.
        if self.properties_of(unit, "ActiveState")?.is_down() {
            return Ok(());
        }
        log::warn!("{}: {error}", self.service);
        Err(Error::other(format!("{unit} does not stop: see `journalctl -u {unit}`")))
    }

    /// During a shutdown, stops a unit out of order if its stop would wait for the agent, or has
    /// waited too long. Returns whether it did.
    fn force_stop(&self, unit: &str, waited: Duration) -> io::Result<bool> {
        let is_due = self.systemd.is_stopping()?
            && (waited > SHUTDOWN_ORDER_LIMIT
                || jobs::waits_for(&self.systemd, unit, &agent_unit(&self.service))?);
        if is_due {
            let mode = "--job-mode=ignore-dependencies";
            self.systemd.control(&["stop", "--no-block", mode, "--", unit])?;
        }
        Ok(is_due)
    }

    /// Stops the guard, after its FIFO was deleted, and confirms that nothing is left.
    pub fn stop_guard(&self) -> io::Result<()> {
        self.stop(&self.guard)?;
        self.clear(&self.names)
    }

    /// Prepares a local restart that begins at this unit.
    ///
    /// # Errors
    /// Also if the guard or an earlier unit has ended meanwhile, as a mount that this unit needs.
    pub fn prepare_restart(&self, first: &str) -> io::Result<()> {
        self.clear_from(first)?;
        let earlier = self.names.iter().take_while(|unit| *unit != first);
        let needed: Vec<_> = [&self.guard].into_iter().chain(earlier).cloned().collect();
        let all = self.show(&needed, "ActiveState")?;
        let ended = all.iter().find(|(_, shown)| shown.is_down() || shown.is_ending());
        ended.map_or(Ok(()), |(unit, _)| Err(Error::other(format!("{unit} has stopped"))))
    }

    /// Kills what this unit and the later ones have left, after they were stopped. Mounts do not count.
    pub fn clear_from(&self, first: &str) -> io::Result<()> {
        let later = self.names.iter().skip_while(|unit| *unit != first);
        let services: Vec<_> = later.filter(|unit| unit.ends_with(".service")).cloned().collect();
        if services.is_empty() { Ok(()) } else { self.clear(&services) }
    }

    fn clear(&self, units: &[String]) -> io::Result<()> {
        let mut problem = String::new();
        for _ in 0..CONFIRM_ATTEMPTS {
            let all = self.show(units, "ActiveState,ControlGroup")?;
            let active = all.iter().find(|(_, it)| !it.is_down() || it.has_processes());
            if let Some((unit, _)) = active {
                problem = format!("{unit} does not stop: see `systemctl status {unit}`");
                // `KillMode=process` leaves some. If this fails, they are found again.
                let _killed = self.systemd.control(&["kill", "--signal=KILL", "--", unit]);
            } else if kill_escaped(units)? {
                "a process that has left its unit does not stop".clone_into(&mut problem);
            } else {
                return Ok(());
            }
            thread::sleep(CONFIRM_PAUSE);
        }
        Err(Error::other(problem))
    }

    /// Finds out whether they are still active.
    pub fn inspect(&self) -> io::Result<Option<Fault>> {
        let names = [std::slice::from_ref(&self.guard), &self.names].concat();
        let all = self.show(&names, "ActiveState,Job,Result,ActiveExitTimestampMonotonic")?;
        let now = ClockId::CLOCK_MONOTONIC.now()?.into();
        let fault = all.iter().find_map(|(unit, shown)| Some((*unit, shown.fault(now)?)));
        let Some((unit, why)) = fault else { return Ok(None) };
        Ok(Some(if self.systemd.is_stopping()? {
            Fault::Shutdown
        } else if unit == self.guard {
            Fault::Unguarded
        } else {
            Fault::Unit { name: unit.to_owned(), why: format!("{unit} {why}") }
        }))
    }

    /// A cheap hint for when to [`inspect`](Self::inspect): systemd keeps a link for each running
    /// service, which changes with each start.
    pub fn invocations(&self) -> Vec<Option<PathBuf>> {
        let services = self.names.iter().chain([&self.guard]).filter(|it| it.ends_with(".service"));
        services
            .map(|it| fs::read_link(format!("/run/systemd/units/invocation:{it}")).ok())
            .collect()
    }

    /// The first of `candidates` that the search finds to be ordered before this unit, directly or not.
    /// The order between the `ignored` units does not count.
    ///
    /// Each unit that is asked about keeps systemd busy for milliseconds. Targets come first, since
    /// they are few and most chains pass only through them.
    fn find_predecessor<'a>(
        &self,
        unit: &str,
        candidates: &[&'a str],
        ignored: &[&str],
    ) -> io::Result<Option<&'a str>> {
        let (mut all, mut pending) = (BTreeSet::new(), vec![unit.to_owned()]);
        while !pending.is_empty() {
            let mut next: Vec<_> = pending.extract_if(.., |it| it.ends_with(".target")).collect();
            if next.is_empty() {
                next.append(&mut pending);
            }
            for (unit, it) in self.show(&next, "After")? {
                // systemd quotes names with a backslash.
                let names = it.get("After").split_whitespace();
                let names = names.map(|name| name.trim_matches('"').replace("\\\\", "\\"));
                let counts = |name: &str| !ignored.contains(&unit) || !ignored.contains(&name);
                pending.extend(names.filter(|name| counts(name) && all.insert(name.clone())));
            }
            if let Some(found) = candidates.iter().find(|it| all.contains(**it)) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Some properties of each unit.
    pub fn properties(&self, names: &str) -> io::Result<Vec<(&str, Properties)>> {
        self.show(&self.names, names)
    }

    /// Some properties of one unit.
    pub fn properties_of(&self, unit: &str, names: &str) -> io::Result<Properties> {
        let properties = format!("--property={names}");
        Ok(Properties::parse(&self.systemd.control(&["show", "--all", &properties, "--", unit])?))
    }

    fn show<'a>(&self, units: &'a [String], names: &str) -> io::Result<Vec<(&'a str, Properties)>> {
        let properties = format!("--property={names}");
        let words = ["show", "--all", &properties, "--"].into_iter();
        let words: Vec<_> = words.chain(units.iter().map(String::as_str)).collect();
        let shown = self.systemd.control(&words)?;
        let all: Vec<_> = shown.trim().split("\n\n").map(Properties::parse).collect();
        if all.len() != units.len() {
            return Err(Error::other("`systemctl show` has not listed all units"));
        }
        Ok(units.iter().map(String::as_str).zip(all).collect())
    }
}

/// Runs `work`, while another thread repeats `watch` until that returns true. A slow `watch` does not
/// delay the result.
fn run_with_watcher<T>(
    work: impl FnOnce() -> T,
    mut watch: impl FnMut(Duration) -> bool + Send + 'static,
) -> T {
    let ((_running, ended), started_at) = (channel::<()>(), Instant::now());
    let watcher = thread::Builder::new().name("watch".to_owned()).spawn(move || {
        while ended.recv_timeout(STOP_POLL) == Err(RecvTimeoutError::Timeout)
            && !watch(started_at.elapsed())
        {}
    });
    if let Err(error) = watcher {
        log::warn!("a stop may hang during a shutdown: {error}");
    }
    work()
}

const CONFIRM_ATTEMPTS: u32 = 20;
const CONFIRM_PAUSE: Duration = Duration::from_millis(25);
const STOP_POLL: Duration = Duration::from_millis(250);
/// How long a unit waits during a shutdown for those that should stop before it.
const SHUTDOWN_ORDER_LIMIT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_watcher_does_not_delay_the_result() {
        let ((begin, started_at), (release, released), (end, ended)) =
            (channel(), channel(), channel());
        let watch = move |_| {
            begin.send(()).unwrap();
            end.send(released.recv_timeout(Duration::from_secs(20))).unwrap();
            true
        };
        assert_eq!(run_with_watcher(|| started_at.recv(), watch), Ok(()));
        release.send(()).unwrap();
        assert_eq!(ended.recv(), Ok(Ok(())));
    }
}
