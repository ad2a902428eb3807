//! `coracle service remove`.

use std::io::{self, Error};
use std::process::ExitCode;

use coracle_service::{Definition, State, View, changes};

use super::control::{self, Request};
use super::site::{self, Site};
use super::{commit, connect, handover, install, list};
use crate::settings::servers::ServersArguments;
use crate::system::systemd::Systemd;
use crate::text::print::{complain, give_done};

/// Stops the agent, and deletes what `add` has written.
pub fn from_this_machine(name: &str) -> io::Result<ExitCode> {
    let site = Site::new(name)?;
    let (path, old) = (site.path(), site.load_to_replace()?);
    if !path.exists() {
        return Err(Error::other(format!(
            "{name} is not defined here: there is no {}. For a machine that is gone, pass --machine",
            path.display()
        )));
    }
    let is_needed = is_held_in_maintenance(&site).unwrap_or_else(|why| {
        complain(format_args!("warning: cannot tell whether {name} is in maintenance: {why}"));
        false
    });
    if is_needed {
        return Err(Error::other(format!(
            "no other machine takes {name} during its maintenance: end that first with `coracle \
             service maintenance off --service {name}`; nothing happened"
        )));
    }
    handover::check_units(name, old.iter().flat_map(Definition::units))?;
    undefine(&site)?;
    if let Some(systemd) = Systemd::find(&site.config.path)
        && is_defined_elsewhere(&site).unwrap_or(true)
    {
        old.iter().flat_map(Definition::units).try_for_each(|unit| disable(&systemd, unit))?;
    }
    Ok(give_done(&format_args!("{name}: removed from {}", site.machine)))
}

/// Deletes the report of a machine that cannot do so itself.
pub fn from_lost_machine(name: &str, machine: &str) -> io::Result<ExitCode> {
    let mut client = connect(&ServersArguments::default())?;
    let view = list::find(&mut client, name)?;
    if !view.reports.contains_key(machine) {
        return Err(Error::other(format!("{name} is not defined on {machine}")));
    }
    if view.is_in_line(machine) {
        return Err(Error::other(format!(
            "the agent on {machine} is running: use `coracle service remove {name}` there"
        )));
    }
    let forgotten = commit(&mut client, &changes::forget(name, machine, view.reports.len() == 1));
    let done = || give_done(&format_args!("{name}: {machine} is no longer listed"));
    Ok(forgotten.err().unwrap_or_else(done))
}

/// Hands the service over, and removes its files and its report.
pub fn undefine(site: &Site) -> io::Result<()> {
    let systemd = Systemd::find(&site.config.path);
    systemd.iter().try_for_each(|systemd| install::stop_agent(systemd, site))?;
    site.require_no_agent()?;
    if site.unconfirmed()?.is_some() {
        let name = &site.service;
        return Err(Error::other(format!(
            "the last agent has not confirmed that {name} has stopped: start `coracle service run \
             {name}`, and stop it again"
        )));
    }
    systemd.iter().try_for_each(|systemd| install::uninstall(systemd, site))?;
    site::delete(&site.path())?;
    if let Err(why) = forget(site) {
        complain(format_args!(
            "warning: `coracle service list` will still show this machine: {why}"
        ));
    }
    Ok(())
}

/// Whether this machine has the service, and only its maintenance keeps another from taking it.
fn is_held_in_maintenance(site: &Site) -> io::Result<bool> {
    if control::ask(site, Request::IsInMaintenance)? != Some(true) {
        return Ok(false);
    }
    let view = list::find(&mut connect(&ServersArguments::default())?, &site.service)?;
    let is_awaited = view.reports.values().any(|report| report.state == State::Maintenance);
    Ok(view.holder() == Some(&site.machine) && is_awaited)
}

fn is_defined_elsewhere(site: &Site) -> io::Result<bool> {
    let mut client = connect(&ServersArguments::default())?;
    let view = View::read(&mut client, &site.service).map_err(Error::other)?;
    Ok(view.reports.keys().any(|machine| *machine != site.machine))
}

/// Keeps the next boot from starting a unit that has lost its guard.
fn disable(systemd: &Systemd, unit: &str) -> io::Result<()> {
    systemd.control(&["disable", "--", unit]).map_err(|why| {
        Error::other(format!("the service is removed, but a boot may start {unit} here: {why}"))
    })?;
    complain(format_args!("note: {unit} is disabled here, since another machine may run it"));
    Ok(())
}

fn forget(site: &Site) -> io::Result<()> {
    let mut client = connect(&ServersArguments::default())?;
    let view = View::read(&mut client, &site.service).map_err(Error::other)?;
    let is_last = view.reports.keys().all(|machine| *machine == site.machine);
    let change = changes::forget(&site.service, &site.machine, is_last);
    client.change(&change).map(drop).map_err(Error::other)
}
