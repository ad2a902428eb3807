//! Finds the parts of a service that a kill does not end. Only a watchdog and a stop command make
//! those safe.

use std::io;
use std::sync::Arc;

use coracle_service::Definition;

use super::containers::{Containers, Delegation, Part, TOOLS};
use super::properties::Properties;
use super::site::Site;
use super::units::Units;
use crate::hold::guard::units::{Escaped, escaped};
use crate::system::systemd::Systemd;

/// Examines the units and the command of a service.
pub struct Examiner {
    units: Option<Units>,
    containers: Option<Arc<Containers>>,
    definition: Definition,
}

/// What the running processes show.
#[derive(Default)]
pub struct Sighting {
    pub flaw: Option<String>,
    /// Whether a container may be about to start.
    pub is_pending: bool,
}

impl Examiner {
    pub fn new(site: &Site, definition: &Definition) -> io::Result<Self> {
        let containers = Systemd::find(&site.config.path)
            .map(|systemd| Arc::new(Containers::new(systemd, &site.service)));
        Ok(Self { units: Units::of(site, definition)?, containers, definition: definition.clone() })
    }

    /// What it knows about the service's containers. There is none without systemd.
    pub fn containers(&self) -> Option<Arc<Containers>> {
        self.containers.clone()
    }

    /// The flaw that shows before anything runs, if any.
    pub fn declared_flaw(&self) -> io::Result<Option<String>> {
        let program = self.definition.command().and_then(<[_]>::first);
        if let Some(why) = program.and_then(|program| why_delegating(program)) {
            return Ok(self.flaw(None, &why));
        }
        Ok(self.services()?.into_iter().find_map(|(unit, it)| {
            let why = why_lasting(&it)?;
            self.flaw(Some((unit, &it)), &why)
                .or_else(|| Some(format!("{unit} {}", docker_mistake(&it)?)))
        }))
    }

    /// Looks where the processes are. Unless the service `is_alone` in starting now, a new container
    /// says nothing about a client that may only watch.
    pub fn look(&self, is_alone: bool) -> io::Result<Sighting> {
        let (mut sighting, has_watchdog) =
            (Sighting::default(), self.definition.watchdog.is_some());
        let names: Vec<_> = self.definition.units().map(str::to_owned).collect();
        if !has_watchdog && let Some(Escaped { unit, group, .. }) = escaped(&names)?.first() {
            sighting.flaw = Some(format!(
                "{unit} moves a process out of its control group, to {group}. Use User= or setpriv \
                 instead of `su -`, give Podman --cgroups=split, or add --watchdog /dev/watchdog"
            ));
        }
        let services = self.services()?;
        let units = services.iter().map(|(unit, it)| Some((*unit, it)));
        for unit in units.chain(self.definition.command().map(|_| None)) {
            let part = unit.map_or(Part::Command, |(unit, _)| Part::Unit(unit));
            let found = self.containers.as_ref().map(|it| it.find(part)).transpose()?.flatten();
            let is_empty = |it: &Properties| it.get("SubState") == "exited" && !it.has_processes();
            let why = match found.filter(|it| it.is_tool || is_alone) {
                Some(Delegation { groups, .. }) if groups.is_empty() => {
                    sighting.is_pending = true;
                    continue;
                }
                Some(Delegation { engine, .. }) => format!("{engine} runs a container for it"),
                None if unit.is_some_and(|(_, it)| is_empty(it) && why_lasting(it).is_none()) => {
                    "it is active without a process".to_owned()
                }
                None => continue,
            };
            sighting.flaw = sighting.flaw.or_else(|| self.flaw(unit, &why));
        }
        Ok(sighting)
    }

    fn services(&self) -> io::Result<Vec<(&str, Properties)>> {
        let all = self.units.iter().map(|units| units.properties(PROPERTIES)).next().transpose()?;
        Ok(all.into_iter().flatten().filter(|(unit, _)| unit.ends_with(".service")).collect())
    }

    /// What is missing for a unit, or else the command, that outlasts a kill for this reason.
    fn flaw(&self, unit: Option<(&str, &Properties)>, why: &str) -> Option<String> {
        let can_stop = unit.is_some_and(|(_, it)| it.has_decisive_stop());
        let remedy = match (unit, self.definition.watchdog.is_some(), can_stop) {
            (_, true, true) => return None,
            (None, ..) => "Run it in a unit with ExecStop=, and with --watchdog /dev/watchdog",
            (_, false, true) => "It needs self-fencing: add --watchdog /dev/watchdog",
            (_, false, false) => {
                "It needs self-fencing: add --watchdog /dev/watchdog, and an ExecStop="
            }
            (_, true, false) => {
                "Give it an ExecStop= without a leading -, which also succeeds when nothing runs"
            }
        };
        let name = unit.map_or("the command", |(unit, _)| unit);
        Some(format!("killing {name} does not end it, because {why}. {remedy}"))
    }
}

/// Why a unit's own settings say that it outlasts a kill, if they do.
pub fn why_lasting(unit: &Properties) -> Option<String> {
    let mut programs = ["ExecStartPre", "ExecStart"].into_iter().flat_map(|it| unit.words(it));
    if let Some(why) = programs.find_map(why_delegating) {
        return Some(why);
    }
    if unit.get("Delegate") == "yes" && unit.get("KillMode") == "process" {
        return Some("it leaves its containers running when it stops".to_owned());
    }
    (unit.get("Type") == "oneshot").then(|| "it is of Type=oneshot".to_owned())
}

/// Two habits that a watchdog does not make safe.
fn docker_mistake(unit: &Properties) -> Option<&'static str> {
    let runs = |command: &str, verb| command.contains(&format!("docker {verb} "));
    let start: Vec<_> =
        ["ExecStartPre", "ExecStart"].iter().flat_map(|it| unit.words(it)).collect();
    let start = start.join(" ").replace('=', " ");
    if !runs(&start, "run") {
        None
    } else if ["always", "unless-stopped", "on-failure"]
        .iter()
        .any(|it| start.contains(&format!("--restart {it}")))
    {
        Some(
            "gives its container a restart policy, so Docker would start it without the lock: remove --restart",
        )
    } else if unit
        .decisive_stops()
        .filter(|it| it.contains("docker ; argv[]="))
        .any(|command| runs(command, "stop") || runs(command, "kill"))
    {
        Some(
            "has a stop command that fails when the container is gone, which would reset the machine: \
             put a - before it, and add ExecStop=docker rm --force NAME",
        )
    } else {
        None
    }
}

/// On a standby there is no process to look at, and a mount or a virtual machine never shows in one.
fn why_delegating(path: &str) -> Option<String> {
    let program = path.rsplit('/').next().filter(|program| TOOLS.contains(program))?;
    Some(format!("it runs {program}, whose work continues elsewhere"))
}

/// What the functions here read.
pub const PROPERTIES: &str = "Type,RemainAfterExit,Delegate,KillMode,SubState,ControlGroup,\
    ExecStartPre,ExecStart,ExecStop,ExecStopPost";
