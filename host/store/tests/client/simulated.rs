//! The client, both stores and real nodes in virtual time.

/// Runs each test that is generic over the store with both implementations.
macro_rules! with_both_stores {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            fn on_hosts() {
                super::$name::<coracle_store::Store>();
            }

            #[test]
            fn on_boards() {
                super::$name::<crate::simulated::world::Small>();
            }
        }
    )*};
}

mod copies;
mod expiry;
mod large;
mod reserve;
mod world;

use std::time::Duration;

use coracle_kit::nodes as kit;
use coracle_server::internal::Transport;
use coracle_store::lock::{Driver, LockOptions, LockStatus};
use coracle_store::{Change, EventKind, Store};

use world::{Cluster, Machine};

const SECOND: Duration = Duration::from_secs(1);
const SPAN: Duration = Duration::from_secs(10);

fn contender<M: Machine>(cluster: &Cluster<M>, name: &str) -> Driver {
    cluster.client().lock_driver(name, &LockOptions::new().who("a server").span(SPAN)).unwrap().0
}

/// Steps the drivers for this long.
fn drive<M: Machine>(cluster: &Cluster<M>, drivers: &mut [&mut Driver], duration: Duration) {
    let end = cluster.now() + duration;
    while cluster.now() < end {
        let delay = drivers.iter_mut().filter_map(|driver| driver.step()).min().unwrap_or(duration);
        let delay = delay.min(end.saturating_sub(cluster.now()));
        cluster.world().pass(delay);
    }
}

fn token(driver: &Driver) -> Option<u64> {
    if let LockStatus::Held(held) = driver.stand() { Some(held.token) } else { None }
}

#[test]
fn a_lease_is_kept_and_its_expiry_watched_on_the_sessions_clock() {
    let cluster = Cluster::<Store>::of_servers([3; 3]);
    let mut client = cluster.client();
    let lease = client.lease(SPAN).unwrap();
    client.change(&Change::new().set_under("key", "", lease)).unwrap();
    let mut watch = client.watch("key", false, None).unwrap();
    let mut keeper = client.lease_keeper(lease).unwrap().unwrap();
    let start = cluster.now();
    for _ in 0..10 {
        assert_eq!(watch.next_within(keeper.step().unwrap()), Ok(None));
    }
    assert!((2 * SPAN..3 * SPAN).contains(&cluster.now().saturating_sub(start)));
    assert_eq!(watch.next_within(SPAN).unwrap().map(|event| event.what), Some(EventKind::Ended));
    assert_eq!((keeper.left(), keeper.step()), (Duration::ZERO, None));
}

#[test]
fn a_watcher_wakes_the_next_in_line_and_the_run_repeats_exactly() {
    let run = || {
        let cluster = Cluster::<Store>::of_servers([3; 3]);
        let mut first = contender(&cluster, "db");
        first.set_date(SECOND * 1_000_000);
        drive(&cluster, &mut [&mut first], SECOND);
        let (mut second, watcher) =
            cluster.client().lock_driver("db", &LockOptions::new().who("b")).unwrap();
        drive(&cluster, &mut [&mut first, &mut second], SPAN);
        assert_eq!(second.stand(), LockStatus::Waiting { ahead: 1 });
        let earlier = token(&first).unwrap();
        first.leave();
        while first.step().is_some() {}
        assert!(!second.is_woken());
        watcher.unwrap().step();
        assert!(second.is_woken());
        drive(&cluster, &mut [&mut second], SECOND / 5);
        assert!(token(&second) > Some(earlier));
        (second.stand(), cluster.now())
    };
    assert_eq!(run(), run());
}

#[test]
fn usage_counts_keys_bytes_and_leases() {
    let mut client = Cluster::<Store>::of_servers([3; 3]).client();
    client.change(&Change::new().set("key", "value")).unwrap();
    client.lease(SPAN).unwrap();
    let usage = client.usage().unwrap();
    assert_eq!((usage.keys, usage.bytes, usage.leases), (1, 12, 1));
    assert_eq!((usage.max_keys, usage.max_bytes), (12, 1024));
}
