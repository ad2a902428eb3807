//! A service as operators see it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use coracle_server::internal::SessionInternals;
use coracle_store::internal::Reader;
use coracle_store::{Client, StoreError};
use serde::Serialize;

use crate::report::Fitness;
use crate::view::{details_of, has_inherited_maintenance};
use crate::{Details, Health, PREFIX, Report, Standing, State, Summary, View};

/// The state of a service, with its warnings. `Display` prints it as `coracle service list` does, and
/// serde as `--json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ServiceStatus {
    /// Where it runs, and the state of each machine.
    #[serde(flatten)]
    pub summary: Summary,
    /// How often it has moved or restarted under a new lock because of a failure, in the last ten
    /// minutes.
    pub recent_failovers: usize,
    /// Flaws that do not keep it from running.
    pub warnings: Vec<String>,
    /// Its units and addresses on any machine.
    pub resources: BTreeSet<String>,
    /// When the machine on which it is stuck is going to be reset, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset_at: Option<u64>,
    /// The token of its latest turn; zero if it had none.
    #[serde(skip)]
    pub last_token: u64,
    /// The report of the machine that has the service, or else an empty one.
    #[serde(skip)]
    pub(crate) holder: Report,
    /// Those warnings that are about containers on a machine without the lock.
    #[serde(skip)]
    pub(crate) strays: Vec<String>,
    /// Whether its maintenance dates from before a restore or a recovery, so that nobody may know of it.
    #[serde(skip)]
    pub(crate) has_inherited_maintenance: bool,
    /// The machines on which it fails its check, or has failed recently.
    #[serde(skip)]
    failing: BTreeSet<String>,
    /// The machines whose ready check waits for another service, and that service.
    #[serde(skip)]
    followers: BTreeMap<String, String>,
    #[serde(skip)]
    date: Duration,
}

impl ServiceStatus {
    /// Reads all services, without raising the cluster's level. `date` is the time since 1970.
    ///
    /// A standby's state is its own opinion here. [`Overview`](crate::Overview) also considers the
    /// cluster's members.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn read_all(client: &mut Client, date: Duration) -> Result<Vec<Self>, StoreError> {
        if !Reader::Session(client).has_prefix(PREFIX.as_ref())? {
            return Ok(Vec::new());
        }
        let lines = client.lines(None)?;
        let listing = client.list(PREFIX, |_| {})?;
        // The store's version jumps only with the first change after a restore.
        let at = listing.at.max(client.session().read_index().0);
        let views = View::all(&lines, &listing.items);
        let status = |(name, view): (&String, &View)| Self {
            has_inherited_maintenance: has_inherited_maintenance(name, view, &listing.items, at),
            ..Self::new(name, view, &details_of(name, view, &listing.items), date)
        };
        let mut all: Vec<_> = views.iter().map(status).collect();
        for position in 0..all.len() {
            let shared = all[position].shared_with(&all);
            all[position].warnings.extend(shared);
        }
        count_followers_as_standbys(&mut all);
        Ok(all)
    }

    pub(crate) fn new(
        service: &str,
        view: &View,
        details: &BTreeMap<String, Details>,
        date: Duration,
    ) -> Self {
        let mut summary = Summary::new(service, view);
        for standby in summary.machines.iter_mut().filter(|it| it.state == State::Standby) {
            let name = &standby.name;
            let is_preferred = details.values().any(|it| it.fails_back_to.as_ref() == Some(name));
            if is_preferred && view.fitness(name) == Fitness::HasFailed {
                standby.problem = Some(format!(
                    "no failback until `coracle service move {service} {name}`, because the service \
                     has failed there"
                ));
            }
        }
        let recent_failovers = details.values().map(|it| it.recent_failovers(date)).sum();
        let failing = view.reports.keys().filter(|it| match view.fitness(it) {
            Fitness::FailsCheck => true,
            Fitness::HasFailed => recent_failovers > 0,
            Fitness::Fit => false,
        });
        let followers = details.iter().filter_map(|(machine, details)| {
            let report = view.reports.get(machine)?;
            let followed = details.follows.clone().filter(|_| report.fails_ready_check())?;
            Some((machine.clone(), followed))
        });
        let mut warnings = Vec::new();
        if summary.definitions_differ {
            let digests =
                summary.machines.iter().map(|it| format!("{} has {}", it.name, it.digest));
            let digests = digests.collect::<Vec<_>>().join(", ");
            warnings.push(format!("the definitions differ: {digests}"));
        }
        for (machine, details) in details {
            warnings.extend(details.warnings.iter().map(|warning| format!("{machine}: {warning}")));
        }
        let strays = details.iter().filter_map(|(machine, details)| {
            Some(format!("{machine}: {}", details.stray.as_ref()?))
        });
        let strays: Vec<_> = strays.collect();
        warnings.extend(strays.iter().cloned());
        // Without `since`, the report is that of an earlier turn.
        let holder = summary.machine.as_ref().filter(|_| summary.since.is_some());
        let holder =
            holder.and_then(|machine| view.reports.get(machine)).cloned().unwrap_or_default();
        Self {
            summary,
            reset_at: holder.reset_at,
            last_token: view.reports.values().map(|report| report.token).max().unwrap_or(0),
            holder,
            strays,
            has_inherited_maintenance: false,
            recent_failovers,
            warnings,
            resources: details.values().flat_map(|it| it.resources.iter().cloned()).collect(),
            failing: failing.cloned().collect(),
            followers: followers.collect(),
            date,
        }
    }

    /// The machines that would take over now.
    pub fn standbys(&self) -> impl Iterator<Item = &Standing> {
        self.summary.machines.iter().filter(|it| it.state == State::Standby)
    }

    /// Whether it may be stopped on purpose: it is in maintenance, or all its machines are.
    #[must_use]
    pub fn is_in_maintenance(&self) -> bool {
        self.summary.maintenance || self.summary.machines.iter().all(|it| it.maintenance)
    }

    /// Its first line, such as `shop: running on a for 5m, healthy`.
    #[must_use]
    pub fn headline(&self) -> String {
        let summary = &self.summary;
        let mut head = format!("{}: {}", summary.service, summary.state);
        head.extend(summary.machine.as_ref().map(|machine| format!(" on {machine}")));
        if summary.state == "running" {
            let seconds = summary.since.map(|since| self.date.as_secs().saturating_sub(since));
            head.extend(seconds.map(|seconds| format!(" for {}", age(seconds))));
        }
        head.extend((summary.health != Health::Unchecked).then(|| format!(", {}", summary.health)));
        head.extend(summary.maintenance.then_some(", in maintenance"));
        head
    }

    /// The announcement of a reset, such as `a resets in 42s`.
    pub(crate) fn announcement(&self) -> Option<String> {
        let seconds = self.reset_at?.saturating_sub(self.date.as_secs());
        Some(format!("{} resets in {}", self.summary.machine.as_ref()?, age(seconds)))
    }

    /// Whether it has failed on another machine, and on every one that could take over.
    pub(crate) fn has_failed_elsewhere(&self) -> bool {
        !self.failing.is_empty() && self.standbys().all(|it| self.failing.contains(&it.name))
    }

    /// A warning for each resource that another service has too.
    fn shared_with(&self, all: &[Self]) -> Vec<String> {
        let others = all.iter().filter(|other| other.summary.service != self.summary.service);
        let warnings = others.flat_map(|other| {
            let name = &other.summary.service;
            let shared = self.resources.intersection(&other.resources);
            shared.map(move |it| format!("{it} also belongs to {name}, and may be active twice"))
        });
        warnings.collect()
    }
}

/// A machine whose ready check waits for another service would take over, if it is a standby of
/// that service and both run on the same machine.
fn count_followers_as_standbys(all: &mut [ServiceStatus]) {
    let find = |all: &[ServiceStatus]| {
        all.iter().enumerate().find_map(|(position, service)| {
            let would_take_over = |machine: &Standing| {
                let name = service.followers.get(&machine.name);
                let followed = all.iter().find(|it| Some(&it.summary.service) == name);
                machine.state == State::Unready
                    && followed.is_some_and(|followed| {
                        followed.summary.machine == service.summary.machine
                            && followed.standbys().any(|it| it.name == machine.name)
                    })
            };
            Some((position, service.summary.machines.iter().position(would_take_over)?))
        })
    };
    // A follower may be followed in turn.
    while let Some((service, machine)) = find(all) {
        let machine = &mut all[service].summary.machines[machine];
        (machine.state, machine.problem) = (State::Standby, None);
    }
}

impl fmt::Display for ServiceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let summary = &self.summary;
        f.write_str(&self.headline())?;
        let is_notable = |it: &&Standing| {
            Some(&it.name) != summary.machine.as_ref() || it.problem.is_some() || it.maintenance
        };
        let mut machines = summary.machines.iter().filter(is_notable);
        machines.try_for_each(|machine| write!(f, "\n  {machine}"))?;
        if let Some(announcement) = self.announcement() {
            let command = format!("coracle service maintenance on --service {}", summary.service);
            write!(f, "\n  {announcement}, unless `{command}` calls that off")?;
        }
        self.holder.no_reset.iter().try_for_each(|why| write!(f, "\n  no reset: {why}"))?;
        let followed: BTreeSet<_> = self.followers.values().collect();
        followed.iter().try_for_each(|service| write!(f, "\n  follows: {service}"))?;
        summary.last_move.iter().try_for_each(|why| write!(f, "\n  last move: {why}"))?;
        self.warnings.iter().try_for_each(|warning| write!(f, "\n  warning: {warning}"))
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.state)?;
        f.write_str(match (self.state == State::Maintenance, self.maintenance) {
            (true, false) => " of the service",
            (false, true) => ", in maintenance",
            _ => "",
        })?;
        self.problem.iter().try_for_each(|problem| write!(f, ": {problem}"))
    }
}

/// A duration in its largest unit.
fn age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        7200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}
