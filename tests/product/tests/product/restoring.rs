//! A follower whose store is empty while another thread restores a leader's snapshot. The store panics if
//! it is used meanwhile.

use std::time::Duration;

use coracle::{Condition, NodeId};
use coracle_machines::Number;
use coracle_product::{Entry, Launcher, Sim, Spec};
use coracle_server::Server;
use coracle_server::internal::HandleInternals;
use coracle_store::internal::StoreSettings as _;
use coracle_store::internal::health::{self, Severity};
use coracle_store::{Change, STANDARD_CAPACITY, Store};

use crate::{SECOND, get, hand_to, set, status, until_settled};

#[test]
fn it_answers_heartbeats_and_status_requests_while_reads_of_its_state_wait() {
    Sim::test(|sim| {
        restoring(sim);
        let handle = sim.handle(3).unwrap();
        let mut look = handle.begin_look(|node| node.machine().len());
        let mut read = handle.begin_read(Store::len);
        let mut report = handle.begin_status();
        sim.serve_handles(3);
        assert!(is_ready(&mut report));
        set(sim, "meanwhile", "yes");
        assert_eq!(status(sim, 3).condition, Condition::CatchingUp);
        let mut client = sim.client(&[3]);
        client.session().limit(SECOND / 2);
        client.value("0").unwrap_err();
        assert!(!is_ready(&mut look) && !is_ready(&mut read));
        // Only node 3 can keep the leader in office now.
        sim.crash(2);
        sim.sleep(SECOND * 4 / 5);
        assert_eq!(sim.leader(), Some(1));
        sim.start(2);

        until_settled(sim);
        assert!(look.wait().unwrap() > KEYS / 2 && read.wait().unwrap() >= KEYS);
        assert_eq!(get(sim, 3, "meanwhile").as_deref(), Some("yes"));
        assert_eq!(status(sim, 3).counters.snapshots_installed, 1);
    });
}

#[test]
fn its_health_check_reads_the_store_of_the_others() {
    Sim::test(|sim| {
        restoring(sim);
        let handle = sim.handle(3).unwrap();
        let is_behind = handle.begin_is_far_behind();
        sim.serve_handles(3);
        assert!(is_behind.wait().unwrap());
        let health = health::check(&mut sim.client(&[3]), SECOND / 2);
        assert_eq!(health.verdict, Severity::Warning, "{health}");
        assert!(health.store.is_some_and(|store| store.keys >= KEYS as u64), "{health}");
    });
}

#[test]
fn it_helps_to_elect_a_leader_once_it_has_restored() {
    Sim::test(|sim| {
        restoring(sim);
        sim.crash(1);
        sim.until("another leads", || sim.leader().is_some());
        set(sim, "later", "yes");
        assert_eq!(get(sim, 3, "later").as_deref(), Some("yes"));
    });
}

#[test]
fn commands_that_a_new_leader_commits_meanwhile_are_applied_afterwards() {
    Sim::test(|sim| {
        left_behind(sim);
        // A restarted leader takes a new snapshot, so its successor's entries follow that directly.
        [1, 2].into_iter().for_each(|id| sim.crash(id));
        [1, 2].into_iter().for_each(|id| sim.start(id));
        let mut client = sim.client(&[1, 2]);
        client.change(&Change::new().set("before", "yes")).unwrap();
        let leader = sim.leader().unwrap();
        receive(sim);
        let installed = status(sim, 3).applied;
        client.session().transfer(Some(NodeId(3 - leader))).unwrap();
        client.change(&Change::new().set("meanwhile", "yes")).unwrap();
        sim.sleep(SECOND);
        let now = status(sim, 3);
        assert!(now.commit > now.applied && now.applied >= installed, "{now:?}");
        until_settled(sim);
        assert_eq!(get(sim, 3, "meanwhile").as_deref(), Some("yes"));
    });
}

#[test]
fn a_crash_meanwhile_leaves_its_earlier_state() {
    Sim::test(|sim| {
        restoring(sim);
        let installing = status(sim, 3).applied;
        sim.hang_disk(3, Duration::ZERO);
        sim.crash(3);
        sim.start(3);
        assert!(status(sim, 3).last.index < installing && status(sim, 3).last.index.0 > 0);
        until_settled(sim);
        assert_eq!(get(sim, 3, "0").map(|it| it.len()), Some(900));
    });
}

#[test]
fn its_state_is_not_compared_meanwhile() {
    let launcher = Launcher::new(|| {
        let store = Store::new(Number::default(), STANDARD_CAPACITY);
        Server::new(store.restoring_in_background(0, || ())).compare_snapshots(SECOND / 5)
    });
    Sim::test(|sim| {
        sim.cluster(1, &Spec { launcher: Some(launcher.clone()), ..Spec::default() });
        set(sim, "key", "first");
        // The snapshot of a recovery covers every command, so the states are compared at its index.
        sim.crash(1);
        sim.recover(1).unwrap();
        sim.start(1);
        let entry = Entry::Joins { via: vec![1], is_voter: false };
        let sync = SECOND / 2;
        let id = sim.install(Spec { launcher: Some(launcher), entry, sync, ..Spec::default() });
        sim.start(id);
        sim.until("it restores", || status(sim, id).counters.snapshots_installed > 0);
        sim.hang_disk(id, 10 * SECOND);
        sim.sleep(15 * SECOND);
        assert_eq!(get(sim, id, "key").as_deref(), Some("first"));
    });
}

/// Node 3 has received a snapshot from node 1, and takes two seconds to restore it.
fn restoring(sim: &Sim) {
    left_behind(sim);
    receive(sim);
}

fn left_behind(sim: &Sim) {
    sim.cluster(3, &Spec::default());
    set(sim, "first", "yes");
    until_settled(sim);
    hand_to(sim, 1);
    sim.crash(3);
    let mut client = sim.client(&[1]);
    for key in 0..KEYS {
        client.change(&Change::new().set(key.to_string(), "v".repeat(900))).unwrap();
    }
}

fn receive(sim: &Sim) {
    sim.start(3);
    sim.until("the transfer begins", || status(sim, 3).counters.chunks_taken > 0);
    sim.hang_disk(3, 2 * SECOND);
    sim.until("it ends", || status(sim, 3).counters.snapshots_installed > 0);
}

fn is_ready<T>(pending: &mut coracle_server::Pending<T>) -> bool {
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    std::pin::Pin::new(pending).poll(&mut context).is_ready()
}

const KEYS: usize = 300;
