//! Finds out whether this machine could run the service, and what is wrong with its definition.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle_service::{Check, Definition, Details, Probe, READY_CHECK};

use super::{Inbox, Input, SharedDefinition, spawn};
use crate::service::site::Site;
use crate::service::units::Units;
use crate::service::unkillable::Examiner;
use crate::service::{check, flaws, interfaces};

/// What would keep the service from running here.
#[derive(Default)]
pub struct Readiness {
    /// How long a problem of the network is tolerated.
    grace: Duration,
    /// That problem, and when its tolerance ends.
    network: Option<(String, Instant)>,
    units: Option<String>,
    /// Why the ready check fails, and its consecutive failures.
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
        shared: &SharedDefinition,
        units: Option<Arc<Units>>,
        inbox: &Inbox,
    ) -> io::Result<Self> {
        let (definition, mut readiness) = (shared.get(), Self::default());
        readiness.on_finding(Finding::Network(network_problem(&definition)?));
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
        if shared.get().ready_check.is_some() {
            readiness.check = Some((format!("{READY_CHECK} has not passed yet"), STANDBY_FAILURES));
        }
        let (service, shared) = (site.service.clone(), shared.clone());
        repeat(CHECK_INTERVAL, inbox, move || {
            let outcome = shared.get().ready_check.map(|it| check::run(&service, &ready_check(it)));
            let why = outcome.and_then(Result::err);
            let problem = why.map(|why| format!("{READY_CHECK} has failed: {why}"));
            Ok(Input::Finding(Finding::Check(problem)))
        })?;
        Ok(readiness)
    }

    pub fn on_finding(&mut self, finding: Finding) {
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

    /// Forgets a problem of the units that a stop in progress may have caused. Each start checks
    /// again.
    pub fn forget_units(&mut self) {
        self.units = None;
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

/// Starts a thread that sends the flaws of the definition, and the service that it follows.
pub fn watch_flaws(
    site: Site,
    shared: SharedDefinition,
    units: Option<Arc<Units>>,
    examiner: Examiner,
    inbox: &Inbox,
) -> io::Result<()> {
    let (mut slow_flaws, mut examined, mut rounds) = (Vec::new(), None, 0);
    repeat(CHECK_INTERVAL, inbox, move || {
        let definition = shared.get();
        let is_new = examined.replace(definition.clone()).as_ref() != Some(&definition);
        rounds = if is_new { 0 } else { (rounds + 1) % SLOW_FLAW_ROUNDS };
        if rounds % FLAW_ROUNDS != 0 {
            return Ok(Input::Wake);
        }
        if rounds == 0 {
            let all = [
                units.as_ref().map(|units| units.misordered(&[])).transpose()?.flatten(),
                flaws::of_ttl(&site, &definition)?,
                flaws::of_checks(&definition)?,
                interfaces::misplaced(&interfaces::all()?, &definition),
            ];
            slow_flaws = all.into_iter().flatten().collect();
        }
        let seen = || match examiner.observe() {
            Ok(observation) => observation.flaw,
            Err(why) => Some(format!("its processes cannot be examined: {why}")),
        };
        let flaws =
            slow_flaws.iter().cloned().chain(examiner.declared_flaw()?.or_else(seen)).collect();
        Ok(Input::Flaws { flaws, follows: followed(&site, &definition)? })
    })
}

/// The other service of this machine that the ready check names, or one of whose resources it names.
fn followed(site: &Site, definition: &Definition) -> io::Result<Option<String>> {
    let Some(Probe::Command(script)) = &definition.ready_check else { return Ok(None) };
    let is_named = |name: &str| {
        let mut words = script.split(|it: char| it.is_whitespace() || "'\";&|()".contains(it));
        words.any(|word| word == name || Some(word) == name.strip_suffix(".service"))
    };
    let followed = site.others()?.into_iter().find(|other| {
        // Its own agent reports a definition that is unreadable.
        let theirs = other.load().ok().flatten().map(|it| Details::new(&it).resources);
        is_named(&other.service) || theirs.iter().flatten().any(|it| is_named(it))
    });
    Ok(followed.map(|other| other.service))
}

fn network_problem(definition: &Definition) -> io::Result<Option<String>> {
    let all = interfaces::all()?;
    Ok(definition.addresses().find_map(|address| {
        match interfaces::choose(&all, address, definition.interface_of(address)) {
            Ok(it) => (!it.has_carrier).then(|| format!("{} has no carrier", it.name)),
            Err(why) => Some(why),
        }
    }))
}

const fn ready_check(probe: Probe) -> Check {
    let mut check = Check::new(probe);
    check.timeout = Duration::from_secs(2);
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
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Flaws are checked after this many intervals, and when the definition changes.
const FLAW_ROUNDS: u32 = 10;
/// The order of the units takes many processes to find, and rarely changes.
const SLOW_FLAW_ROUNDS: u32 = 300;
const STANDBY_FAILURES: u32 = 2;
/// Higher, so that a standby with the same problem has left the queue by then.
const HOLDER_FAILURES: u32 = 5;
