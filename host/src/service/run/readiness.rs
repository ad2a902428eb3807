//! Finds out whether this machine could run the service, and what is wrong with its definition.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use coracle_service::{Check, Definition, Probe};

use super::{Inbox, Input, spawn};
use crate::service::site::{Site, Spec};
use crate::service::units::Units;
use crate::service::{check, flaws, interfaces};

/// What would keep the service from running here.
#[derive(Default)]
pub struct Readiness {
    /// How long a problem of the network is tolerated.
    grace: Duration,
    /// That problem, and when its tolerance ends.
    network: Option<(String, Instant)>,
    units: Option<String>,
    /// Why the ready check fails, and how often it has in a row.
    check: Option<(String, u32)>,
}

/// A problem, or its absence.
pub enum Finding {
    Network(Option<String>),
    Units(Option<String>),
    Check(Option<String>),
}

impl Readiness {
    /// Examines the machine, and starts threads that send later findings.
    pub fn watch(
        site: &Site,
        spec: &Spec,
        units: Option<Arc<Units>>,
        inbox: &Inbox,
    ) -> io::Result<Self> {
        let (definition, mut readiness) = (spec.definition.clone(), Self::default());
        readiness.take(Finding::Network(network_problem(&definition)?));
        readiness.grace = definition.ttl() * 2 / 5;
        if definition.addresses().next().is_some() {
            let find = move || network_problem(&definition).map(Finding::Network);
            repeat(NETWORK_INTERVAL, inbox, move || find().map(Input::Finding))?;
        }
        if let Some(units) = units {
            readiness.units = units.obstacle()?;
            let find = move || units.obstacle().map(Finding::Units);
            repeat(UNIT_INTERVAL, inbox, move || find().map(Input::Finding))?;
        }
        if let Some(probe) = spec.ready_check.clone() {
            readiness.check = Some(("the ready check has not passed yet".into(), STANDBY_FAILURES));
            let (service, check) = (site.service.clone(), ready_check(probe));
            repeat(check.interval.0, inbox, move || {
                let why = check::run(&service, &check).err();
                let problem = why.map(|why| format!("the ready check has failed: {why}"));
                Ok(Input::Finding(Finding::Check(problem)))
            })?;
        }
        Ok(readiness)
    }

    pub fn take(&mut self, finding: Finding) {
        match finding {
            Finding::Network(problem) => {
                let end = self.network.take().map_or(Instant::now() + self.grace, |(_, end)| end);
                self.network = problem.map(|problem| (problem, end));
            }
            Finding::Units(problem) => self.units = problem,
            Finding::Check(problem) => {
                let earlier = self.check.take().map_or(0, |(_, count)| count);
                self.check = problem.map(|problem| (problem, earlier.saturating_add(1)));
            }
        }
    }

    /// A service that `is_active` is not stopped for a unit file that is being replaced, nor for the
    /// ready check unless it `has_standby`.
    pub fn verdict(&self, is_active: bool, has_standby: bool) -> Result<(), String> {
        let network = self.network.as_ref().filter(|(_, end)| *end <= Instant::now());
        let units = self.units.as_ref().filter(|_| !is_active);
        let check = self.check.as_ref().filter(|(_, count)| match is_active {
            true => has_standby && *count >= HOLDER_FAILURES,
            false => *count >= STANDBY_FAILURES,
        });
        let problem = network.map(|it| &it.0).or(units).or(check.map(|it| &it.0));
        problem.cloned().map_or(Ok(()), Err)
    }
}

/// Starts a thread that sends the flaws of the definition.
pub fn watch_flaws(
    site: Site,
    spec: Spec,
    units: Option<Arc<Units>>,
    inbox: &Inbox,
) -> io::Result<()> {
    let (mut lasting, mut rounds) = (Vec::new(), (0..LASTING_ROUNDS).cycle());
    repeat(FLAW_INTERVAL, inbox, move || {
        if rounds.next() == Some(0) {
            let order = units.as_ref().map(|units| units.misordered(&[])).transpose()?.flatten();
            let ttl = flaws::of_ttl(&site, &spec.definition)?;
            lasting = [order, ttl, flaws::of_checks(&spec)?].into_iter().flatten().collect();
        }
        let unfenced = units.as_ref().filter(|_| spec.definition.watchdog.is_none());
        let escape = unfenced.map(|units| units.escape()).transpose()?.flatten();
        Ok(Input::Flaws(lasting.iter().cloned().chain(escape).collect()))
    })
}

fn network_problem(definition: &Definition) -> io::Result<Option<String>> {
    let all = interfaces::all()?;
    Ok(definition.addresses().find_map(|address| {
        match interfaces::choose(&all, address, definition.interface.as_deref()) {
            Ok(it) => (!it.has_carrier).then(|| format!("{} has no carrier", it.name)),
            Err(why) => Some(why),
        }
    }))
}

const fn ready_check(probe: Probe) -> Check {
    let mut check = Check::new(probe);
    check.timeout.0 = Duration::from_secs(2);
    check
}

/// Sends what `examine` finds, now and at intervals. What cannot be examined keeps its last value.
fn repeat(
    interval: Duration,
    inbox: &Inbox,
    mut examine: impl FnMut() -> io::Result<Input> + Send + 'static,
) -> io::Result<()> {
    let inbox = inbox.clone();
    let work = move || {
        loop {
            match examine().map(|input| inbox.send(input)) {
                Ok(true) => {}
                Ok(false) => return,
                Err(why) => log::warn!("cannot tell whether this machine is ready: {why}"),
            }
            thread::sleep(interval);
        }
    };
    spawn("readiness", work).map(drop)
}

const NETWORK_INTERVAL: Duration = Duration::from_millis(100);
/// Units are examined less often, since that takes a process.
const UNIT_INTERVAL: Duration = Duration::from_secs(5);
const FLAW_INTERVAL: Duration = Duration::from_secs(10);
/// The order of the units takes many processes to find, and rarely changes.
const LASTING_ROUNDS: u32 = 30;
const STANDBY_FAILURES: u32 = 2;
/// More, so that a standby with the same problem has left the queue by then.
const HOLDER_FAILURES: u32 = 5;
