//! Finds out in `coracle service add`, not at the failover, that a service cannot work.

use std::fs;
use std::io::{self, Error};
use std::net::SocketAddr;

use coracle_service::{Definition, Details, ServiceStatus, Standing, State};

use super::site::{self, Site};
use super::units::Units;
use super::unkillable::Examiner;
use super::watchdog::{Driver, Watchdog};
use super::{connect, flaws, interfaces};
use crate::hold;
use crate::hold::guard::Account;
use crate::operate::health::date;
use crate::settings::servers::ServersArguments;
use crate::text::print::complain;

/// What the cluster knows about a service that is being added.
#[derive(Default)]
pub struct ClusterFacts {
    /// Whether it runs with these resources already, so that a flaw is only a warning.
    pub is_established: bool,
    pub is_in_maintenance: bool,
    /// The token of the latest turn on any machine; zero if there was none.
    pub last_token: u64,
}

/// Checks a service that is to replace `old` on this machine.
pub fn check(
    site: &Site,
    definition: &Definition,
    old: Option<&Definition>,
) -> io::Result<ClusterFacts> {
    definition.validate().map_err(Error::other)?;
    if let Some(prefer) = &definition.prefer {
        site.config.machine(prefer).map_err(Error::other)?;
    }
    check_machine(site, definition)?;
    check_addresses(site, definition, old)?;
    let (mut has_drop_ins, mut misordered) = (true, None);
    if let Some(units) = Units::of(site, definition)? {
        units.check_suitable()?;
        has_drop_ins = units.obstacle()?.is_none();
        let ordered = old.or(has_drop_ins.then_some(definition));
        let ordered: Vec<_> = ordered.iter().flat_map(|old| old.units()).collect();
        misordered = units.misordered(&ordered)?;
    }
    if let Some(device) = &definition.watchdog {
        fs::metadata(device).map_err(|error| site::about(device, &error))?;
    }
    let account = Account { user: definition.user.clone(), group: None };
    account.check()?;
    // A unit may mount it.
    if let Some([program, ..]) = definition.command()
        && !definition.units().any(|unit| unit.ends_with(".mount"))
    {
        let named = |error| Error::other(format!("{program}: {error}"));
        if program.contains('/') && !program.starts_with('/') {
            return Err(Error::other(format!("{program} must be an absolute path")));
        }
        account.check_program(program.as_ref()).map_err(named)?;
    }
    flaws::of_checks(definition)?.map_or(Ok(()), |why| Err(Error::other(why)))?;
    let mut facts = check_cluster(site, definition)?;
    // An agent may have read a file that was edited, but cannot run it without its drop-ins.
    let runs_here = has_drop_ins && old.is_some_and(|old| old.needs_restart(definition).is_none());
    facts.is_established |= runs_here;
    // A cycle comes from this machine's own units, so another machine's success says nothing.
    if let Some(cycle) = misordered.take_if(|_| !runs_here) {
        return Err(Error::other(cycle));
    }
    let misplaced = interfaces::misplaced(&interfaces::all()?, definition);
    let driver_flaw = watchdog_flaw(site, definition)?;
    let declared = Examiner::new(site, definition)?.declared_flaw()?;
    for flaw in [misordered, declared, misplaced, driver_flaw].into_iter().flatten() {
        if !facts.is_established {
            return Err(Error::other(flaw));
        }
        complain(format_args!("warning: {flaw}"));
    }
    Ok(facts)
}

fn watchdog_flaw(site: &Site, definition: &Definition) -> io::Result<Option<String>> {
    let Some(device) = &definition.watchdog else { return Ok(None) };
    if let Some(flaw) = Driver::of(device).flaw() {
        return Ok(Some(flaw));
    }
    let probed =
        Watchdog::new(device, definition.ttl(), &hold::own_directory(), &site.unique_name());
    // The agent reports a device that it cannot open, and keeps trying.
    Ok(probed.and_then(Watchdog::probe).unwrap_or_else(|why| {
        complain(format_args!("warning: the watchdog cannot be examined: {why}"));
        None
    }))
}

/// Each of two services would activate a shared resource on its own machine.
fn check_cluster(site: &Site, definition: &Definition) -> io::Result<ClusterFacts> {
    let read = connect(&ServersArguments::default())
        .and_then(|mut client| ServiceStatus::read_all(&mut client, date()).map_err(Error::other));
    let all = read.unwrap_or_else(|why| {
        complain(format_args!("warning: not compared with the cluster's other services: {why}"));
        Vec::new()
    });
    let own = Details::new(definition).resources;
    for other in all.iter().filter(|it| it.summary.service != site.service) {
        if let Some(shared) = own.iter().find(|it| other.resources.contains(*it)) {
            let name = &other.summary.service;
            return Err(Error::other(format!(
                "{shared} belongs to the service {name}: use that name to add this machine to it, \
                 or remove {name} first"
            )));
        }
    }
    let same = all.iter().find(|status| status.summary.service == site.service);
    let could_run = |it: &Standing| it.digest == definition.digest() && it.state != State::Unready;
    Ok(same.map_or_else(ClusterFacts::default, |status| ClusterFacts {
        is_established: status.summary.machines.iter().any(could_run),
        is_in_maintenance: status.summary.maintenance,
        last_token: status.last_token,
    }))
}

/// Two agents would stop each other's resources.
fn check_machine(site: &Site, definition: &Definition) -> io::Result<()> {
    for other in site.others()? {
        let Some(theirs) = other.load()? else { continue };
        let mut shared = definition.resources.iter().filter(|own| {
            !matches!(own, coracle_service::Resource::Command(_))
                && theirs.resources.iter().any(|it| it.collides(own))
        });
        if let Some(shared) = shared.next() {
            return Err(Error::other(format!("{shared} belongs to the service {}", other.service)));
        }
    }
    Ok(())
}

fn check_addresses(site: &Site, new: &Definition, old: Option<&Definition>) -> io::Result<()> {
    let interfaces = interfaces::all()?;
    for address in new.addresses() {
        let ip = address.ip();
        let has_ip = |text: &str| text.parse::<SocketAddr>().is_ok_and(|it| it.ip() == ip);
        if let Some(machine) = site.config.machines().into_iter().find(|it| has_ip(&it.address)) {
            let name = machine.name;
            return Err(Error::other(format!("{ip} is the address of {name}: choose a free one")));
        }
        let is_own = old.is_some_and(|old| old.addresses().any(|it| it.ip() == ip));
        if let Some(holder) = interfaces.iter().find(|it| !is_own && it.prefix_of(ip).is_some()) {
            let name = &holder.name;
            return Err(Error::other(format!(
                "{name} has {ip} already: remove it there, or choose a free address"
            )));
        }
        interfaces::choose(&interfaces, address, new.interface_of(address))
            .map_err(Error::other)?;
    }
    Ok(())
}
