//! Stores that compare their snapshots, as those of `coracle node` do.

use std::time::Duration;

use coracle::{NodeId, StateMachine};
use coracle_machines::Number;
use coracle_machines::store::Command;
use coracle_product::{Launcher, Sim, Spec};
use coracle_server::Server;
use coracle_store::{Change, STANDARD_CAPACITY, Store};

use crate::{get, set, until_leader, until_logged};

fn empty() -> Store {
    Store::new(Number::default(), STANDARD_CAPACITY)
}

fn comparing(store: fn() -> Store) -> Spec {
    let server = move || Server::new(store()).compare_snapshots(Duration::from_millis(100));
    Spec { launcher: Some(Launcher::new(server)), ..Spec::default() }
}

#[test]
fn a_store_with_an_extra_key_raises_the_alarm() {
    Sim::test(|sim| {
        sim.cluster(3, &comparing(empty));
        set(sim, "key", "value");
        let leader = until_leader(sim);
        let wrong = leader % 3 + 1;
        let damaged = comparing(|| {
            let mut store = empty();
            store.apply(Command::Set { key: b"extra", value: b"" });
            store
        });
        sim.configure(wrong, |spec| spec.launcher = damaged.launcher);
        sim.start(wrong);
        until_logged(sim, leader, ALARM);
        let other = |id| sim.status(id)?.diverged_from;
        sim.until("they name each other", || {
            [leader, wrong].map(other) == [wrong, leader].map(|id| Some(NodeId(id)))
        });
    });
}

/// Deadlines of leases differ between the members, and must not count.
#[test]
fn leases_expiry_snapshots_and_new_leaders_raise_no_alarm() {
    Sim::test(|sim| {
        sim.cluster(3, &comparing(empty));
        let mut client = sim.client(&[1, 2, 3]);
        for round in 0..6 {
            let lease = client.lease(Duration::from_secs(3)).unwrap();
            for number in 0..40 {
                let key = |kind| format!("{kind}/{round}/{number}");
                let change = Change::new()
                    .set("long", "v".repeat(2000))
                    .set_under(key("leased"), "", lease)
                    .set_for(key("brief"), "", Duration::from_secs(1));
                client.change(&change).unwrap();
                client.renew(lease).unwrap();
                sim.sleep(Duration::from_millis(20));
            }
            sim.reboot(until_leader(sim), Duration::from_secs(1));
            sim.sleep(Duration::from_secs(2));
        }
        sim.until("the last lease ends", || get(sim, 1, "leased/5/0").is_none());
        sim.sleep(Duration::from_secs(1));
        for id in 1..=3 {
            assert!(sim.status(id).unwrap().base.index.0 > 0, "node {id} has no snapshot");
            assert!(!sim.log(id).contains(ALARM), "node {id}");
        }
    });
}

const ALARM: &str = "raises an alarm at index";
