//! Watches a service while `coracle service add` starts it.

use std::io::{self, Error};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use coracle_service::{Definition, Health, Report, State, Summary, View};
use coracle_store::Client;

use super::site::Site;
use super::unkillable::Examiner;
use crate::text::print::complain;

/// A service whose agent is started on this machine.
pub struct FirstStart<'a> {
    site: &'a Site,
    definition: &'a Definition,
    examiner: Examiner,
    /// Whether it has run with these resources before, so that a flaw is only a warning.
    is_established: bool,
    /// If it is new on this machine, the token of the last turn before.
    earlier_token: Option<u64>,
    /// A time before its agent was started.
    since: SystemTime,
}

/// How the start has ended.
pub enum Outcome {
    /// It runs, stands by, or is still starting.
    Settled,
    Failed,
    /// It must not run, for this reason.
    Unsafe(String),
}

impl<'a> FirstStart<'a> {
    pub fn new(
        site: &'a Site,
        definition: &'a Definition,
        is_established: bool,
        earlier_token: Option<u64>,
    ) -> io::Result<Self> {
        let examiner = Examiner::new(site, definition)?;
        Ok(Self {
            site,
            definition,
            examiner,
            is_established,
            earlier_token,
            since: SystemTime::now(),
        })
    }

    /// Waits a moment for the new agent.
    pub fn settle(&self, client: &mut Client) -> io::Result<View> {
        let (name, started_at) = (&self.site.service, Instant::now());
        loop {
            // A client that starts a container may exit before the service has passed its check.
            if !self.is_established
                && let Err(why) = self.examiner.observe_first_start()
            {
                log::info!("{name}: its processes cannot be examined yet: {why}");
            }
            let view = View::read(client, name).map_err(Error::other)?;
            let summary = Summary::new(name, &view);
            let own = summary.machines.iter().find(|machine| machine.name == self.site.machine);
            let is_settled = own.is_some_and(|own| {
                own.digest == self.definition.digest()
                    && !matches!(own.state, State::Offline | State::Starting | State::Stopping)
                    && (own.state != State::Standby || summary.state == "running")
            });
            let is_done = is_settled && summary.health != Health::Pending;
            if is_done || self.has_given_up(&view) || started_at.elapsed() > SETTLE_LIMIT {
                return Ok(view);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Watches a service that has just started here. systemd calls some units started before they
    /// have done anything.
    pub fn judge(&self, client: &mut Client, settled: &View) -> io::Result<Outcome> {
        let has_processes = self.definition.addresses().count() < self.definition.resources.len();
        let is_here = settled.holder() == Some(&self.site.machine);
        let is_watched =
            has_processes && is_here && (!self.is_established || self.earlier_token.is_some());
        let mut window = if is_watched { ESCAPE_WINDOW } else { Duration::ZERO };
        let (started_at, mut view) = (Instant::now(), settled.clone());
        while started_at.elapsed() < window && !self.has_given_up(&view) {
            let observation = self.examiner.observe_first_start()?;
            if let Some(why) = observation.flaw.filter(|_| !self.is_established) {
                return Ok(Outcome::Unsafe(why));
            }
            window = if observation.is_pending { CONTAINER_WINDOW } else { window };
            thread::sleep(POLL_INTERVAL);
            view = View::read(client, &self.site.service).map_err(Error::other)?;
        }
        let has_failed =
            self.own_turn(&view).is_some_and(|report| report.health == Health::Failing);
        Ok(if has_failed { Outcome::Failed } else { Outcome::Settled })
    }

    /// Stops an unsafe service with `undo`, and then the containers that its scripts have created.
    pub fn abort<T>(&self, undo: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let name = &self.site.service;
        let warn = |why: Error| complain(format_args!("warning: {name}'s containers: {why}"));
        let created = self.await_containers().map_err(warn).unwrap_or_default();
        let undone = undo()?;
        let containers = self.examiner.containers();
        created.iter().filter_map(|id| containers.end(id).err()).for_each(warn);
        Ok(undone)
    }

    /// The ids of the new containers that the service's clients name. Docker creates a container even
    /// if its client is killed meanwhile, so this waits for that.
    fn await_containers(&self) -> io::Result<Vec<String>> {
        let selectors = self.examiner.clients().map(|clients| clients.selectors());
        let Some(selectors) = selectors.filter(|all| !all.is_empty()) else {
            return Ok(Vec::new());
        };
        let (containers, started_at) = (self.examiner.containers(), Instant::now());
        while !containers.exist(&selectors)? && started_at.elapsed() < CONTAINER_WINDOW {
            thread::sleep(POLL_INTERVAL);
        }
        containers.created_since(&selectors, self.since)
    }

    /// Whether the service has failed here, and no local restart is in progress.
    fn has_given_up(&self, view: &View) -> bool {
        self.own_turn(view).is_some_and(|report| {
            report.health == Health::Failing
                && !matches!(report.state, State::Starting | State::Running | State::Stopping)
        })
    }

    /// This machine's report, if it has had a turn with the new definition.
    fn own_turn<'v>(&self, view: &'v View) -> Option<&'v Report> {
        let earlier = self.earlier_token?;
        let report = view.reports.get(&self.site.machine)?;
        (report.token > earlier && report.digest == self.definition.digest()).then_some(report)
    }
}

const SETTLE_LIMIT: Duration = Duration::from_secs(10);
const ESCAPE_WINDOW: Duration = Duration::from_secs(2);
/// For a client of a container engine.
const CONTAINER_WINDOW: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
