//! Confirms the end of what a kill does not end. Only services with a watchdog need that.
//!
//! Each unit has a *record* in the runtime directory, from its start until its stop is confirmed.
//! Its drop-in appends a line at each start, one when all its `ExecStop=` commands have succeeded, and another after
//! its `ExecStopPost=` commands. The agent appends what it has seen of its processes.

use std::fs::{self, File};
use std::io::{self, Error, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::containers::{self, Containers, Part};
use super::properties::Properties;
use super::site::{self, Site, about};
use super::unit_files::{self, CLEANED, STARTED, STOPPED};
use super::units::Units;
use super::unkillable::{PROPERTIES, why_lasting};
use crate::system::files;
use crate::system::systemd::Systemd;

/// The records of one service.
pub struct Stops {
    site: Site,
    systemd: Systemd,
    containers: Arc<Containers>,
}

/// The lines of a record.
struct Record(String);

impl Stops {
    pub fn new(site: &Site, systemd: Systemd, containers: Arc<Containers>) -> Self {
        Self { site: site.clone(), systemd, containers }
    }

    /// Begins the record of a part that is active or starts, unless it has one.
    pub fn begin(&self, part: Part<'_>) -> io::Result<()> {
        let path = self.path(part);
        let file = File::options().append(true).create(true).open(&path);
        file.map(drop).map_err(|error| about(&path, &error))
    }

    /// Starts a unit.
    pub fn start(&self, units: &Units, unit: &str) -> io::Result<()> {
        units.start(unit)?;
        let started = units.properties_of(unit, "Type,ControlGroup")?;
        let is_daemon = started.get("Type") == "forking" && started.has_processes();
        if is_daemon { self.note(Part::Unit(unit), DAEMON) } else { Ok(()) }
    }

    /// Stops a unit, and confirms that.
    pub fn stop(&self, units: &Units, unit: &str) -> io::Result<()> {
        let (part, properties) = (Part::Unit(unit), units.properties_of(unit, PROPERTIES)?);
        // It may have been started before it had its drop-in.
        if !matches!(properties.get("SubState"), "dead" | "failed") {
            self.begin(part)?;
            self.note_containers(part);
        }
        units.stop(unit)?;
        let Some(mut record) = self.read(part)? else { return Ok(()) };
        let needs_stop = record.is_lasting(&properties) && properties.has_stop();
        if needs_stop && !record.has_stopped() {
            self.stop_again(units, unit, &record)?;
            record = self.read(part)?.unwrap_or(record);
        }
        let groups = record.values(CONTAINER);
        let is_confirmed = match record.has_stopped() {
            true if properties.has_decisive_stop() => !self.has_ended_none(part, &groups)?,
            // `docker stop` fails for a container that has ended by itself.
            false if needs_stop && (groups.is_empty() || properties.get("Type") == "oneshot") => {
                false
            }
            _ => containers::count_running(&groups)? == 0,
        };
        if !is_confirmed {
            return Err(Error::other(format!(
                "the stop of {unit} has failed: see `journalctl -u {unit}`"
            )));
        }
        if record.has(REPLACED) {
            site::delete(&self.replacement(unit))?;
            self.systemd.control(&["daemon-reload"])?;
        }
        site::delete(&self.path(part))
    }

    /// Confirms that the command has left no container.
    pub fn confirm_command(&self) -> io::Result<()> {
        let Some(record) = self.read(Part::Command)? else { return Ok(()) };
        if containers::count_running(&record.values(CONTAINER))? > 0 {
            return Err(Error::other("a container of the command is still running"));
        }
        site::delete(&self.path(Part::Command))
    }

    /// Whether all containers that only this part claims are still running. One of several may be
    /// somebody else's.
    fn has_ended_none(&self, part: Part<'_>, groups: &[&str]) -> io::Result<bool> {
        let (own, mut groups) = (self.path(part), groups.to_vec());
        for entry in fs::read_dir(files::parent(&own))? {
            let path = entry?.path();
            if path != own
                && path.extension() == own.extension()
                && let Some(other) = Record::read(&path)?
            {
                groups.retain(|group| !other.values(CONTAINER).contains(group));
            }
        }
        Ok(!groups.is_empty() && containers::count_running(&groups)? == groups.len())
    }

    /// systemd runs the stop commands of active units only. So the unit's drop-in is replaced by one
    /// that removes its start commands, and it is started once more.
    fn stop_again(&self, units: &Units, unit: &str, record: &Record) -> io::Result<()> {
        let (part, path) = (Part::Unit(unit), self.replacement(unit));
        if !record.has(REPLACED) {
            self.note(part, REPLACED)?;
        }
        if !units
            .properties_of(unit, "DropInPaths")?
            .get("DropInPaths")
            .contains(&*path.to_string_lossy())
        {
            let text = unit_files::stop_only(&self.path(part))?;
            let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
            directory
                .and_then(|()| fs::write(&path, text))
                .map_err(|error| about(&path, &error))?;
            self.systemd.control(&["daemon-reload"])?;
        }
        // Under any other drop-in, this would start the service without the lock.
        if !units.properties_of(unit, "ExecStart")?.get("ExecStart").is_empty() {
            return Err(Error::other(format!(
                "the stop of {unit} cannot be repeated: a later drop-in sets ExecStart="
            )));
        }
        for verb in ["start", "stop"] {
            self.systemd.control(&[verb, "--job-mode=ignore-dependencies", "--", unit])?;
        }
        Ok(())
    }

    /// Records what the part has delegated.
    pub fn note_containers(&self, part: Part<'_>) {
        let note = || {
            let Some(record) = self.read(part)? else { return Ok(()) };
            let Some(found) = self.containers.find(part)? else { return Ok(()) };
            let groups = found
                .groups
                .iter()
                .filter(|_| found.is_tool)
                .map(|group| format!("{CONTAINER}{group}"));
            let mut lines = groups.chain([CLIENT.to_owned()]).filter(|line| !record.has(line));
            lines.try_for_each(|line| self.note(part, &line))
        };
        if let Err(why) = note() {
            log::warn!("{}: cannot look for its containers: {why}", self.site.service);
        }
    }

    /// Appends a line, unless the stop has been confirmed.
    fn note(&self, part: Part<'_>, line: &str) -> io::Result<()> {
        let path = self.path(part);
        let file = File::options().append(true).open(&path);
        match file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes())) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(about(&path, &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn read(&self, part: Part<'_>) -> io::Result<Option<Record>> {
        Record::read(&self.path(part))
    }

    fn path(&self, part: Part<'_>) -> PathBuf {
        self.site.record(part.name())
    }

    /// A drop-in in this directory hides the one of the same name in `/etc`.
    fn replacement(&self, unit: &str) -> PathBuf {
        let directory = Path::new("/run/systemd/system.control").join(format!("{unit}.d"));
        directory.join(unit_files::drop_in_name(&self.site.service))
    }
}

impl Record {
    fn read(path: &Path) -> io::Result<Option<Self>> {
        match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => text.map(|text| Some(Self(text))).map_err(|error| about(path, &error)),
        }
    }

    /// Whether the unit may have left something that a kill does not end.
    fn is_lasting(&self, unit: &Properties) -> bool {
        let may_be_empty = unit.get("RemainAfterExit") == "yes" && !self.has(DAEMON);
        may_be_empty || self.has(CLIENT) || why_lasting(unit).is_some()
    }

    /// Whether all stop commands have succeeded since the last start.
    fn has_stopped(&self) -> bool {
        let latest = self.0.rsplit(STARTED).next().unwrap_or_default();
        latest.lines().skip_while(|line| *line != STOPPED).any(|line| line == CLEANED)
    }

    fn has(&self, wanted: &str) -> bool {
        self.0.lines().any(|line| line == wanted)
    }

    fn values(&self, prefix: &str) -> Vec<&str> {
        self.0.lines().filter_map(|line| line.strip_prefix(prefix)).collect()
    }
}

/// The unit has forked a process that stays, as a SysV script does for a daemon.
const DAEMON: &str = "daemon";
/// It is a client of a container engine.
const CLIENT: &str = "client";
const CONTAINER: &str = "container ";
/// Its drop-in may have been replaced.
const REPLACED: &str = "replaced";
