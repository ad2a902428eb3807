//! Finds the parts of a service that a kill does not end. Only a watchdog and a stop command make
//! those safe.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use coracle_service::Definition;

use super::clients::{Clients, Part};
use super::containers::engine::{self, Engine};
use super::containers::naming::{self, Naming};
use super::containers::{Ask, Containers, Names};
use super::mounts;
use super::properties::Properties;
use super::site::Site;
use super::units::Units;
use crate::hold::delegation::{OTHER_TOOLS, tool};
use crate::hold::guard::units::{Escaped, escaped};
use crate::system::systemd::Systemd;

/// Examines the units and the command of a service.
pub struct Examiner {
    units: Option<Units>,
    clients: Option<Arc<Clients>>,
    containers: Arc<Containers>,
    definition: Definition,
}

/// What the running processes show.
#[derive(Default)]
pub struct Observation {
    pub flaw: Option<String>,
    /// Whether a container may be about to start.
    pub is_pending: bool,
}

impl Examiner {
    pub fn new(site: &Site, definition: &Definition) -> io::Result<Self> {
        let clients = Systemd::find(&site.config.path)
            .map(|systemd| Arc::new(Clients::new(systemd, &site.service)));
        let engine = Engine::new(engine::SOCKET.into());
        let volumes = definition.units().filter_map(mounts::mount_point).collect();
        let containers = Arc::new(Containers::new(engine, &site.container_notes(), volumes));
        Ok(Self {
            units: Units::of(site, definition)?,
            clients,
            containers,
            definition: definition.clone(),
        })
    }

    /// What it knows about the service's clients of an engine. There is nothing without systemd.
    pub fn clients(&self) -> Option<Arc<Clients>> {
        self.clients.clone()
    }

    pub fn containers(&self) -> Arc<Containers> {
        Arc::clone(&self.containers)
    }

    /// Whether a unit starts or names Docker containers. Their names may be on a volume.
    pub fn has_containers(&self) -> io::Result<bool> {
        // Any name will do, and an agent's start must not wait for Compose.
        let any = || Names { all: vec![String::new()], has_failed: false };
        let naming = |(_, shown)| Naming::of_unit(&shown, &|_| any());
        let mut namings = self.services()?.into_iter().map(naming);
        Ok(namings.any(|naming| naming.starts_containers || !naming.selectors.is_empty()))
    }

    /// The flaw that shows before anything runs, if any.
    pub fn declared_flaw(&self) -> io::Result<Option<String>> {
        let program = self.definition.command().and_then(<[_]>::first);
        if let Some(why) = program.and_then(|program| why_delegating(program)) {
            return Ok(self.flaw(None, &why));
        }
        Ok(self.services()?.into_iter().find_map(|(unit, shown)| {
            if let Some(instance) = grouped_instance(unit, &shown) {
                return Some(format!("{unit} only groups other units: use --unit {instance}"));
            }
            let flaw = why_unkillable(&shown).and_then(|why| self.flaw(Some((unit, &shown)), &why));
            flaw.or_else(|| self.naming(&shown).is_incomplete().then(|| unnamed(unit)))
        }))
    }

    /// Inspects the running processes.
    pub fn observe(&self) -> io::Result<Observation> {
        let (mut observation, has_watchdog) =
            (Observation::default(), self.definition.watchdog.is_some());
        let names: Vec<_> = self.definition.units().map(str::to_owned).collect();
        if !has_watchdog && let Some(Escaped { unit, group, .. }) = escaped(&names)?.first() {
            observation.flaw = Some(format!(
                "{unit} moves a process out of its control group, to {group}. Use User= or setpriv \
                 instead of `su -`, give Podman --cgroups=split, or add --watchdog /dev/watchdog"
            ));
        }
        let services = self.services()?;
        let units = services.iter().map(|(unit, it)| Some((*unit, it)));
        for unit in units.chain(self.definition.command().map(|_| None)) {
            let part = unit.map_or(Part::Command, |(unit, _)| Part::Unit(unit));
            let client =
                self.clients.as_ref().map(|clients| clients.find(part)).transpose()?.flatten();
            observation.is_pending |=
                client.as_ref().is_some_and(|client| !client.starts_container);
            let program =
                client.filter(|client| client.starts_container).map(|client| client.program);
            let is_empty =
                |shown: &Properties| shown.get("SubState") == "exited" && !shown.has_processes();
            let why = match &program {
                Some(program) => why_delegating(program),
                None => unit
                    .filter(|(_, shown)| is_empty(shown) && why_unkillable(shown).is_none())
                    .map(|_| "it is active without a process".to_owned()),
            };
            let runs_docker = program.is_some_and(|program| program.starts_with("docker"));
            let lacks_names = || {
                let (name, shown) = unit?;
                let Naming { selectors, has_other_engine, .. } = self.naming(shown);
                // An engine that does not answer says nothing about the names.
                let lacks =
                    |selectors: &BTreeSet<_>| self.containers.exist(selectors).is_ok_and(|it| !it);
                // The project may have been renamed since its name was remembered.
                let is_misnamed = || {
                    is_empty(shown)
                        && lacks(&selectors)
                        && lacks(&self.containers.of_unit(shown, Ask::Again).selectors)
                };
                let is_unnamed = if selectors.is_empty() {
                    runs_docker && !has_other_engine
                } else {
                    !self.containers.has_seen(name) && is_misnamed()
                };
                is_unnamed.then(|| unnamed(name))
            };
            let flaw = why.and_then(|why| self.flaw(unit, &why));
            observation.flaw = observation.flaw.or(flaw).or_else(lacks_names);
        }
        Ok(observation)
    }

    /// Like [`observe`](Self::observe), but also takes a new container for that of a part that is
    /// connected to an engine. That is a guess, which may only refuse a new definition.
    pub fn observe_first_start(&self) -> io::Result<Observation> {
        let mut observation = self.observe()?;
        let Some(clients) = self.clients.as_ref().filter(|_| observation.flaw.is_none()) else {
            return Ok(observation);
        };
        let services = self.services()?;
        let units = services.iter().map(|(unit, shown)| Some((*unit, shown)));
        for unit in units.chain(self.definition.command().map(|_| None)) {
            let part = unit.map_or(Part::Command, |(unit, _)| Part::Unit(unit));
            let Some(connection) = clients.connection(part)? else { continue };
            if !connection.has_newer_container()? {
                observation.is_pending = true;
                continue;
            }
            let nameless = unit.filter(|(_, shown)| {
                connection.engine == "docker.service" && self.naming(shown).selectors.is_empty()
            });
            let flaw = self.flaw(unit, &format!("{} runs a container for it", connection.engine));
            observation.flaw =
                observation.flaw.or(flaw).or(nameless.map(|(name, _)| unnamed(name)));
        }
        Ok(observation)
    }

    fn naming(&self, unit: &Properties) -> Naming {
        self.containers.of_unit(unit, Ask::IfUnknown)
    }

    fn services(&self) -> io::Result<Vec<(&str, Properties)>> {
        let names = format!("{PROPERTIES},{},Wants,ConsistsOf", naming::PROPERTIES);
        let all = self.units.iter().map(|units| units.properties(&names)).next().transpose()?;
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
pub fn why_unkillable(unit: &Properties) -> Option<String> {
    let mut programs = ["ExecStartPre", "ExecStart"].into_iter().flat_map(|it| unit.words(it));
    if let Some(why) = programs.find_map(why_delegating) {
        return Some(why);
    }
    if unit.get("Delegate") == "yes" && unit.get("KillMode") == "process" {
        return Some("it leaves its containers running when it stops".to_owned());
    }
    (unit.get("Type") == "oneshot").then(|| "it is of Type=oneshot".to_owned())
}

/// Whether a unit may leave more than its containers, so that an engine cannot confirm its stop.
pub fn leaves_more_than_containers(unit: &Properties, naming: &Naming) -> bool {
    let words = ["ExecStartPre", "ExecStart", "ExecStartPost"].map(|list| unit.words(list));
    let mut programs = words.into_iter().flatten().filter_map(|word| word.rsplit('/').next());
    let needs_no_process = unit.get("Type") == "oneshot" || unit.get("RemainAfterExit") == "yes";
    programs.any(|program| OTHER_TOOLS.contains(&program))
        || needs_no_process && naming.has_other_work
        || naming.may_lack_containers()
}

fn unnamed(unit: &str) -> String {
    format!(
        "the containers of {unit} cannot be identified. Name them in the unit itself, as in \
         ExecStop=docker rm --force NAME, or with --project-name NAME in Compose's commands. \
         Take that name from `docker compose ls`, since another one gets new, empty volumes. \
         A container that other services share needs a unit of its own"
    )
}

/// The instance that has the processes of a unit such as Debian's `postfix` or `postgresql`.
fn grouped_instance<'a>(unit: &str, shown: &'a Properties) -> Option<&'a str> {
    let template = format!("{}@", unit.strip_suffix(".service")?);
    let does_nothing = shown.commands("ExecStart").all(|command| command.ends_with("bin/true"));
    let mut members =
        ["Wants", "ConsistsOf"].into_iter().flat_map(|list| shown.get(list).split(' '));
    members.find(|member| does_nothing && member.starts_with(&template))?.strip_suffix(".service")
}

/// On a standby there is no process to look at, and a mount or a virtual machine never shows in one.
fn why_delegating(path: &str) -> Option<String> {
    let program = tool(path)?;
    Some(format!("it runs {program}, whose work continues elsewhere"))
}
/// The unit properties that this module reads.
pub const PROPERTIES: &str = "Type,RemainAfterExit,Delegate,KillMode,SubState,ControlGroup,\
    ExecStartPre,ExecStart,ExecStop,ExecStopPost";

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves_more_than_containers(unit: &Properties) -> bool {
        super::leaves_more_than_containers(unit, &Naming::of_unit(unit, &|_| Names::default()))
    }

    #[test]
    fn an_engine_cannot_confirm_the_stop_of_a_unit_that_also_mounts_a_volume() {
        for (settings, first, leaves_more) in [
            ("Type=simple", "/bin/sleep 1", false),
            ("Type=simple", "/bin/mount /data", true),
            ("Type=oneshot", "docker pull tin", false),
            ("Type=oneshot", "/opt/prepare", true),
            ("Type=simple\nRemainAfterExit=yes", "/opt/prepare", true),
        ] {
            let shown = |command| format!("{{ path=/x ; argv[]={command} ; ignore_errors=no ; }}");
            let (first, main) = (shown(first), shown("docker start tin"));
            let text = format!("{settings}\nExecStartPre={first}\nExecStart={main}");
            assert_eq!(
                leaves_more_than_containers(&Properties::parse(&text)),
                leaves_more,
                "{text}"
            );
        }
    }

    #[test]
    fn an_engine_cannot_confirm_the_stop_of_a_container_that_only_a_script_may_stop() {
        for (stop, leaves_more) in
            [("/opt/stop", true), ("docker stop tin", false), ("sh -c docker stop tin db", false)]
        {
            let commands =
                [("StartPre", "docker start db"), ("Start", "docker start -a tin"), ("Stop", stop)];
            let lines = commands.map(|(list, command)| {
                format!("Exec{list}={{ path=/x ; argv[]={command} ; ignore_errors=no ; }}")
            });
            let unit = Properties::parse(&lines.join("\n"));
            assert_eq!(leaves_more_than_containers(&unit), leaves_more, "{stop}");
        }
    }
}
