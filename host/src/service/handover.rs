//! Checks and notices for commands that hand over a service whose stop may be blocked.

use std::collections::BTreeMap;
use std::env;
use std::io::{self, Error};

use coracle_service::{ServiceStatus, State, View};
use coracle_store::{Client, StoreError};

use super::{mounts, site};
use crate::operate::health::date;
use crate::text::print::complain;

/// Tells the user about stuck services, once for each problem and each announcement of a reset.
#[derive(Default)]
pub struct StuckNotices {
    reported: BTreeMap<String, (Option<String>, Option<u64>)>,
}

impl StuckNotices {
    pub fn report_stuck(
        &mut self,
        client: &mut Client,
        name: &str,
        view: &View,
    ) -> Result<(), StoreError> {
        let report = view.holder().and_then(|holder| view.reports.get(holder));
        let Some(report) = report.filter(|report| report.state == State::Stuck) else {
            return Ok(());
        };
        let current = (report.problem.clone(), report.reset_at);
        if self.reported.get(name) != Some(&current) {
            let all = ServiceStatus::read_all(client, date())?;
            all.iter().filter(|status| status.summary.service == name).for_each(complain);
            self.reported.insert(name.to_owned(), current);
        }
        Ok(())
    }
}

/// Checks that the working directory would not keep a service on this machine.
pub fn check_service(client: &mut Client, name: &str, view: &View) -> io::Result<()> {
    // A client's configuration names no machine.
    if !site::own_name().is_ok_and(|own| view.holder() == Some(&own)) {
        return Ok(());
    }
    let all = ServiceStatus::read_all(client, date()).map_err(Error::other)?;
    let own = all.iter().filter(|status| status.summary.service == name);
    check_units(name, own.flat_map(|status| &status.resources).map(String::as_str))
}

/// Checks that the working directory is in none of a service's volumes. It would keep that busy until
/// the machine is reset.
pub fn check_units<'a>(name: &str, units: impl Iterator<Item = &'a str>) -> io::Result<()> {
    // A directory that was deleted has no path.
    let Ok(here) = env::current_dir() else { return Ok(()) };
    for volume in units.filter_map(mounts::mount_point).filter(|it| here.starts_with(it)) {
        if mounts::Table::read()?.at(&volume).is_some() {
            return Err(Error::other(format!(
                "{name} cannot stop while this command runs in its volume: leave {} first, as with \
                 `cd /`; nothing happened",
                volume.display()
            )));
        }
    }
    Ok(())
}
