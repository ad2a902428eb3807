mod crashes;
mod recovery;

use coracle_store::lock::LossReason;
use serde_json::{Value, json};

use super::Action::{Abandon, Check, Exit, Queue, Release, Restore, Start, Stop};
use super::Step::{Guard, Resource};
use super::*;
use crate::Order;

/// The agent of machine "b", with a unit and an address.
struct Bench {
    agent: Agent,
    now: Duration,
    token: u64,
}

const START: [Action; 3] = [Start(Guard), Start(Resource(0)), Start(Resource(1))];
const STOP: [Action; 3] = [Stop(Resource(1)), Stop(Resource(0)), Stop(Guard)];

impl Bench {
    fn new(options: Value) -> Self {
        let agent = Agent::new("b", definition(options));
        Self { agent, now: Duration::from_secs(100), token: 10 }
    }

    fn standby(options: Value) -> Self {
        let mut bench = Self::new(options);
        assert_eq!(bench.settle(), [&STOP[..], &[Release]].concat());
        bench.handle(Event::View(line(&["a"])));
        assert_eq!(bench.settle(), [Queue]);
        bench
    }

    fn running(options: Value) -> Self {
        let mut bench = Self::standby(options);
        bench.renew();
        assert!(bench.settle().starts_with(&START));
        bench
    }

    fn handle(&mut self, event: Event) {
        self.agent.handle(event, self.now);
    }

    fn renew(&mut self) {
        let until = self.now + self.agent.definition.ttl() / 100 * 98;
        self.handle(Event::Lock(LockStatus::Held(Held {
            token: self.token,
            since: self.now,
            until,
        })));
    }

    /// Lets time pass with the lock renewed.
    fn pass(&mut self, milliseconds: u64) {
        self.now += Duration::from_millis(milliseconds);
        self.renew();
    }

    fn next(&mut self) -> Option<Action> {
        std::iter::from_fn(|| self.agent.poll(self.now, self.now))
            .find(|action| !matches!(action, Action::Publish(_)))
    }

    /// All actions, with each step succeeding at once.
    fn settle(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        while let Some(action) = self.next() {
            if matches!(action, Start(_) | Stop(_)) {
                self.handle(Event::Done(Ok(())));
            }
            actions.push(action);
        }
        actions
    }

    fn crash(&mut self) -> Vec<Action> {
        self.handle(Event::Inspected(Err("shop.service has failed".to_owned())));
        self.settle()
    }

    #[track_caller]
    fn expect_handover(&mut self, why: &str) {
        assert!(self.settle().starts_with(&[&STOP[..], &[Release]].concat()));
        assert_eq!(self.agent.report().left.as_deref(), Some(why));
    }
}

fn definition(mut options: Value) -> Definition {
    let usual = json!([{"unit": "shop.service"}, {"address": "10.0.0.9/24"}]);
    options.as_object_mut().unwrap().entry("resources").or_insert(usual);
    serde_json::from_value(options).unwrap()
}

/// A queue in which one machine has this report.
fn reported(machines: &[&str], machine: &str, report: &Report) -> View {
    View { reports: [(machine.into(), report.clone())].into(), ..line(machines) }
}

/// The reports of a standby on which the service has failed, and of one that fails its check.
fn unfit() -> [Report; 2] {
    let standby = Report { state: State::Standby, ..Report::default() };
    [
        Report { health: Health::Failing, ..standby.clone() },
        Report { problem: Some("502".into()), ..standby },
    ]
}

fn line(machines: &[&str]) -> View {
    View { line: machines.iter().map(|&it| it.into()).collect(), token: Some(1), ..View::default() }
}

fn ordered(machines: &[&str], to: &str) -> Event {
    Event::View(View { order: Some(Order { id: 7, to: to.into() }), ..line(machines) })
}

#[test]
fn nothing_starts_under_an_old_renewal() {
    let mut bench = Bench::standby(json!({}));
    bench.renew();
    bench.now += Duration::from_secs(1);
    assert_eq!(bench.settle(), []);
    bench.renew();
    assert_eq!(bench.settle(), START);
}

#[test]
fn a_late_renewal_stops_the_service_even_while_it_starts() {
    let mut bench = Bench::standby(json!({}));
    bench.renew();
    assert_eq!(bench.next(), Some(Start(Guard)));
    bench.now = bench.agent.deadlines().unwrap().stop;
    bench.handle(Event::Done(Ok(())));
    bench.expect_handover("its lock was not renewed in time");
}

#[test]
fn a_lost_lock_grants_nothing_more() {
    let mut bench = Bench::running(json!({"watchdog": "/w"}));
    bench.handle(Event::Lock(LockStatus::Lost(LossReason::Ended)));
    bench.renew();
    assert_eq!((bench.agent.deadlines(), bench.agent.feed(bench.now)), (None, None));
    bench.expect_handover("its lock was not renewed in time");
    assert!(bench.agent.feed(bench.now).is_some());
}

#[test]
fn a_planned_stop_keeps_the_lock_for_as_long_as_it_takes() {
    let mut bench = Bench::running(json!({}));
    bench.handle(Event::Terminate);
    assert_eq!(bench.next(), Some(Stop(Resource(1))));
    bench.pass(3_600_000);
    assert_eq!(bench.next(), None);
    assert!(bench.agent.deadlines().unwrap().kill > bench.now);
    bench.handle(Event::Done(Ok(())));
    assert_eq!(bench.settle(), [Stop(Resource(0)), Stop(Guard), Release, Exit]);
}

#[test]
fn the_watchdog_is_not_fed_before_the_first_cleanup() {
    assert_eq!(Bench::new(json!({"watchdog": "/w"})).agent.feed(Duration::ZERO), None);
}

#[test]
fn a_stop_in_doubt_neither_restarts_nor_releases() {
    let mut bench = Bench::running(json!({}));
    bench.handle(Event::Doubt);
    assert_eq!(bench.crash(), [&STOP[..], &[Abandon, Queue]].concat());
}

#[test]
fn a_failure_restarts_then_moves_and_the_backoff_grows_to_a_minute() {
    let mut bench = Bench::running(json!({}));
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        assert_eq!(bench.crash(), [STOP, START].concat());
        assert_eq!(bench.crash(), [&STOP[..], &[Release]].concat());
        bench.pass(seconds * 1000 - 1);
        assert_eq!((bench.settle(), bench.agent.report().state), (vec![], State::Failed));
        bench.pass(1);
        assert_eq!(bench.settle(), [Queue]);
        bench.token += 1;
        bench.renew();
        assert_eq!(bench.settle(), START);
    }
}

#[test]
fn a_stable_minute_earns_another_restart() {
    let mut bench = Bench::running(json!({}));
    for _ in 0..3 {
        assert_eq!(bench.crash(), [STOP, START].concat());
        bench.pass(60_000);
        assert_eq!(bench.settle(), []);
    }
}

#[test]
fn checks_count_in_a_row_and_not_in_the_start_period() {
    let check = json!({"probe": "false", "start-period": "10s", "failures": 2});
    for outcomes in [&[false; 11][..], &[false, false, true, false, true, false]] {
        let mut bench = Bench::running(json!({"check": check, "restarts": 0}));
        for passes in outcomes {
            bench.handle(Event::Checked(if *passes { Ok(()) } else { Err("500".to_owned()) }));
            bench.pass(1000);
            assert_eq!(bench.settle(), [Check]);
        }
        assert_eq!(bench.agent.report().health, Health::Failing);
        bench.handle(Event::Checked(Err("500".to_owned())));
        bench.expect_handover("the check has failed: 500");
    }
}

#[test]
fn a_restart_for_a_failed_check_gets_time_in_proportion_to_the_last_start() {
    // The seconds of failed checks until the next stop.
    let fail = |bench: &mut Bench| {
        (0..).find(|_| {
            bench.handle(Event::Checked(Err("500".to_owned())));
            let has_stopped = bench.settle().starts_with(&STOP[..2]);
            bench.pass(if has_stopped { 0 } else { 1000 });
            has_stopped
        })
    };
    for (first_start, has_crashed, allowed) in [(0, false, 3), (20, false, 43), (0, true, 62)] {
        let mut bench = Bench::running(json!({"check": {"probe": "false"}}));
        bench.pass(first_start * 1000);
        bench.handle(Event::Checked(Ok(())));
        match has_crashed {
            true => assert!(bench.crash().starts_with(&STOP)),
            false => assert_eq!(fail(&mut bench), Some(2)),
        }
        assert_eq!(fail(&mut bench), Some(allowed));
        assert_eq!(bench.agent.report().state, State::Failed);
    }
}

#[test]
fn a_move_waits_for_its_target_and_happens_once() {
    let mut bench = Bench::running(json!({}));
    bench.handle(ordered(&["b", "c"], "a"));
    assert_eq!(bench.settle(), []);
    bench.handle(ordered(&["b", "c", "a"], "a"));
    bench.expect_handover("moved by request");
    bench.handle(ordered(&["a", "b"], "a"));
    bench.handle(ordered(&["b", "a"], "a"));
    bench.token += 1;
    bench.renew();
    assert_eq!(bench.settle(), START);
}

#[test]
fn the_lock_is_passed_on_only_to_a_preferred_machine_that_waits() {
    let mut bench = Bench::standby(json!({"prefer": "a"}));
    bench.handle(Event::View(line(&["c", "b", "a"])));
    bench.renew();
    assert_eq!(bench.settle(), [Release, Queue]);
    bench.handle(Event::View(line(&["a", "b"])));
    bench.renew();
    assert_eq!(bench.settle(), START);
}

#[test]
fn failback_is_off_by_default_and_does_not_undo_a_move() {
    let delayed = json!({"prefer": "a", "failback": "30s"});
    for (options, is_ordered, returns) in [
        (json!({"prefer": "a"}), false, false),
        (delayed.clone(), true, false),
        (delayed, false, true),
    ] {
        let mut bench = Bench::running(options);
        if is_ordered {
            bench.handle(ordered(&["b"], "b"));
        }
        bench.handle(Event::View(line(&["b", "a"])));
        bench.pass(29_999);
        assert_eq!(bench.settle(), []);
        bench.pass(1);
        assert_eq!(bench.settle().contains(&Release), returns);
    }
}

#[test]
fn a_machine_in_maintenance_hands_over_once_another_is_ready() {
    let drained = |machines| Event::View(View { drained: ["b".into()].into(), ..line(machines) });
    let mut bench = Bench::running(json!({}));
    bench.handle(drained(&["b"]));
    assert_eq!(bench.settle(), []);
    bench.handle(drained(&["b", "a"]));
    assert_eq!(bench.settle(), [&STOP[..], &[Release]].concat());
    assert_eq!(bench.agent.report().state, State::Maintenance);
}

#[test]
fn a_holder_keeps_the_service_from_a_machine_in_maintenance_that_is_still_in_line() {
    let both = View { drained: ["a".into(), "b".into()].into(), ..line(&["b", "a"]) };
    let order = Some(Order { id: 1, to: "a".into() });
    let ordered = View { drained: ["a".into()].into(), order, ..line(&["b", "a"]) };
    for view in [both, ordered] {
        let mut bench = Bench::running(json!({}));
        bench.handle(Event::View(view));
        assert_eq!(bench.settle(), []);
    }
}

#[test]
fn a_service_in_maintenance_is_left_alone_but_still_needs_its_lock() {
    let mut bench = Bench::running(json!({}));
    bench.handle(Event::View(View { is_paused: true, ..line(&["b", "a"]) }));
    assert_eq!(bench.crash(), []);
    assert!(bench.agent.report().paused);
    bench.now += Duration::from_secs(2);
    assert_eq!(bench.settle(), [&STOP[..], &[Release]].concat());
}

#[test]
fn a_fault_from_the_maintenance_counts_only_if_it_is_found_again() {
    let mut bench = Bench::running(json!({}));
    bench.handle(Event::View(View { is_paused: true, ..line(&["b", "a"]) }));
    assert_eq!(bench.crash(), []);
    bench.handle(Event::View(line(&["b", "a"])));
    assert_eq!(bench.settle(), []);
    assert!(bench.crash().iter().any(|action| STOP.contains(action)));
}

#[test]
fn a_holder_that_failed_during_maintenance_lets_a_standby_queue_first() {
    let view = |is_paused, machines| {
        let reports = ["a", "b"].map(|name| (name.into(), Report::default())).into();
        Event::View(View { is_paused, reports, ..line(machines) })
    };
    for is_standby_alive in [true, false] {
        let mut bench = Bench::running(json!({"restarts": 0}));
        bench.handle(view(true, &["b"]));
        bench.handle(view(false, &["b"]));
        assert_eq!(bench.crash(), [&STOP[..], &[Release]].concat());
        bench.pass(4999);
        assert_eq!(bench.settle(), []);
        match is_standby_alive {
            true => bench.handle(view(false, &["a"])),
            false => bench.pass(1),
        }
        assert_eq!(bench.settle(), [Queue]);
        bench.handle(view(false, &["b"]));
        assert_eq!(bench.settle(), [], "it keeps its place when the other leaves");
    }
}

#[test]
fn a_machine_without_carrier_gives_the_service_up() {
    let mut bench = Bench::running(json!({}));
    bench.handle(Event::Ready(Err("eth0 has no carrier".to_owned())));
    bench.expect_handover("eth0 has no carrier");
    assert_eq!(bench.agent.report().state, State::Unready);
    bench.handle(Event::Ready(Ok(())));
    assert_eq!(bench.settle(), [Queue]);
}

#[test]
fn a_failure_is_reported_until_the_next_turn_even_by_the_next_agent() {
    let mut bench = Bench::running(json!({"restarts": 0}));
    bench.crash();
    bench.now += FIRST_BACKOFF;
    assert_eq!(bench.settle(), [Queue]);
    let failed = bench.agent.report().clone();
    assert_eq!((failed.state, failed.has_failed()), (State::Standby, true));
    let crashed = Report { state: State::Running, ..failed.clone() };
    for (old, has_failed) in [(failed, true), (crashed, false)] {
        let mut bench = Bench::new(json!({}));
        bench.handle(Event::View(reported(&["a"], "b", &old)));
        bench.settle();
        assert_eq!(bench.agent.report().has_failed(), has_failed);
        bench.token += 1;
        bench.renew();
        assert_eq!(bench.settle(), START, "it still takes over");
        bench.handle(Event::Terminate);
        bench.settle();
        assert!(!bench.agent.report().has_failed());
    }
}

#[test]
fn the_service_neither_fails_back_nor_is_passed_on_to_a_preferred_machine_that_is_unfit() {
    let redefined =
        Report { digest: "other".into(), left: Some("failback".into()), ..Report::default() };
    for report in unfit().into_iter().chain([redefined]) {
        let mut bench = Bench::standby(json!({"prefer": "a", "failback": "1s"}));
        let digest = bench.agent.report().digest.clone();
        let report = Report {
            digest: if report.digest.is_empty() { digest } else { report.digest },
            ..report
        };
        bench.handle(Event::View(reported(&["b", "a"], "a", &report)));
        bench.renew();
        assert_eq!(bench.settle(), START);
        bench.pass(3_600_000);
        assert_eq!(bench.settle(), []);
    }
}

#[test]
fn an_unfit_machine_offers_the_lock_to_a_fit_one_once() {
    for report in unfit() {
        let mut bench = Bench::standby(json!({}));
        for expected in [&[Release, Queue][..], &START] {
            bench.handle(Event::View(reported(&["b", "a"], "b", &report)));
            bench.renew();
            assert_eq!(bench.settle(), expected);
        }
    }
}

#[test]
fn maintenance_waits_for_a_standby_that_passes_its_check() {
    for (report, moves) in unfit().into_iter().zip([true, false]) {
        let mut bench = Bench::running(json!({}));
        let drained = ["b".into()].into();
        bench.handle(Event::View(View { drained, ..reported(&["b", "a"], "a", &report) }));
        assert_eq!(bench.settle().contains(&Release), moves);
    }
}

#[test]
fn a_standby_with_only_addresses_is_checked_and_takes_over_even_if_that_fails() {
    let resources = json!([{"address": "10.0.0.8/24"}, {"address": "10.0.0.9/24"}]);
    let mut bench = Bench::new(json!({"resources": resources, "check": {"probe": "false"}}));
    assert_eq!(bench.settle(), [&STOP[..], &[Release, Check]].concat());
    bench.handle(Event::View(line(&["a"])));
    assert_eq!(bench.settle(), [Queue]);
    assert_eq!(bench.agent.report().problem.as_deref(), Some("the check has not passed yet"));
    for outcome in [Err("502".to_owned()), Ok(()), Err("502".to_owned())] {
        bench.handle(Event::Checked(outcome.clone()));
        bench.now += Duration::from_secs(1);
        assert_eq!(bench.settle(), [Check]);
        let report = bench.agent.report();
        assert_eq!((report.state, report.problem.is_some()), (State::Standby, outcome.is_err()));
    }
    bench.renew();
    assert!(bench.settle().starts_with(&START));
}

#[test]
fn checks_and_policies_change_without_a_stop() {
    let mut bench = Bench::running(json!({"check": {"probe": "true"}}));
    bench.handle(Event::Checked(Ok(())));
    for (check, health) in [
        (json!({"probe": "true", "timeout": "8s"}), Health::Healthy),
        (json!({"probe": "false"}), Health::Pending),
    ] {
        let new = definition(json!({"check": check, "restarts": 5, "prefer": "a"}));
        bench.agent.redefine(new.clone(), bench.now).unwrap();
        assert_eq!(bench.settle(), [Check]);
        assert_eq!(
            (&bench.agent.report().digest, bench.agent.report().health),
            (&new.digest(), health)
        );
    }
    let digest = bench.agent.report().digest.clone();
    for options in [json!({"ttl": "5s"}), json!({"watchdog": "/w"}), json!({"resources": []})] {
        assert!(bench.agent.redefine(definition(options), bench.now).is_err());
    }
    assert_eq!((bench.settle(), &bench.agent.report().digest), (vec![], &digest));
}

#[test]
fn a_start_that_has_failed_is_reported_while_the_stop_is_stuck() {
    let mut bench = Bench::standby(json!({}));
    bench.renew();
    for action in [Start(Guard), Stop(Resource(1))] {
        assert_eq!(bench.next(), Some(action));
        bench.handle(Event::Done(Err("busy".to_owned())));
    }
    assert_eq!(bench.next(), None);
    assert_eq!(
        (bench.agent.report().state, bench.agent.report().has_failed()),
        (State::Stuck, true)
    );
}
