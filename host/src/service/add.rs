//! `coracle service add`.

use std::io::{self, Error};
use std::process::ExitCode;
use std::time::Duration;

use coracle_service::{Definition, Summary, View};
use coracle_store::lock::LONGEST_HOLD;

use super::control::{self, Request};
use super::first_start::{FirstStart, Outcome};
use super::options::AddArguments;
use super::site::Site;
use super::watchdog::Driver;
use super::{connect, flaws, handover, install, list, remove, suitable};
use crate::cli::refuse;
use crate::settings::servers::ServersArguments;
use crate::system::systemd::Systemd;
use crate::text::print::{complain, failed, give_done};

/// What a new definition means for this machine's agent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// No agent answers.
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
    let definition = requested_definition(&site, arguments, old.as_ref())?;
    // A file that was only copied here has passed no check, and owns no address.
    let was_added = !arguments.existing || site.lock_agent()?.is_none();
    let running = control::definition(&site)?;
    let earlier = running.as_ref().or(old.as_ref().filter(|_| was_added));
    let known = suitable::check(&site, &definition, earlier)
        .map_err(|why| Error::other(format!("{why}; nothing happened")))?;
    if let Some(flaw) = flaws::of_ttl(&site, &definition)? {
        complain(format_args!("warning: {flaw}"));
    }
    let name = &site.service;
    let change = running.as_ref().map_or(Change::None, |running| {
        running.needs_restart(&definition).map_or(Change::Live, Change::Restart)
    });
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
        handover::check_units(name, running.iter().flat_map(Definition::units))?;
        complain(format_args!("note: {} gives {name} up to change {part}", site.machine));
    }
    let is_new = earlier.is_none_or(|earlier| earlier.needs_restart(&definition).is_some());
    let earlier_token = is_new.then_some(known.last_token);
    let start = FirstStart::new(&site, &definition, known.is_established, earlier_token)?;
    define(systemd.as_ref(), &site, &definition, change)?;
    if systemd.is_none() && change != Change::Live {
        let path = site.path();
        let hint =
            format!("start its agent with `coracle service run {name}{}`", site.config.flag());
        return Ok(give_done(&format_args!("{name}: defined in {}; {hint}", path.display())));
    }
    let earlier = if arguments.existing {
        let Definition { ready_check, start_timeout, .. } = definition.clone();
        running.map(|running| Definition { ready_check, start_timeout, ..running })
    } else {
        old
    };
    let settled = connect(&ServersArguments::default())
        .and_then(|mut client| Ok((start.settle(&mut client)?, client)));
    let (view, mut client) = match settled {
        Ok(settled) => settled,
        Err(why) => {
            return Ok(give_done(&format_args!(
                "{name}: added; it starts once the cluster answers: {why}"
            )));
        }
    };
    let outcome = start.judge(&mut client, &view)?;
    if let Outcome::Unsafe(why) = &outcome {
        return Err(start.abort(|| undo(systemd.as_ref(), &site, earlier.as_ref(), why))?);
    }
    note_unguarded(&site, &definition, &Summary::new(name, &view));
    let description = list::describe(&mut client, name)?;
    Ok(match outcome {
        Outcome::Failed => failed(format_args!(
            "{description}\nerror: {name} is defined, but has failed to start on {}: see `journalctl -u \
             coracle-service@{name}`. Its agent keeps trying, so correct the mistake before you add \
             another machine",
            site.machine
        )),
        Outcome::Settled | Outcome::Unsafe(_) => give_done(&description),
    })
}

/// The definition that the arguments ask for.
fn requested_definition(
    site: &Site,
    arguments: &AddArguments,
    old: Option<&Definition>,
) -> io::Result<Definition> {
    let given = arguments.definition();
    let is_bare = given == Definition::default();
    Ok(match old {
        _ if arguments.existing && !is_bare => {
            refuse("service", "--existing takes no other option".to_owned())
        }
        Some(old) if arguments.existing => old.clone(),
        None if arguments.existing => {
            let path = site.path();
            return Err(Error::other(format!("there is no valid {}", path.display())));
        }
        _ if given.resources.is_empty() => refuse("service", NO_RESOURCE.to_owned()),
        _ => with_default_ttl(site, given, old)?,
    })
}

/// Lengthens the default TTL to suit the cluster's timing and the watchdog, unless that alone would stop
/// the service.
fn with_default_ttl(
    site: &Site,
    mut definition: Definition,
    old: Option<&Definition>,
) -> io::Result<Definition> {
    let new = &definition;
    let mut suitable = flaws::suitable_ttl(site)?;
    if new.ttl.is_some() || old.is_some_and(|old| old.needs_restart(new).is_none()) {
        return Ok(definition);
    }
    let mut given = None;
    if let Some(device) = &new.watchdog {
        // The machines need the same TTL, although their devices may differ.
        let old_ttl = old.filter(|old| old.watchdog.is_some()).and_then(|old| old.ttl);
        given = old_ttl.or_else(|| ttl_elsewhere(site, new));
        suitable = suitable.max(Driver::of(device).suitable_ttl().unwrap_or_default());
    }
    let ttl = given.unwrap_or(suitable.max(new.ttl()));
    if ttl != new.ttl() {
        definition.ttl = Some(ttl);
    }
    Ok(definition)
}

/// The TTL with which another machine has this definition. Agents publish only its digest.
fn ttl_elsewhere(site: &Site, definition: &Definition) -> Option<Duration> {
    let read = connect(&ServersArguments::default())
        .and_then(|mut client| View::read(&mut client, &site.service).map_err(Error::other));
    let warn = |why: &Error| {
        complain(format_args!("warning: the other machines' --ttl is not known: {why}"));
    };
    let mut reports = read.inspect_err(warn).ok()?.reports;
    reports.remove(&site.machine);
    let mut all = (1..).map(|count| TTL_STEP * count).take_while(|ttl| *ttl <= LONGEST_HOLD);
    all.find(|ttl| {
        let digest = Definition { ttl: Some(*ttl), ..definition.clone() }.digest();
        reports.values().any(|report| report.digest == digest)
    })
}

fn define(
    systemd: Option<&Systemd>,
    site: &Site,
    definition: &Definition,
    change: Change,
) -> io::Result<()> {
    // An agent that systemd is about to restart would read the new file beside the old units.
    let is_replaced =
        change == Change::None && site.load().ok().flatten().as_ref() != Some(definition);
    if is_replaced || matches!(change, Change::Restart(_)) {
        // The old agent must stop what the old definition has started.
        systemd.iter().try_for_each(|systemd| install::stop_agent(systemd, site))?;
        site.require_no_agent()?;
    }
    site.save(definition)?;
    if change == Change::Live {
        // An agent that has exited meanwhile reads the file at its next start.
        control::ask::<()>(site, Request::Reload)?;
    }
    systemd.iter().try_for_each(|systemd| install::install(systemd, site, definition))
}

/// Stops a service that has turned out to be unsafe, and returns the error to report.
fn undo(
    systemd: Option<&Systemd>,
    site: &Site,
    old: Option<&Definition>,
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
const TTL_STEP: Duration = Duration::from_millis(100);
