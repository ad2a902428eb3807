//! `coracle service maintenance`.

use std::collections::BTreeSet;
use std::io::{self, Error};
use std::ops::ControlFlow::{Break, Continue};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};
use coracle_service::{State, View, changes};
use coracle_store::Client;

use super::handover::{self, StuckNotices};
use super::wait::{Timeout, Wait};
use super::{UNKNOWN, commit, connect, list, site};
use crate::settings::config_file;
use crate::settings::servers::ServersArguments;
use crate::text::print::{complain, give_done};

/// `coracle service maintenance`.
#[derive(Args)]
pub struct MaintenanceArguments {
    /// Whether it begins or ends
    #[arg(value_enum)]
    switch: Switch,
    /// The machine [default: this one]
    #[arg(long, value_name = "NAME")]
    machine: Option<String>,
    /// A service, instead of a machine
    #[arg(long, value_name = "NAME", conflicts_with = "machine")]
    service: Option<String>,
    #[command(flatten)]
    servers: ServersArguments,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

/// Sets or clears the flag, and waits until that has taken effect.
pub fn run(arguments: &MaintenanceArguments) -> io::Result<ExitCode> {
    let (mut client, is_on) = (connect(&arguments.servers)?, arguments.switch == Switch::On);
    let (name, change) = if let Some(service) = &arguments.service {
        list::find(&mut client, service)?;
        (service.clone(), changes::pause(service, is_on))
    } else {
        let machine = arguments.machine.clone().map_or_else(site::own_name, Ok)?;
        check_machine(&mut client, &machine)?;
        if is_on {
            check_directory(&mut client, &machine)?;
        }
        let change = changes::drain(&machine, is_on);
        (machine, change)
    };
    if let Err(status) = commit(&mut client, &change) {
        return Ok(status);
    }
    let waited = match arguments.service {
        Some(_) => await_agents(&mut client, &name),
        None if is_on => await_handover(&mut client, &name),
        None => Ok(()),
    };
    if is_on && arguments.service.is_none() {
        warn_if_indispensable(&mut client, &name);
    }
    if let Err(status) = waited {
        return Ok(ExitCode::from(status));
    }
    if !is_on && let Err(why) = warn_of_others(&mut client) {
        complain(format_args!("warning: cannot tell what else is in maintenance: {why}"));
    }
    Ok(give_done(&format_args!("{name}: {} maintenance", if is_on { "in" } else { "out of" })))
}

/// Maintenance usually comes before a shutdown.
fn warn_if_indispensable(client: &mut Client, machine: &str) {
    match list::survey(client).map(|overview| overview.why_indispensable(machine)) {
        Ok(None) => {}
        Ok(Some(why)) => complain(format_args!(
            "warning: do not shut {machine} down now: {why}, so all services would stop"
        )),
        Err(why) => {
            complain(format_args!("warning: cannot tell if {machine} may shut down: {why}"));
        }
    }
}

/// Names the services and machines that remain in maintenance, since each has its own flag.
fn warn_of_others(client: &mut Client) -> io::Result<()> {
    let views = View::read_all(client).map_err(Error::other)?;
    let services = views.iter().filter(|(_, it)| it.is_paused).map(|(name, _)| ("service", name));
    let machines = views.values().flat_map(|it| &it.drained).map(|name| ("machine", name));
    for (kind, name) in services.chain(machines).collect::<BTreeSet<_>>() {
        complain(format_args!(
            "{name} is still in maintenance: `coracle service maintenance off --{kind} {name}` ends that"
        ));
    }
    Ok(())
}

fn check_machine(client: &mut Client, machine: &str) -> io::Result<()> {
    let views = View::read_all(client).map_err(Error::other)?;
    if views.values().any(|view| view.reports.contains_key(machine)) {
        return Ok(());
    }
    config_file::require()?.machine(machine).map(drop).map_err(Error::other)
}

fn check_directory(client: &mut Client, machine: &str) -> io::Result<()> {
    let views = View::read_all(client).map_err(Error::other)?;
    let mut held = views.iter().filter(|(_, view)| view.holder() == Some(machine));
    held.try_for_each(|(name, view)| handover::check_service(client, name, view))
}

/// Waits until every agent in the service's queue has seen the flag. One that has not would take a
/// manual stop for a failure.
fn await_agents(client: &mut Client, service: &str) -> Result<(), u8> {
    let waited = WAIT.until(service, || {
        Ok(match View::read(client, service)?.unaware_of_maintenance() {
            Some(machine) => Continue(format!("the agent on {machine}")),
            None => Break(()),
        })
    });
    waited.map_err(|timeout| {
        let why = match timeout {
            Timeout::Pending(agent) => format!("{agent} has not confirmed it"),
            Timeout::Unreadable(why) => why,
        };
        complain(format_args!("error: the agents of {service} may not know of the change: {why}"));
        UNKNOWN
    })
}

/// Waits until the machine has only services that cannot move, and names those.
fn await_handover(client: &mut Client, machine: &str) -> Result<(), u8> {
    let is_leaving = |view: &View| {
        let is_stopping = view.reports.get(machine).is_some_and(|it| it.state == State::Stopping);
        is_stopping || !view.is_paused && view.targets().any(|other| other != machine)
    };
    let mut notices = StuckNotices::default();
    let waited = WAIT.until(machine, || {
        let mut views = View::read_all(client)?;
        views.retain(|_, view| view.holder() == Some(machine));
        views.iter().try_for_each(|(name, view)| notices.report_stuck(client, name, view))?;
        Ok(if views.values().any(is_leaving) {
            Continue("its services to stop".to_owned())
        } else {
            Break(views)
        })
    });
    let remaining = waited.map_err(|timeout| {
        let why = match &timeout {
            Timeout::Pending(_) => "see `coracle service list`",
            Timeout::Unreadable(why) => why,
        };
        complain(format_args!("error: {machine} is in maintenance, but may have services: {why}"));
        UNKNOWN
    })?;
    for name in remaining.keys() {
        complain(format_args!("{name}: stays on {machine} until another machine can take it"));
    }
    if remaining.is_empty() {
        return Ok(());
    }
    complain(format_args!("{machine} is in maintenance, but still has services"));
    Err(SERVICES_REMAIN)
}

/// The same status as for an unmet condition in `coracle client`.
const SERVICES_REMAIN: u8 = 5;
const WAIT: Wait = Wait::new(Duration::from_secs(1));
