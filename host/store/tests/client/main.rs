//! The client with three members, as programs use them: real sockets on the loopback interface.

mod backup;
mod cluster;
mod deleting;
mod epochs;
mod locks;
mod long;
mod simulated;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, client};
use coracle_kit::built;
use coracle_machines::Number;
use coracle_server::Server;
use coracle_server::internal::address::loopback;
use coracle_store::internal::{health, lease_index};
use coracle_store::{
    Change, Client, Content, Cursor, EventKind, STANDARD_CAPACITY, Store, StoreError, Watch,
};
use coracle_udp::waiting::SetOnDrop;

fn next(watch: &mut Watch) -> (String, EventKind) {
    let event = watch.next_within(Duration::from_secs(30)).unwrap().expect("nothing has changed");
    (String::from_utf8(event.key).unwrap(), event.what)
}

fn whole(value: &str) -> EventKind {
    EventKind::Set(Content::Whole(value.into()))
}

#[test]
fn a_long_value_is_read_whole_while_others_replace_it() {
    let cluster = Cluster::steady();
    let value = |byte: u8| vec![byte; 20_000 + usize::from(byte)];
    let mut writer = cluster.client();
    let set = writer.change(&Change::new().set("long", value(0))).unwrap();
    let is_over = AtomicBool::new(false);
    let mut seen = BTreeSet::new();
    thread::scope(|scope| {
        scope.spawn(|| {
            let _over = SetOnDrop(&is_over);
            for byte in 1..=30 {
                writer.change(&Change::new().set("long", value(byte))).unwrap();
            }
        });
        let mut reader = cluster.client();
        while !is_over.load(Ordering::SeqCst) {
            let found = reader.read("long").unwrap().unwrap();
            assert!(found.value == value(found.value[0]), "of one version");
            seen.insert((found.version, found.value[0]));
        }
    });
    let bytes: Vec<u8> = seen.iter().map(|(_, byte)| *byte).collect();
    assert!(bytes.is_sorted() && bytes.len() > 1, "{seen:?}");
    let first = cluster.client().read_at("long", set.version()).unwrap();
    assert!(first.unwrap().value == value(0), "it is still remembered");
}

/// Each change moves a value from one key to another, so each state has all of them.
#[test]
fn a_list_is_as_of_one_version_while_keys_change() {
    list_while_keys_change(&Cluster::start());
    // Without long answers, the list takes many pages.
    list_while_keys_change(&Cluster::with_command_bytes([2048; 3]));
}

fn list_while_keys_change(cluster: &Cluster) {
    let mut writer = cluster.client();
    let (left, right) = (|at: u32| format!("left/{at}"), |at: u32| format!("right/{at}"));
    for at in 0..100 {
        // Some are too long for a list.
        let value = if at % 10 == 0 { "long ".repeat(300) } else { "short".to_owned() };
        writer.change(&Change::new().set(left(at), value)).unwrap();
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for at in (0..100).cycle().take_while(|_| !is_over.load(Ordering::SeqCst)) {
                let (from, to) = (left(at), right(at));
                let (from, to) = match writer.value(&from).unwrap() {
                    Some(_) => (from, to),
                    None => (to, from),
                };
                let value = writer.value(&from).unwrap().unwrap();
                writer.change(&Change::new().delete(from).set(to, value)).unwrap();
            }
        });
        let _over = SetOnDrop(&is_over);
        let mut reader = cluster.client();
        let mut versions = BTreeSet::new();
        let deadline = Instant::now() + Duration::from_secs(120);
        while versions.len() < 20 {
            assert!(Instant::now() < deadline, "hardly anything has changed: {versions:?}");
            let listing = reader.list("", |_| {}).unwrap();
            assert_eq!(listing.items.len(), 100, "at {}", listing.at);
            assert!(listing.items.iter().all(|item| item.value.whole().is_some()));
            assert!(listing.items.iter().all(|item| item.version <= listing.at));
            versions.insert(listing.at);
        }
    });
}

#[test]
fn a_page_of_several_answers_is_full_and_shows_one_state() {
    let cluster = Cluster::start();
    let mut writer = cluster.client();
    let key = |number: u32| format!("{number:04}");
    // An answer has room for about 3,000 of them.
    for first in (0..4000).step_by(1000) {
        let set = |change: Change, number| change.set(key(number), [0; 380]);
        writer.change(&(first..first + 1000).fold(Change::new(), set)).unwrap();
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
                let both = Change::new().set(key(1), [1; 380]).set(key(3400), [1; 380]);
                let flapping = key(2);
                let change =
                    if round % 2 == 0 { both.delete(flapping) } else { both.set(flapping, "") };
                writer.change(&change).unwrap();
            }
        });
        let _over = SetOnDrop(&is_over);
        let (mut reader, mut versions) = (cluster.client(), BTreeSet::new());
        let deadline = Instant::now() + Duration::from_secs(120);
        while versions.len() < 8 {
            assert!(Instant::now() < deadline, "hardly anything has changed: {versions:?}");
            let page = reader.page("", Some(key(0).as_bytes()), 3500).unwrap();
            assert_eq!((page.items.len(), page.is_last), (3500, false));
            let last = page.items.iter().find(|item| item.key == key(3400).as_bytes()).unwrap();
            if page.items[0].value.whole() != Some(&[0; 380]) {
                assert_eq!(page.items[0].version, last.version);
                versions.insert(last.version);
            }
        }
    });
}

#[test]
fn watchers_and_leases_outlive_a_leader() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let lease = client.hold(Duration::from_secs(3)).unwrap();
    let mut watch = client.watch("", true, None).unwrap();
    client.change(&Change::new().set_under("mine", "1", lease.id())).unwrap();
    assert_eq!(next(&mut watch), ("mine".to_owned(), whole("1")));
    let since = Instant::now();
    let mut number = 0;
    let mut is_killed = false;
    // For longer than the lease lasts without renewals.
    while since.elapsed() < Duration::from_secs(4) {
        if !is_killed && since.elapsed() > Duration::from_secs(1) {
            cluster.kill(cluster.leader());
            is_killed = true;
        }
        number += 1;
        let change = Change::new().set("counter", number.to_string()).delete("counter");
        client.change(&change).unwrap();
        thread::sleep(Duration::from_millis(10));
        assert!(lease.is_held());
    }
    for expected in 1..=number {
        assert_eq!(next(&mut watch), ("counter".to_owned(), whole(&expected.to_string())));
        assert_eq!(next(&mut watch), ("counter".to_owned(), EventKind::Deleted));
    }
    assert_eq!(client.value("mine"), Ok(Some(b"1".to_vec())));
    lease.release();
    assert_eq!(next(&mut watch), ("mine".to_owned(), EventKind::Deleted));
    assert_eq!(client.value("mine"), Ok(None));
}

#[test]
fn a_retry_after_other_calls_is_still_about_the_change() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let lose = |client: &mut Client, calls: &dyn Fn(&mut Client)| {
        client.session().limit(Duration::from_millis(500));
        cluster.is_mute.store(true, Ordering::SeqCst);
        calls(client);
        cluster.is_mute.store(false, Ordering::SeqCst);
        client.session().limit(Duration::from_secs(30));
    };
    let take = Change::new().if_absent("job").set("job", "ann");
    client.need_versions().unwrap();

    lose(&mut client, &|client| assert!(client.change(&take).unwrap_err().is_unknown()));
    client.read("job").unwrap();
    let applied = client.retry().unwrap();
    assert_eq!(client.read("job").unwrap().unwrap().version, applied.version());
    // The next command is not taken for a copy of an earlier one.
    client.change(&Change::new().set("other", "1")).unwrap();
    assert_eq!(client.value("other"), Ok(Some(b"1".to_vec())));

    lose(&mut client, &|client| {
        assert!(client.change(&take).unwrap_err().is_unknown());
        client.lease(Duration::from_secs(60)).unwrap_err();
    });
    let error = client.retry().expect_err("the job is taken, whatever became of the lease");
    assert!(error.is_unknown() || matches!(error, StoreError::Unmet { .. }), "{error}");
}

#[test]
fn a_change_whose_answer_is_lost_takes_effect_once() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    client.need_versions().unwrap();
    client.session().limit(Duration::from_millis(500));
    let value = b"value";
    let set = |key| Change::new().if_absent(key).set(key, value);
    assert_eq!(client.token(), None);
    assert_eq!(client.retry(), Err(StoreError::NothingToRetry));

    cluster.is_mute.store(true, Ordering::SeqCst);
    let lost = client.change(&set("late")).unwrap_err();
    assert!(lost.is_unknown(), "{lost}");
    assert!(client.token().is_some());
    assert!(client.retry().unwrap_err().is_unknown(), "still nothing is heard");
    cluster.is_mute.store(false, Ordering::SeqCst);
    let applied = client.retry().unwrap();
    let found = client.read("late").unwrap().unwrap();
    assert_eq!(found.version, applied.version());
    assert!(found.value == value);
    let unmet = StoreError::Unmet { condition: 0, version: applied.version() };
    assert_eq!(client.change(&set("late")), Err(unmet));
}

#[test]
fn a_watcher_goes_on_from_a_list_or_learns_that_it_cannot() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    client.change(&Change::new().set("a/1", "1")).unwrap();
    let listing = client.list("a/", |_| {}).unwrap();
    assert_eq!(listing.items.len(), 1);
    client.change(&Change::new().set("b", "other").set("a/2", "2").delete("a/1")).unwrap();
    let mut watch = client.watch("a/", true, Some(listing.next())).unwrap();
    assert_eq!(next(&mut watch), ("a/2".to_owned(), whole("2")));
    let mut again = client.watch("a/", true, Some(watch.next_cursor())).unwrap();
    assert_eq!(next(&mut again), ("a/2".to_owned(), whole("2")), "in the middle of a version");
    assert_eq!(next(&mut watch), ("a/1".to_owned(), EventKind::Deleted));
    let mut again = client.watch("a/", true, Some(watch.next_cursor())).unwrap();
    assert_eq!(again.next_within(Duration::from_millis(100)), Ok(None));

    let mut early = client.watch("a/", true, Some(Cursor::default())).unwrap();
    let Some(Err(StoreError::Forgotten { from })) = early.next() else { panic!("nobody knows") };
    assert!(from > 0);
    assert_eq!(early.next(), None);
    let ahead = Cursor { version: listing.at + 1000, skip: 0 };
    assert_eq!(client.watch("a/", true, Some(ahead)).err(), Some(StoreError::FormedAnew));
}

#[test]
fn a_watcher_gets_a_long_value_whose_first_read_has_failed() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let mut watch = client.watch("", true, None).unwrap();
    let long = "x".repeat(20_000);
    client.change(&Change::new().set("a", "short").set("b", long.clone())).unwrap();
    assert_eq!(next(&mut watch), ("a".to_owned(), whole("short")));
    cluster.is_mute.store(true, Ordering::SeqCst);
    let failed = watch.next();
    assert!(matches!(failed, Some(Err(StoreError::Failure(_)))), "{failed:?}");
    cluster.is_mute.store(false, Ordering::SeqCst);
    assert!(next(&mut watch) == ("b".to_owned(), whole(&long)));
}

#[test]
fn what_is_refused_says_why() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let applied = client.change(&Change::new().set("a", "1").set("b", "2")).unwrap();
    let change = Change::new().if_value("a", "1").if_version("b", 1).set("a", "3");
    let unmet = StoreError::Unmet { condition: 1, version: applied.version() };
    assert_eq!(client.change(&change), Err(unmet));
    assert_eq!(client.value("a"), Ok(Some(b"1".to_vec())));
    let short = client.lease(Duration::from_secs(1)).unwrap_err();
    assert!(short.to_string().contains("3000 ms"), "{short}");
    let (lease, sent) = (client.lease(Duration::from_secs(30)).unwrap(), Instant::now());
    let left = client.renew(lease).unwrap().unwrap().left();
    assert!(left + sent.elapsed() > Duration::from_secs(29), "{left:?}");
    assert_eq!(client.release(lease), Ok(true));
    assert_eq!(client.release(lease), Ok(false));
    assert_eq!(client.renew(lease), Ok(None));
    let late = client.change(&Change::new().set_under("a", "4", lease)).unwrap_err();
    assert!(late.to_string().contains("no such lease"), "{late}");
}

#[test]
fn changes_are_forgotten_only_when_no_server_remembers_them() {
    let mut cluster = Cluster::start();
    let mut client = cluster.client();
    let from = client.list("", |_| {}).unwrap().next();
    for number in 0..500 {
        client.change(&Change::new().set("a", number.to_string())).unwrap();
    }
    let place = (cluster.leader() + 1) % 3;
    cluster.kill(place);
    cluster.members[place] = cluster.member(place);
    // It has a snapshot, and no changes from before.
    let mut alone = self::client(&cluster.addresses[place..=place]);
    let forgotten = alone.watch("a", false, Some(from)).unwrap().next();
    assert!(matches!(forgotten, Some(Err(StoreError::Forgotten { .. }))), "{forgotten:?}");

    let mut addresses = cluster.addresses;
    addresses.swap(0, place);
    let mut watch = self::client(&addresses).watch("a", false, Some(from)).unwrap();
    for number in 0..500 {
        assert_eq!(next(&mut watch), ("a".to_owned(), whole(&number.to_string())));
    }
}

#[test]
fn what_is_of_a_cluster_that_was_formed_anew_ends() {
    let mut cluster = Cluster::start();
    let mut client = cluster.client();
    let lease = client.hold(Duration::from_secs(3)).unwrap();
    let mut watch = client.watch("", true, None).unwrap();
    client.change(&Change::new().set_under("a", "1", lease.id())).unwrap();
    assert_eq!(next(&mut watch), ("a".to_owned(), whole("1")));
    cluster.restart();
    assert_eq!(watch.next(), Some(Err(StoreError::FormedAnew)));
    assert_eq!(watch.next(), None);
    lease.lost(Duration::ZERO);
    assert!(!lease.is_held());
    assert!(client.read("a").is_err(), "what it knew is not there any more");
    let mut client = cluster.client();
    assert_eq!(client.read("a"), Ok(None));
    let applied = client.change(&Change::new().if_absent("a").set("a", "2")).unwrap();
    assert_eq!(client.read("a").unwrap().unwrap().version, applied.version());
}

#[test]
fn the_keys_of_a_program_that_is_gone_end_after_the_span_of_its_lease() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let lease = client.lease(Duration::from_secs(3)).unwrap();
    client.change(&Change::new().set_under("leader", "ann", lease)).unwrap();
    let mut watch = client.watch("leader", false, None).unwrap();
    let renewed = Instant::now();
    let until = client.renew(lease).unwrap().unwrap();
    assert_eq!(next(&mut watch), ("leader".to_owned(), EventKind::Ended));
    assert!(until.left().is_zero());
    let lasted = renewed.elapsed();
    assert!(lasted >= Duration::from_secs(3), "{lasted:?}");
    assert!(client.keep(lease).unwrap().is_none());
}

#[test]
fn a_lease_of_a_cluster_that_is_gone_does_not_release_that_of_somebody_else() {
    let mut cluster = Cluster::start();
    let mut client = cluster.client();
    epochs::write_up_to(&mut client, 20);
    // It is not renewed meanwhile.
    let lease = client.hold(Duration::from_secs(60)).unwrap();
    let index = lease_index(lease.id(), client.epoch().unwrap());
    cluster.restart();
    let mut client = cluster.client();
    let other = epochs::lease_at(&mut client, index);
    lease.release();
    assert!(client.renew(other).unwrap().is_some());
}

#[test]
fn the_health_check_expects_no_store_from_a_named_machine() {
    let address = loopback(coracle_udp::ports::free_port());
    let server = Server::new(Store::new(Number::default(), STANDARD_CAPACITY)).name("jobs");
    let member = server.id(1).listen(address.to_string()).memory().start().unwrap();
    member.read(|_| ()).unwrap();
    let health = health::check(&mut client(&[address]), Duration::from_secs(10));
    assert!(health.leader.is_some() && health.store.is_none(), "{health:?}");
    assert!(health.problems.iter().all(|problem| problem.kind != "read_failed"), "{health:?}");
}
