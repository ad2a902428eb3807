//! Confirms the end of what a kill does not end. Only services with a watchdog need that.
//!
//! Each unit has a *record* in the runtime directory, from its start until its stop is confirmed.
//! A service's drop-in appends a line at each start, one when all its `ExecStop=` commands have
//! succeeded, and another after its `ExecStopPost=` commands. The agent appends what it has seen.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Error, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use coracle_service::Definition;

use super::clients::Part;
use super::containers::naming::{self, Naming, Selector};
use super::containers::{Ask, Containers};
use super::mounts;
use super::properties::Properties;
use super::site::{self, Site, about};
use super::unit_files::{self, CLEANED, STARTED, STOPPED};
use super::units::Units;
use super::unkillable::{PROPERTIES, leaves_more_than_containers, why_unkillable};
use crate::system::files;
use crate::system::systemd::Systemd;

/// The records of one service.
pub struct Stops {
    site: Site,
    systemd: Systemd,
    containers: Arc<Containers>,
    /// What each mount unit mounts.
    sources: Mutex<BTreeMap<String, String>>,
}

/// The lines of a record.
struct Record(String);

impl Stops {
    pub fn new(site: &Site, systemd: Systemd, containers: Arc<Containers>) -> Self {
        Self { site: site.clone(), systemd, containers, sources: Mutex::default() }
    }

    /// Begins the record of a part that is active or starts, unless it has one.
    pub fn begin(&self, part: Part<'_>) -> io::Result<()> {
        let path = self.path(part);
        let file = File::options().append(true).create(true).open(&path);
        file.map(drop).map_err(|error| about(&path, &error))
    }

    /// Reads what the mounts need at their start. The guard starts meanwhile.
    pub fn prepare(&self, units: &Units) -> io::Result<()> {
        let shown = units.properties("Id,What")?;
        let sources =
            shown.iter().map(|(unit, shown)| ((*unit).to_owned(), shown.get("What").to_owned()));
        *self.sources.lock().unwrap_or_else(PoisonError::into_inner) = sources.collect();
        Ok(())
    }

    /// Starts a service or a mount.
    pub fn start(&self, units: &Units, unit: &str) -> io::Result<()> {
        let part = Part::Unit(unit);
        if unit.ends_with(".mount") {
            return self.mount(units, unit);
        }
        self.restore_drop_in(unit)?;
        units.start(unit)?;
        let started = units.properties_of(unit, "Type,ControlGroup")?;
        match started.get("Type") {
            "forking" if started.has_processes() => self.note(part, DAEMON),
            "oneshot" => self.note(part, COMPLETED),
            _ => Ok(()),
        }
    }

    /// Stops a service or a mount, and confirms that.
    pub fn stop(&self, units: &Units, unit: &str) -> io::Result<()> {
        if unit.ends_with(".mount") {
            self.unmount(units, unit)?;
        } else {
            self.stop_service(units, unit)?;
        }
        site::delete(&self.path(Part::Unit(unit)))
    }

    /// Confirms that the command has left no container.
    pub fn confirm_command(&self, definition: &Definition) -> io::Result<()> {
        let part = Part::Command;
        self.containers.disable_policies(part.name());
        if self.read(part)?.is_some() {
            let naming = self.containers.of_command(definition, Ask::IfUnknown);
            self.containers.name(part.name(), &naming.selectors);
            self.containers.stop(part.name())?;
        }
        self.containers.forget(part.name());
        site::delete(&self.path(part))
    }

    /// Records that the part is a client of an engine, so that its stop commands must succeed.
    pub fn note_client(&self, part: Part<'_>) -> io::Result<()> {
        let is_new = self.read(part)?.is_some_and(|record| !record.has(CLIENT));
        if is_new { self.note(part, CLIENT) } else { Ok(()) }
    }

    fn stop_service(&self, units: &Units, unit: &str) -> io::Result<()> {
        let part = Part::Unit(unit);
        let properties =
            units.properties_of(unit, &format!("{PROPERTIES},{}", naming::PROPERTIES))?;
        // It may have been started before it had its drop-in.
        if !matches!(properties.get("SubState"), "dead" | "failed") {
            self.begin(part)?;
        }
        let name = |ask| {
            let naming = self.containers.of_unit(&properties, ask);
            self.containers.name(unit, &naming.selectors);
            naming
        };
        name(Ask::Never);
        units.stop(unit)?;
        let Some(mut record) = self.read(part)? else { return Ok(()) };
        let needs_stop = record.may_survive_kill(&properties) && properties.has_stop();
        if needs_stop && !record.has_stopped() {
            // The drop-in that repeats the stop hides the start commands.
            // The start may have been cut short before Compose has named the project.
            if !record.has(REPLACED)
                && self.has_only_containers(unit, &properties, &name(Ask::IfUnknown), &record)
            {
                self.note(part, ONLY_CONTAINERS)?;
            }
            self.stop_again(units, unit, &record)?;
            record = self.read(part)?.unwrap_or(record);
        }
        let have_ended = self.containers.stop(unit);
        let have_ended = have_ended
            .map_err(|why| Error::other(format!("the stop of {unit} is not confirmed: {why}")))?;
        // `docker stop` fails for a container that is gone, and Compose for a mistake in its file.
        if needs_stop && !record.has_stopped() && !(have_ended && record.has(ONLY_CONTAINERS)) {
            return Err(Error::other(format!(
                "the stop of {unit} has failed: see `journalctl -u {unit}`"
            )));
        }
        self.restore_drop_in(unit)
    }

    /// Whether the end of the named containers is the end of all that a kill has left of the unit.
    fn has_only_containers(
        &self,
        unit: &str,
        properties: &Properties,
        naming: &Naming,
        record: &Record,
    ) -> bool {
        let is_project = |selector: &Selector| matches!(selector, Selector::Project { .. });
        // Compose has started something, but under another name.
        let is_misnamed = record.has(COMPLETED)
            && naming.selectors.iter().any(is_project)
            && !self.containers.has_seen(unit);
        !(is_misnamed || leaves_more_than_containers(properties, naming))
    }

    /// Starts a mount, and records its block device, unless something else holds that too.
    fn mount(&self, units: &Units, unit: &str) -> io::Result<()> {
        let source = self.sources.lock().unwrap_or_else(PoisonError::into_inner).get(unit).cloned();
        // Only before the start does a claim show whether another mount namespace has the device.
        if let Some(device) = source.as_deref().and_then(mounts::block_device) {
            self.note_device(unit, &device, mounts::is_in_use(&device))?;
            return units.start(unit);
        }
        // The device may appear only while the mount waits for it, as after an iSCSI login.
        // Below a bind mount, one start lists it twice, so only an earlier entry shows another user.
        let before = mounts::Table::read()?;
        units.start(unit)?;
        let after = mounts::Table::read()?;
        let Some(mount) = mounts::mount_point(unit).and_then(|point| after.at(&point)) else {
            return Ok(());
        };
        let Some(device) = mounts::block_device(&mount.source) else { return Ok(()) };
        // The start of a bind mount may first mount the file system that has its source.
        let may_be_bound = source.is_some_and(|it| it.starts_with('/') && !it.starts_with("/dev/"));
        let is_shared = before.count(mount) > 0 || may_be_bound && after.count(mount) > 1;
        self.note_device(unit, &device, is_shared)
    }

    fn note_device(&self, unit: &str, device: &Path, is_shared: bool) -> io::Result<()> {
        let (service, device) = (&self.site.service, device.display());
        if is_shared {
            log::warn!(
                "{service}: {device} was already in use, so the stop of {unit} will not wait for \
                 its other mounts"
            );
            return Ok(());
        }
        self.begin(Part::Unit(unit))?;
        self.note(Part::Unit(unit), &format!("{DEVICE}{device}"))
    }

    fn unmount(&self, units: &Units, unit: &str) -> io::Result<()> {
        let record = self.read(Part::Unit(unit))?;
        let device = record.as_ref().and_then(|record| record.value(DEVICE)).map(Path::new);
        let busy_device = || device.filter(|device| mounts::is_in_use(device));
        if units.stop(unit).is_ok() && busy_device().is_none() {
            return Ok(());
        }
        // The service's own processes may have outlived their units. Others are only named.
        units.clear_from(unit)?;
        let (problem, users) = match (units.stop(unit), busy_device()) {
            (Ok(()), None) => return Ok(()),
            (Ok(()), Some(device)) => {
                let problem = format!("{unit} does not stop: {} is still in use", device.display());
                (problem, mounts::mounters(device)?)
            }
            (Err(error), _) => {
                let users =
                    mounts::users(Path::new(units.properties_of(unit, "Where")?.get("Where")))?;
                if users.is_empty() {
                    return Err(error);
                }
                (format!("{unit} does not stop: it is in use"), users)
            }
        };
        let by = if users.is_empty() { "" } else { " by " };
        Err(Error::other(format!("{problem}{by}{}", users.join(", "))))
    }

    /// Removes the drop-in of [`stop_again`](Self::stop_again).
    pub fn restore_drop_in(&self, unit: &str) -> io::Result<()> {
        let part = Part::Unit(unit);
        let Some(record) = self.read(part)?.filter(|record| record.has(REPLACED)) else {
            return Ok(());
        };
        site::delete(&self.replacement(unit))?;
        self.systemd.control(&["daemon-reload"])?;
        let kept = record.0.lines().filter(|line| ![REPLACED, ONLY_CONTAINERS].contains(line));
        let text: String = kept.flat_map(|line| [line, "\n"]).collect();
        files::replace(&self.path(part), &text, 0o644, None).map(drop)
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
    fn may_survive_kill(&self, unit: &Properties) -> bool {
        let may_be_empty = unit.get("RemainAfterExit") == "yes" && !self.has(DAEMON);
        may_be_empty || self.has(CLIENT) || why_unkillable(unit).is_some()
    }

    /// Whether all stop commands have succeeded since the last start.
    fn has_stopped(&self) -> bool {
        let latest = self.0.rsplit(STARTED).next().unwrap_or_default();
        latest.lines().skip_while(|line| *line != STOPPED).any(|line| line == CLEANED)
    }

    fn has(&self, wanted: &str) -> bool {
        self.0.lines().any(|line| line == wanted)
    }

    /// The rest of the last line that has this prefix.
    fn value(&self, prefix: &str) -> Option<&str> {
        self.0.lines().rev().find_map(|line| line.strip_prefix(prefix))
    }
}

/// The unit has forked a process that stays, as a SysV script does for a daemon.
const DAEMON: &str = "daemon";
/// It is a client of a container engine.
const CLIENT: &str = "client";
/// It is a `oneshot` unit whose start has succeeded.
const COMPLETED: &str = "completed";
/// The engine can confirm its stop, even if its stop commands fail.
const ONLY_CONTAINERS: &str = "only containers";
/// The block device that the mount has to itself.
const DEVICE: &str = "device ";
/// Its drop-in may have been replaced.
const REPLACED: &str = "replaced";
