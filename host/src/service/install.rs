//! Installs and removes the systemd units of a service.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use coracle_service::Definition;

use super::site::{self, Site};
use super::unit_files::{self, agent_unit, drop_in_name, guard_unit};
use super::unkillable::Examiner;
use crate::system::systemd::Systemd;
use crate::system::threads::spawn;
use crate::text::print::complain;

/// Writes the units and drop-ins, deletes outdated ones, and starts the agent now and at boot.
pub fn install(systemd: &Systemd, site: &Site, definition: &Definition) -> io::Result<()> {
    let wanted = wanted_files(site, definition)?;
    let is_wanted = |path: &PathBuf| wanted.iter().any(|(name, _)| path.ends_with(name));
    for path in installed(systemd, site)?.iter().filter(|path| !is_wanted(path)) {
        site::delete(path)?;
    }
    for (name, text) in &wanted {
        systemd.install(name, text)?;
    }
    systemd.control(&["daemon-reload"])?;
    systemd.control(&["enable", "--no-reload", "--now", &agent_unit(&site.service)]).map(drop)
}

/// Brings the installed units up to date with this program, as after an upgrade.
pub fn refresh(systemd: &Systemd, site: &Site, definition: &Definition) -> io::Result<()> {
    let mut is_changed = false;
    for (name, text) in wanted_files(site, definition)? {
        is_changed |= systemd.has(&name) && systemd.install(&name, &text)?;
    }
    if is_changed { systemd.control(&["daemon-reload"]).map(drop) } else { Ok(()) }
}

/// Stops the agent, if it is installed. It hands the service over first.
pub fn stop_agent(systemd: &Systemd, site: &Site) -> io::Result<()> {
    let agent = agent_unit(&site.service);
    if systemd.directory().join(&agent).exists() {
        let ((_waiting, ended), name) = (channel::<()>(), site.service.clone());
        spawn("progress", move || {
            if ended.recv_timeout(NOTICE_DELAY) == Err(RecvTimeoutError::Timeout) {
                complain(format_args!(
                    "{name}: waiting for it to stop: see `coracle service list`"
                ));
            }
        })?;
        systemd.control(&["stop", &agent])?;
        // The agent had died, so a new one must confirm the stop.
        if site.unconfirmed()?.is_some() {
            systemd.control(&["start", &agent])?;
            systemd.control(&["stop", &agent])?;
        }
    }
    Ok(())
}

/// Deletes the units and drop-ins of a service whose agent has stopped.
pub fn uninstall(systemd: &Systemd, site: &Site) -> io::Result<()> {
    let agent = agent_unit(&site.service);
    if systemd.directory().join(&agent).exists() {
        systemd.control(&["disable", "--no-reload", &agent])?;
    }
    installed(systemd, site)?.iter().try_for_each(|path| site::delete(path))?;
    systemd.control(&["daemon-reload"]).map(drop)
}

fn wanted_files(site: &Site, definition: &Definition) -> io::Result<Vec<(String, String)>> {
    let asks_docker =
        definition.watchdog.is_some() && Examiner::new(site, definition)?.has_containers()?;
    unit_files::all(site, definition, asks_docker)
}

/// The files that any definition of this service has installed.
fn installed(systemd: &Systemd, site: &Site) -> io::Result<Vec<PathBuf>> {
    let directory = systemd.directory();
    let units = [agent_unit(&site.service), guard_unit(&site.service)];
    let mut paths = Vec::from(units.map(|unit| directory.join(unit)));
    for entry in fs::read_dir(directory).map_err(|error| site::about(directory, &error))? {
        paths.push(entry?.path().join(drop_in_name(&site.service)));
    }
    paths.retain(|path| path.is_file());
    Ok(paths)
}

/// After this time, the user is told what the command is waiting for.
const NOTICE_DELAY: Duration = Duration::from_secs(5);
