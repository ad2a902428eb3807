//! A supervisor of the user's own around the agent of `coracle-service`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_service::{
    Action, Agent, Check, Deadlines, Definition, Event, Health, Interval, Probe, Report, Resource,
    State, Step, Summary, View,
};
use coracle_store::lock::{Held, Stand};

const NOW: Duration = Duration::from_secs(100);

fn definition() -> Definition {
    let seconds = |count| Interval(Duration::from_secs(count));
    Definition {
        ttl: Some(seconds(10)),
        prefer: Some("a".to_owned()),
        failback: Some(seconds(60)),
        restarts: Some(2),
        user: None,
        interface: None,
        watchdog: None,
        on_change: Some("true".to_owned()),
        resources: vec![
            Resource::Address("192.0.2.9/24".parse().unwrap()),
            Resource::Unit("shop.service".to_owned()),
            Resource::Command(vec!["worker".to_owned()]),
        ],
        check: Some(Check {
            probe: Probe::Http { authority: "localhost".to_owned(), path: "/up".to_owned() },
            interval: seconds(1),
            timeout: seconds(5),
            start_period: seconds(60),
            failures: 3,
        }),
    }
}

fn view(line: &[&str], report: Option<Report>) -> View {
    View {
        line: line.iter().map(|it| it.to_string()).collect(),
        token: (!line.is_empty()).then_some(9),
        reports: BTreeMap::from_iter(report.map(|it| ("a".to_owned(), it))),
        order: None,
        is_paused: false,
        drained: BTreeSet::new(),
    }
}

/// Carries out all actions at once, and describes those that start or stop something.
fn supervise(agent: &mut Agent) -> Vec<String> {
    let name = |step| match step {
        Step::Guard => "guard",
        Step::Resource(index) => match definition().resources[index] {
            Resource::Address(_) => "address",
            Resource::Unit(_) => "unit",
            Resource::Command(_) => "command",
        },
    };
    let mut done = Vec::new();
    while let Some(action) = agent.poll(NOW, NOW) {
        let event = match action {
            Action::Queue => {
                let until = NOW + Duration::from_millis(9800);
                Event::Lock(Stand::Held(Held { token: 9, since: NOW, until }))
            }
            Action::Start(step) => {
                done.push(format!("start {}", name(step)));
                Event::Done(Ok(()))
            }
            Action::Stop(step) => {
                done.push(format!("stop {}", name(step)));
                Event::Done(Ok(()))
            }
            Action::Check => Event::Checked(Ok(())),
            Action::Release | Action::Abandon | Action::Publish(_) => continue,
            Action::Exit => break,
        };
        agent.handle(event, NOW);
    }
    done
}

#[test]
fn an_agent_starts_its_resources_in_order_and_stops_them_in_reverse() {
    const STOP: [&str; 4] = ["stop command", "stop unit", "stop address", "stop guard"];
    definition().validate().unwrap();
    let mut agent = Agent::new("a", definition());
    assert_eq!(supervise(&mut agent), STOP);
    agent.handle(Event::View(view(&[], None)), NOW);
    let started = supervise(&mut agent);
    assert_eq!(started, ["start guard", "start address", "start unit", "start command"]);
    let Deadlines { start, stop, kill, until } = agent.deadlines().unwrap();
    assert!(NOW < start && start <= stop && stop <= kill && kill <= until);

    let report = agent.report().clone();
    assert_eq!((report.state, report.health, report.token), (State::Running, Health::Healthy, 9));
    let summary = Summary::new("shop", &view(&["a"], Some(report)));
    assert_eq!((summary.machine.as_deref(), &*summary.state), (Some("a"), "running"));

    agent.handle(Event::Terminate, NOW);
    assert_eq!(supervise(&mut agent), STOP);
}

/// Agents of two releases compare these digests.
#[test]
fn a_definition_keeps_its_form_and_its_digest() {
    let stored = r#"{"ttl":"10s","prefer":"a","failback":"60s","restarts":2,"on-change":"true",
        "resources":[{"address":"192.0.2.9/24"},{"unit":"shop.service"},{"command":["worker"]}],
        "check":{"probe":"http://localhost/up"}}"#;
    assert_eq!(serde_json::from_str::<Definition>(stored).unwrap(), definition());
    assert_eq!(definition().digest(), "21d6e0f8");
}
