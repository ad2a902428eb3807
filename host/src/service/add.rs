//! `coracle service add` and `remove`.

use std::fs;
use std::io::{self, Error};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::{Definition, Health, State, Summary, View, changes};

use super::options::AddArguments;
use super::site::{self, Site};
use super::units::Units;
use super::{connect, install, interfaces, list};
use crate::hold::guard::Account;
use crate::print::{complain, give_done};
use crate::servers::ServersArguments;
use crate::systemd::Systemd;

/// Writes a definition, and under systemd starts its agent.
pub fn run(arguments: &AddArguments) -> io::Result<ExitCode> {
    let (site, definition) = (Site::new(&arguments.name)?, arguments.definition());
    let systemd = Systemd::find(&site.config.path);
    let old = earlier(&site)?;
    check(&site, &definition, old.as_ref())
        .map_err(|why| Error::other(format!("{why}; nothing happened")))?;
    let (name, is_changed) = (&site.service, old.as_ref() != Some(&definition));
    let Some(systemd) = systemd else {
        if is_changed {
            require_no_agent(&site)?;
        }
        site.save(&definition)?;
        let path = site.path();
        let hint = format!("start its agent with `coracle service run {name}`");
        return Ok(give_done(&format_args!("{name}: defined in {}; {hint}", path.display())));
    };
    if is_changed {
        // The old agent must stop what the old definition has started.
        install::stop_agent(&systemd, &site)?;
        require_no_agent(&site)?;
    }
    site.save(&definition)?;
    install::install(&systemd, &site, &definition)?;
    Ok(give_done(&outcome(&site, &definition)))
}

/// Stops the agent, and deletes what `add` has written.
pub fn remove(name: &str) -> io::Result<ExitCode> {
    let site = Site::new(name)?;
    let (path, old) = (site.path(), earlier(&site)?);
    if !path.exists() {
        return Err(Error::other(format!(
            "{name} is not defined here: there is no {}",
            path.display()
        )));
    }
    let systemd = Systemd::find(&site.config.path);
    systemd.iter().try_for_each(|systemd| install::stop_agent(systemd, &site))?;
    require_no_agent(&site)?;
    systemd.iter().try_for_each(|systemd| install::uninstall(systemd, &site))?;
    site::delete(&path)?;
    if let Err(why) = forget(&site) {
        complain(format_args!(
            "warning: `coracle service list` will still show this machine: {why}"
        ));
    }
    for unit in old.iter().flat_map(Definition::units) {
        complain(format_args!(
            "warning: nothing keeps {unit} from starting here now; if another machine still runs \
             it, use `systemctl disable {unit}`"
        ));
    }
    Ok(give_done(&format_args!("{name}: removed from {}", site.machine)))
}

/// The definition that is replaced or removed. A damaged one must not prevent that.
fn earlier(site: &Site) -> io::Result<Option<Definition>> {
    match site.load() {
        Err(why) if why.kind() != io::ErrorKind::PermissionDenied => {
            complain(format_args!("warning: {why}"));
            Ok(None)
        }
        loaded => loaded,
    }
}

/// Finds out now, not at the failover, that the service cannot run here.
fn check(site: &Site, definition: &Definition, old: Option<&Definition>) -> io::Result<()> {
    definition.validate().map_err(Error::other)?;
    if let Some(prefer) = &definition.prefer {
        site.config.machine(prefer).map_err(Error::other)?;
    }
    check_others(site, definition)?;
    check_addresses(site, definition, old)?;
    if let Some(units) = Units::of(site, definition)? {
        units.check_suitable(definition.watchdog.is_some())?;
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
    Ok(())
}

/// Two agents would stop each other's resources.
fn check_others(site: &Site, definition: &Definition) -> io::Result<()> {
    for other in site.others()? {
        let Some(theirs) = other.load()? else { continue };
        let shared = definition.resources.iter().filter(|own| {
            !matches!(own, coracle_service::Resource::Command(_))
                && theirs.resources.iter().any(|it| it.collides(own))
        });
        let device = definition.watchdog.iter().filter(|it| theirs.watchdog.as_ref() == Some(it));
        let mut shared =
            shared.map(ToString::to_string).chain(device.map(|it| it.display().to_string()));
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
        let has_it = |text: &str| text.parse::<SocketAddr>().is_ok_and(|it| it.ip() == ip);
        if let Some(machine) = site.config.machines().into_iter().find(|it| has_it(&it.address)) {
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
        interfaces::choose(&interfaces, address, new.interface.as_deref()).map_err(Error::other)?;
    }
    Ok(())
}

fn require_no_agent(site: &Site) -> io::Result<()> {
    let name = &site.service;
    let why = || Error::other(format!("`coracle service run {name}` is running: stop it first"));
    site.lock_agent()?.map(drop).ok_or_else(why)
}

/// Waits a moment for the new agent, and describes the service.
fn outcome(site: &Site, definition: &Definition) -> String {
    let (name, begun) = (&site.service, Instant::now());
    let read = || -> io::Result<Summary> {
        let mut client = connect(&ServersArguments::default())?;
        loop {
            let view = View::read(&mut client, name).map_err(Error::other)?;
            let summary = Summary::new(name, &view);
            let own = summary.machines.iter().find(|it| it.name == site.machine);
            let is_settled = own.is_some_and(|own| {
                own.digest == definition.digest()
                    && !matches!(own.state, State::Offline | State::Starting)
                    && (own.state != State::Standby || summary.state == "running")
            });
            if is_settled && summary.health != Health::Pending || begun.elapsed() > PATIENCE {
                return Ok(summary);
            }
            thread::sleep(Duration::from_millis(100));
        }
    };
    match read() {
        Ok(summary) => list::text(&summary),
        Err(why) => format!("{name}: added; it starts once the cluster answers: {why}"),
    }
}

fn forget(site: &Site) -> io::Result<()> {
    let mut client = connect(&ServersArguments::default())?;
    let view = View::read(&mut client, &site.service).map_err(Error::other)?;
    let is_last = view.reports.keys().all(|machine| *machine == site.machine);
    let change = changes::forget(&site.service, &site.machine, is_last);
    client.change(&change).map(drop).map_err(Error::other)
}

const PATIENCE: Duration = Duration::from_secs(10);
