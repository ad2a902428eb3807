//! The health of a cluster together with its services.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use coracle::NodeId;
use coracle_server::internal::Diagnosis;
use coracle_store::Client;
use coracle_store::internal::health::{self, Member, Problem};
use serde::Serialize;

use crate::cause::NO_MAJORITY;
use crate::{Health, ServiceStatus, State, lock_name};

/// A cluster and its services. `Display` prints it as `coracle health` does, and serde as `--json`.
#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    /// The cluster. Its verdict and problems include the services'.
    #[serde(flatten)]
    pub cluster: health::Health,
    /// The services, by name. `None` if they could not be read.
    pub services: Option<Vec<ServiceStatus>>,
}

impl Overview {
    /// Examines a cluster as [`health::check`] does, and its services. `names` has the machine of each
    /// member, where that is known, and `date` is the time since 1970.
    pub fn check(
        client: &mut Client,
        limit: Duration,
        names: &BTreeMap<NodeId, String>,
        date: Duration,
    ) -> Self {
        let mut cluster = health::check(client, limit);
        let services = cluster.locks.is_some().then(|| ServiceStatus::read_all(client, date));
        if let Some(Err(error)) = &services {
            let text = format!("the services cannot be read: {error}");
            cluster.add_problem(Problem::of(Diagnosis::ServicesUnreadable, text));
        }
        Self::new(cluster, services.and_then(Result::ok), names)
    }

    /// Judges services that were read already.
    #[must_use]
    pub fn new(
        mut cluster: health::Health,
        mut services: Option<Vec<ServiceStatus>>,
        names: &BTreeMap<NodeId, String>,
    ) -> Self {
        for member in &mut cluster.members {
            member.name = names.get(&NodeId(member.id)).cloned();
        }
        for problem in &mut cluster.problems {
            if let Some((id, name)) = problem.node.and_then(|id| names.get_key_value(&NodeId(id))) {
                let node = format!("node {id}");
                problem.text = problem.text.replacen(&node, &format!("{node} ({name})"), 1);
            }
        }
        for service in services.iter_mut().flatten() {
            let holder = service.summary.machine.as_deref();
            if let Some(why) = holder.and_then(|holder| why_indispensable(&cluster, holder)) {
                let why = format!("it could not take over, because {why}");
                let machines = service.summary.machines.iter_mut();
                for standby in machines.filter(|it| it.state == State::Standby) {
                    (standby.state, standby.problem) = (State::Unready, Some(why.clone()));
                }
            }
            problems(service).into_iter().for_each(|problem| cluster.add_problem(problem));
        }
        Self { cluster, services }
    }

    /// Why the cluster would stop if this machine went down now, if it would.
    #[must_use]
    pub fn why_indispensable(&self, machine: &str) -> Option<String> {
        why_indispensable(&self.cluster, machine)
    }

    /// Why the cluster or another service forbids a reset of this machine now, if it does. Of two
    /// machines that are stuck with different services, the one whose name comes first goes first.
    #[must_use]
    pub fn why_not_to_reset(&self, machine: &str) -> Option<&'static str> {
        let services = self.services.as_ref().filter(|_| self.why_indispensable(machine).is_none());
        let Some(services) = services else { return Some(NO_MAJORITY) };
        services.iter().find_map(|service| {
            let holder = service.summary.machine.as_deref()?;
            // Both may be stuck for the same mistake, which has reset a machine already.
            if holder == machine && service.holder.follows_reset() {
                return Some("another service is stuck here, and a machine was reset for that");
            }
            // No other machine would take it, and somebody may be working on it.
            if holder == machine && service.summary.maintenance {
                return Some("a service on this machine is in maintenance");
            }
            (service.reset_at.is_some() && holder < machine)
                .then_some("another machine resets first")
        })
    }
}

impl fmt::Display for Overview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut cluster = self.cluster.clone();
        for service in self.services.iter().flatten() {
            let lock = lock_name(&service.summary.service);
            cluster.locks.iter_mut().for_each(|locks| locks.retain(|it| it.name != lock));
            let others = service.summary.machines.iter();
            let others = others.filter(|it| Some(&it.name) != service.summary.machine.as_ref());
            let others: String = others.map(|it| format!("; {}: {}", it.name, it.state)).collect();
            cluster.notes.push(format!("service {}{others}", service.headline()));
        }
        cluster.fmt(f)
    }
}

fn why_indispensable(cluster: &health::Health, machine: &str) -> Option<String> {
    let own = cluster.members.iter().find(|it| it.name.as_deref() == Some(machine));
    if own.is_some_and(|own| !own.up || own.part == "learner") && cluster.leader.is_some() {
        return None;
    }
    let has_only_copy = cluster.problems.iter().any(|problem| {
        problem.is(Diagnosis::OneCopy) && own.is_none_or(|own| problem.node == Some(own.id))
    });
    if cluster.survives > 0 && !has_only_copy {
        return None;
    }
    let label = |it: &Member| it.name.clone().unwrap_or_else(|| format!("node {}", it.id));
    let down: Vec<_> = cluster.members.iter().filter(|it| !it.up).map(label).collect();
    Some(match down.as_slice() {
        [] if cluster.leader.is_none() => "the cluster has no leader".to_owned(),
        [] if has_only_copy => "only one server has the latest data".to_owned(),
        [] => format!("too few voters would be left without {machine}"),
        [one] => format!("the vote of {one} is missing"),
        several => format!("the votes of {} are missing", several.join(" and ")),
    })
}

fn problems(service: &ServiceStatus) -> Vec<Problem> {
    let summary = &service.summary;
    let problem = |diagnosis, text: &str| {
        Problem::of(diagnosis, format!("the service {} {text}", summary.service))
    };
    let mut problems = Vec::new();
    let machine = summary.machine.as_deref().unwrap_or_default();
    let fails_its_check =
        summary.machines.iter().any(|it| it.name == machine && it.problem.is_some());
    match summary.state.as_str() {
        "stopped" if service.is_in_maintenance() && service.has_inherited_maintenance => {
            let text = format!(
                "runs nowhere, because of a maintenance from before a restore or recovery, which \
                 `coracle service maintenance off --service {}` ends",
                summary.service
            );
            problems.push(problem(Diagnosis::ServiceStopped, &text));
        }
        _ if service.is_in_maintenance() => {}
        "stopped" if summary.machines.iter().all(|it| it.state == State::Offline) => {
            problems.push(problem(Diagnosis::AgentsOffline, "runs nowhere"));
        }
        "stopped" => problems.push(problem(Diagnosis::ServiceStopped, "runs nowhere")),
        "stuck" => {
            let text = format!("does not stop on {machine}, so it cannot move");
            problems.push(problem(Diagnosis::ServiceStuck, &text));
            if let Some(announcement) = service.announcement() {
                let text = format!("is stuck, so {announcement}");
                problems.push(problem(Diagnosis::ResetPending, &text));
            }
        }
        state if service.holder.is_slow => {
            let text = format!("has been {state} on {machine} for over a minute");
            problems.push(problem(Diagnosis::ServiceSlow, &text));
        }
        "running" if fails_its_check && service.has_failed_elsewhere() => {
            let text = "fails on every machine that could run it";
            problems.push(problem(Diagnosis::ServiceFailing, text));
        }
        state => {
            let unwell = match summary.health {
                _ if state != "running" => Some(format!("is {state} on {machine}")),
                Health::Pending => Some(format!("is not healthy on {machine} yet")),
                Health::Failing => Some(format!("is failing on {machine}")),
                Health::Healthy | Health::Unchecked => None,
            };
            problems.extend(unwell.map(|text| problem(Diagnosis::ServiceUnwell, &text)));
            if service.standbys().next().is_none() {
                problems.push(problem(Diagnosis::NoStandby, "has no ready standby"));
            }
            for standby in service.standbys() {
                let Some(why) = &standby.problem else { continue };
                let text = format!("has a problem on the standby {}: {why}", standby.name);
                problems.push(problem(Diagnosis::StandbyUnwell, &text));
            }
        }
    }
    if service.recent_failovers >= FLAPPING_FAILOVERS {
        let text = format!("has failed over {} times in ten minutes", service.recent_failovers);
        problems.push(problem(Diagnosis::ServiceRestless, &text));
    }
    for stray in &service.strays {
        let text = format!("may have run twice: {stray}");
        problems.push(problem(Diagnosis::StrayContainer, &text));
    }
    for warning in service.warnings.iter().filter(|warning| !service.strays.contains(warning)) {
        problems.push(problem(Diagnosis::ServiceFlaw, &format!("has a flaw: {warning}")));
    }
    problems
}

/// A service with this many recent failovers is flapping.
const FLAPPING_FAILOVERS: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cause::WAS_RESET;
    use crate::{Details, Report, View};

    const DATE: Duration = Duration::from_secs(10_000);

    /// The problems of a healthy service on a, with the standby b, after `fault`.
    fn judged(fault: impl FnOnce(&mut View, &mut Details)) -> Vec<String> {
        let running = Report { state: State::Running, token: 7, ..Report::default() };
        let mut view = View {
            line: vec!["a".into(), "b".into()],
            token: Some(7),
            reports: [("a".into(), running), ("b".into(), Report::default())].into(),
            ..View::default()
        };
        let mut details = Details::default();
        fault(&mut view, &mut details);
        let details = [("a".into(), details)].into();
        let status = ServiceStatus::new("shop", &view, &details, DATE);
        problems(&status).iter().map(|it| format!("{} {}", it.severity, it.kind)).collect()
    }

    #[test]
    fn a_stopped_service_is_critical_outside_maintenance() {
        assert_eq!(judged(|_, _| {}), [""; 0]);
        assert_eq!(judged(|view, _| view.line.clear()), ["CRITICAL service_stopped"]);
        assert_eq!(judged(|view, _| (view.line, view.is_paused) = (vec![], true)), [""; 0]);
        let one_drained = |view: &mut View, _: &mut Details| {
            (view.line, view.drained) = (vec![], ["a".into()].into());
        };
        assert_eq!(judged(one_drained), ["CRITICAL service_stopped"]);
        assert_eq!(judged(|view, _| view.line.truncate(1)), ["WARNING no_standby"]);
    }

    #[test]
    fn a_service_that_fails_on_every_machine_is_critical() {
        let judge = |holder_fails: bool, standby: Report| {
            judged(|view, details| {
                let cause = Some("b: the check has failed".to_owned());
                details.note(&Report {
                    token: 7,
                    since: DATE.as_secs(),
                    cause,
                    ..Report::default()
                });
                let holder = view.reports.get_mut("a").unwrap();
                if holder_fails {
                    (holder.health, holder.problem) = (Health::Pending, Some("502".into()));
                }
                view.reports.insert("b".into(), standby);
            })
        };
        let fit = Report { state: State::Standby, ..Report::default() };
        let failed = Report { health: Health::Failing, ..fit.clone() };
        let failing = Report { problem: Some("502".into()), ..fit.clone() };
        assert_eq!(judge(true, fit), ["WARNING service_unwell"]);
        assert_eq!(judge(true, failed.clone()), ["CRITICAL service_failing"]);
        assert_eq!(judge(true, failing.clone()), ["CRITICAL service_failing"]);
        assert_eq!(judge(false, failed), [""; 0]);
        assert_eq!(judge(false, failing), ["WARNING standby_unwell"]);
    }

    #[test]
    fn a_slow_start_a_coming_reset_and_a_stray_container_are_problems() {
        let judge = |report: Report| {
            judged(|view, _| _ = view.reports.insert("a".into(), Report { token: 7, ..report }))
        };
        let starting = Report { state: State::Starting, ..Report::default() };
        assert_eq!(judge(starting.clone()), ["WARNING service_unwell"]);
        assert_eq!(judge(Report { is_slow: true, ..starting }), ["CRITICAL service_slow"]);
        let coming = Report { state: State::Stuck, reset_at: Some(10_042), ..Report::default() };
        assert_eq!(judge(coming), ["CRITICAL service_stuck", "CRITICAL reset_pending"]);
        let stray = judged(|_, details| details.stray = Some("tin runs".into()));
        assert_eq!(stray, ["WARNING stray_container"]);
    }

    /// The reasons against a reset of a and b, on which services with these reports are stuck.
    fn objections(stuck: &[(&str, Report)]) -> [Option<&'static str>; 2] {
        ["a", "b"].map(|machine| overview_of(stuck).why_not_to_reset(machine))
    }

    fn overview_of(stuck: &[(&str, Report)]) -> Overview {
        let status = |(machine, report): &(&str, Report)| {
            let name = || (*machine).to_owned();
            let report = Report { state: State::Stuck, token: 7, ..report.clone() };
            let reports = [(name(), report)].into();
            let view = View { line: vec![name()], token: Some(7), reports, ..View::default() };
            ServiceStatus::new(machine, &view, &BTreeMap::new(), DATE)
        };
        let mut cluster = health::Health::default();
        cluster.survives = 1;
        Overview { cluster, services: Some(stuck.iter().map(status).collect()) }
    }

    #[test]
    fn of_two_machines_that_have_announced_a_reset_only_one_can_be_spared() {
        let coming = Report { reset_at: Some(1), ..Report::default() };
        let found = objections(&[("a", coming.clone()), ("b", coming)]);
        assert_eq!(found, [None, Some("another machine resets first")]);
    }

    #[test]
    fn a_machine_is_not_reset_under_another_service_that_is_in_maintenance() {
        let mut overview = overview_of(&[("a", Report::default()), ("b", Report::default())]);
        overview.services.as_mut().unwrap()[1].summary.maintenance = true;
        assert_eq!(["a", "b"].map(|name| overview.why_not_to_reset(name).is_some()), [false, true]);
    }

    #[test]
    fn one_mistake_in_two_services_does_not_reset_a_machine_for_each() {
        let moved = Report { no_reset: Some(WAS_RESET.into()), ..Report::default() };
        let found = objections(&[("b", moved), ("b", Report::default())]);
        assert_eq!(found.map(|why| why.is_some()), [false, true]);
    }

    #[test]
    fn only_recent_moves_after_failures_make_a_service_restless() {
        for (cause, age, is_restless) in [
            ("b: the check has failed: status 1", 599, true),
            ("b: stopped answering", 0, true),
            ("b: stopped answering", 600, false),
            ("b: moved by request", 0, false),
            ("b: shut down", 0, false),
        ] {
            let problems = judged(|_, details| {
                for token in [1, 1, 2, 3] {
                    let (cause, since) = (Some(cause.to_owned()), DATE.as_secs() - age);
                    details.note(&Report { token, since, cause, ..Report::default() });
                }
            });
            assert_eq!(problems == ["WARNING service_restless"], is_restless, "{cause}");
        }
    }
}
