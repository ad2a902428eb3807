//! `coracle service add`.

use std::io::{self, Error};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::{Definition, Health, Interval, State, Summary, View};
use coracle_store::Client;

use super::control::{self, Request};
use super::options::AddArguments;
use super::site::{Site, Spec};
use super::unkillable::Examiner;
use super::{connect, flaws, install, list, remove, suitable};
use crate::cli::refuse;
use crate::settings::servers::ServersArguments;
use crate::system::systemd::Systemd;
use crate::text::print::{complain, give_done};

/// What a new definition means for this machine's agent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// There is no agent, or one of an earlier version with the same definition.
    None,
    /// The agent applies it while the service runs.
    Live,
    /// The agent must hand the service over and exit, because this part differs.
    Restart(&'static str),
}

/// Writes a definition, and under systemd starts its agent.
pub fn run(arguments: &AddArguments) -> io::Result<ExitCode> {
    let site = Site::new(&arguments.name)?;
    let old = site.load_to_replace()?;
    let given = arguments.spec();
    let is_bare = given == Spec { definition: Definition::default(), ready_check: None };
    let spec = match &old {
        _ if arguments.existing && !is_bare => {
            refuse("service", "--existing takes no other option".to_owned())
        }
        Some(old) if arguments.existing => old.clone(),
        None if arguments.existing => {
            let path = site.path();
            return Err(Error::other(format!("there is no valid {}", path.display())));
        }
        _ if given.definition.resources.is_empty() => refuse("service", NO_RESOURCE.to_owned()),
        _ => with_default_ttl(&site, given, old.as_ref())?,
    };
    // A file that was only copied here has passed no check, and owns no address.
    let was_added = !arguments.existing || site.lock_agent()?.is_none();
    let running = control::definition(&site)?;
    let earlier = running.as_ref().or(old.as_ref().filter(|_| was_added).map(|it| &it.definition));
    let known = suitable::check(&site, &spec, earlier)
        .map_err(|why| Error::other(format!("{why}; nothing happened")))?;
    if let Some(flaw) = flaws::of_ttl(&site, &spec.definition)? {
        complain(format_args!("warning: {flaw}"));
    }
    let name = &site.service;
    let change = Change::find(&site, &spec, old.as_ref(), running.as_ref())?;
    if let Change::Restart(part) = change
        && (known.is_in_maintenance || control::ask(&site, Request::IsInMaintenance)? == Some(true))
    {
        return Err(Error::other(format!(
            "changing {part} would stop {name}, which is in maintenance: end that first with \
             `coracle service maintenance off --service {name}`; nothing happened"
        )));
    }
    let systemd = Systemd::find(&site.config.path);
    if let (Change::Restart(part), Some(_)) = (change, &systemd) {
        complain(format_args!("note: {} gives {name} up to change {part}", site.machine));
    }
    define(systemd.as_ref(), &site, &spec, change)?;
    if systemd.is_none() && change != Change::Live {
        let path = site.path();
        let hint =
            format!("start its agent with `coracle service run {name}{}`", site.config.flag());
        return Ok(give_done(&format_args!("{name}: defined in {}; {hint}", path.display())));
    }
    let examiner = Examiner::new(&site, &spec.definition)?;
    // A client that starts a container may exit before the service has passed its check.
    let look = || {
        if !known.is_established
            && let Err(why) = examiner.look(true)
        {
            log::info!("{name}: its processes cannot be examined yet: {why}");
        }
    };
    let settled = connect(&ServersArguments::default())
        .and_then(|mut client| Ok((settle(&mut client, &site, &spec.definition, look)?, client)));
    let (summary, mut client) = match settled {
        Ok(settled) => settled,
        Err(why) => {
            return Ok(give_done(&format_args!(
                "{name}: added; it starts once the cluster answers: {why}"
            )));
        }
    };
    let runs_here = summary.machine.as_ref() == Some(&site.machine);
    if !known.is_established
        && runs_here
        && let Some(why) = await_flaw(&examiner, &spec.definition)?
    {
        if spec.definition.watchdog.is_none() {
            let running = running.map(|definition| Spec { definition, ..spec });
            let old = if arguments.existing { running } else { old };
            return Err(undo(systemd.as_ref(), &site, old.as_ref(), &why)?);
        }
        // A stop that cannot be confirmed would reset the machine.
        complain(format_args!("warning: {why}"));
    }
    note_unguarded(&site, &spec.definition, &summary);
    Ok(give_done(&list::describe(&mut client, name)?))
}

impl Change {
    fn find(
        site: &Site,
        new: &Spec,
        old: Option<&Spec>,
        running: Option<&Definition>,
    ) -> io::Result<Self> {
        Ok(match running {
            Some(running) => {
                running.needs_restart(&new.definition).map_or(Self::Live, Self::Restart)
            }
            None if old == Some(new) || site.lock_agent()?.is_some() => Self::None,
            None => Self::Restart("the definition of an agent of an earlier version"),
        })
    }
}

/// Lengthens the default TTL to suit the cluster's timing, unless that alone would stop the service.
fn with_default_ttl(site: &Site, mut spec: Spec, old: Option<&Spec>) -> io::Result<Spec> {
    let suited = flaws::suited_ttl(site)?;
    let keeps_running =
        old.is_some_and(|old| old.definition.needs_restart(&spec.definition).is_none());
    if spec.definition.ttl.is_none() && !keeps_running && suited > spec.definition.ttl() {
        spec.definition.ttl = Some(Interval(suited));
    }
    Ok(spec)
}

fn define(systemd: Option<&Systemd>, site: &Site, spec: &Spec, change: Change) -> io::Result<()> {
    // An agent that systemd is about to restart would read the new file beside the old units.
    let is_replaced = change == Change::None && site.load().ok().flatten().as_ref() != Some(spec);
    if is_replaced || matches!(change, Change::Restart(_)) {
        // The old agent must stop what the old definition has started.
        systemd.iter().try_for_each(|systemd| install::stop_agent(systemd, site))?;
        site.require_no_agent()?;
    }
    site.save(spec)?;
    if change == Change::Live {
        // An agent that has exited meanwhile reads the file at its next start.
        control::ask::<()>(site, Request::Reload)?;
    }
    systemd.iter().try_for_each(|systemd| install::install(systemd, site, &spec.definition))
}

/// Stops a service that has turned out to be unsafe, and returns the error to report.
fn undo(
    systemd: Option<&Systemd>,
    site: &Site,
    old: Option<&Spec>,
    why: &str,
) -> io::Result<Error> {
    let name = &site.service;
    complain(format_args!("{name}: stopping it, because it is not safe"));
    let undone = match old {
        Some(old) => {
            define(systemd, site, old, Change::Restart("it")).map(|()| "its old definition is back")
        }
        None => remove::undefine(site).map(|()| "it is not defined"),
    };
    Ok(Error::other(format!(
        "{why}. {name} was stopped, and {}. Check that it has left nothing running",
        undone?
    )))
}

/// Waits a moment for the new agent, and calls `look` meanwhile.
fn settle(
    client: &mut Client,
    site: &Site,
    definition: &Definition,
    look: impl Fn(),
) -> io::Result<Summary> {
    let (name, begun) = (&site.service, Instant::now());
    loop {
        look();
        let summary = Summary::new(name, &View::read(client, name).map_err(Error::other)?);
        let own = summary.machines.iter().find(|it| it.name == site.machine);
        let is_settled = own.is_some_and(|own| {
            own.digest == definition.digest()
                && !matches!(own.state, State::Offline | State::Starting)
                && (own.state != State::Standby || summary.state == "running")
        });
        if is_settled && summary.health != Health::Pending || begun.elapsed() > SETTLE_LIMIT {
            return Ok(summary);
        }
        thread::sleep(POLL);
    }
}

/// Watches a service that has just started. systemd calls some units started before they have done
/// anything.
fn await_flaw(examiner: &Examiner, definition: &Definition) -> io::Result<Option<String>> {
    let begun = Instant::now();
    let has_processes = definition.addresses().count() < definition.resources.len();
    let mut window = if has_processes { ESCAPE_WINDOW } else { Duration::ZERO };
    while begun.elapsed() < window {
        let sighting = examiner.look(true)?;
        if sighting.flaw.is_some() {
            return Ok(sighting.flaw);
        }
        window = if sighting.is_pending { CONTAINER_WINDOW } else { window };
        thread::sleep(POLL);
    }
    Ok(None)
}

/// Names the servers on which nothing controls the units yet.
fn note_unguarded(site: &Site, definition: &Definition, summary: &Summary) {
    let machines = site.config.machines().into_iter().filter(|it| !it.witness);
    let names = machines.map(|machine| machine.name).filter(|name| *name != site.machine);
    let others: Vec<_> =
        names.filter(|name| summary.machines.iter().all(|it| it.name != *name)).collect();
    let units: Vec<_> = definition.units().collect();
    if !others.is_empty() && !units.is_empty() {
        complain(format_args!(
            "note: {} may still run on {} too, until you run this command there",
            units.join(" and "),
            others.join(" and ")
        ));
    }
}

const NO_RESOURCE: &str = "a service needs --unit UNIT, --address ADDRESS/PREFIX or -- COMMAND";
const SETTLE_LIMIT: Duration = Duration::from_secs(10);
const ESCAPE_WINDOW: Duration = Duration::from_secs(2);
/// For a client of a container engine.
const CONTAINER_WINDOW: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);
