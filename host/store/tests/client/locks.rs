//! Locks, and the example that takes one. A new cluster grants none for 10 seconds.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use coracle_store::lock::{DEFAULT_HOLD, Held, LockOptions, LockStatus, LossReason, Place};
use coracle_store::{Change, Life, StoreError};
use coracle_udp::Stopwatch;

use crate::cluster::Cluster;

const SOON: Duration = Duration::from_secs(20);

fn stand(cluster: &Cluster, name: &str, who: &str) -> Place {
    let wish = LockOptions::new().who(who).span(Duration::from_secs(3));
    cluster.client().stand_in_line(name, &wish).unwrap()
}

fn held(place: &Place) -> Held {
    loop {
        match place.next(SOON) {
            Some(LockStatus::Held(held)) => return held,
            Some(LockStatus::Closed { .. } | LockStatus::Waiting { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
}

fn waits(place: &Place, ahead: usize) {
    assert_eq!(place.next(SOON), Some(LockStatus::Waiting { ahead }));
}

#[test]
fn a_lock_goes_from_one_to_the_next_at_once() {
    let started = Instant::now();
    let cluster = Cluster::start();
    let wish = LockOptions::new().who("ann");
    let mut ann = cluster.client().stand_in_line("lamp", &wish).unwrap();
    let Some(LockStatus::Closed { longest }) = ann.next(SOON) else { panic!("{:?}", ann.stand()) };
    assert!(longest > DEFAULT_HOLD / 2, "{longest:?}");
    let mut token = held(&ann).token;
    assert!(started.elapsed() >= DEFAULT_HOLD);

    let mut quickest = SOON;
    for _ in 0..5 {
        let bob = cluster.client().stand_in_line("lamp", &wish).unwrap();
        // It has just looked, and does so again after half a second.
        waits(&bob, 1);
        let left = Stopwatch::start();
        ann.leave();
        let next = held(&bob).token;
        quickest = quickest.min(left.elapsed());
        println!("handed over in {:?}", left.elapsed());
        assert!(next > token);
        (ann, token) = (bob, next);
    }
    assert!(quickest < Duration::from_millis(300), "{quickest:?}");
}

#[test]
fn a_holder_and_the_line_outlive_a_leader() {
    let cluster = Cluster::start();
    let ann = stand(&cluster, "lamp", "ann");
    held(&ann);
    let bob = stand(&cluster, "lamp", "bob");
    waits(&bob, 1);
    let eve = stand(&cluster, "lamp", "eve");
    waits(&eve, 2);
    let other = stand(&cluster, "other", "bob");
    held(&other);

    let lines = cluster.client().lines(None).unwrap();
    let names: Vec<&str> = lines.iter().map(|line| &*line.name).collect();
    assert_eq!(names, ["lamp", "other"]);
    let who: Vec<&str> = lines[0].places.iter().map(|place| &*place.who).collect();
    assert_eq!(who, ["ann", "bob", "eve"]);
    assert!(lines.iter().all(|line| line.is_open));
    let LockStatus::Held(now) = ann.stand() else { panic!("{:?}", ann.stand()) };
    assert_eq!(lines[0].places[0].token, now.token);
    assert_eq!(cluster.client().lines(Some("other")).unwrap(), lines[1..]);
    assert!(cluster.client().list("", |_| {}).unwrap().items.is_empty(), "they are hidden");

    let mut client = cluster.client();
    client.change(&Change::new().if_held(&ann).set("lamp", "on")).unwrap();
    let unmet = client.change(&Change::new().if_held(&bob).set("lamp", "off"));
    assert_eq!(unmet, Err(StoreError::Unmet { condition: 0, version: 0 }));

    cluster.kill(cluster.leader());
    let killed = Instant::now();
    // For longer than the lock lasts without renewals.
    while killed.elapsed() < Duration::from_secs(4) {
        assert!(!ann.left().is_zero());
        assert_eq!(bob.next(Duration::from_millis(50)), None);
    }
    // Those in the middle may go, and nothing changes for the others.
    let left = Stopwatch::start();
    bob.leave();
    assert!(left.elapsed() < Duration::from_secs(1), "{:?}", left.elapsed());
    waits(&eve, 1);
    ann.abandon();
    let abandoned = Instant::now();
    held(&eve);
    assert!(abandoned.elapsed() > Duration::from_secs(2), "the place has ended by itself");
}

#[test]
fn a_lock_is_lost_when_the_cluster_was_formed_anew() {
    let mut cluster = Cluster::start();
    let ann = stand(&cluster, "lamp", "ann");
    let first = held(&ann);
    cluster.restart();
    loop {
        match ann.next(SOON) {
            Some(LockStatus::Held(_)) => {}
            // A cluster needs some time to form.
            Some(LockStatus::Lost(LossReason::FormedAnew | LossReason::Silence)) => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(ann.left(), Duration::ZERO);
    let bob = stand(&cluster, "lamp", "bob");
    let next = held(&bob);
    // `next.since` is the last renewal, which may precede the grant.
    assert!(coracle_store::lock::now() > first.since + DEFAULT_HOLD);
    assert!(next.token > first.token);
}

#[test]
fn the_first_token_follows_most_members_clocks_and_not_the_clients() {
    const DATE: u64 = 4_000_000_000;
    let right = || UNIX_EPOCH + Duration::from_secs(DATE);
    let clocks: [fn() -> SystemTime; 3] =
        [|| UNIX_EPOCH + Duration::from_secs(2 * DATE), right, right];
    let cluster = Cluster::with_clocks(Some(clocks));
    // It knows only the member whose clock is wrong.
    let mut client = crate::cluster::client(&cluster.addresses[..1]);
    let place = client.stand_in_line("lamp", &LockOptions::new()).unwrap();
    assert_eq!(held(&place).token >> 20, DATE);
    (0..3).for_each(|member| cluster.kill(member));
    place.abandon();
}

#[test]
fn the_lease_of_a_lock_cannot_be_revoked() {
    let cluster = Cluster::start();
    let ann = stand(&cluster, "lamp", "ann");
    assert!(matches!(ann.next(SOON), Some(LockStatus::Closed { .. } | LockStatus::Held(_))));
    let mut client = cluster.client();
    let key = client.list("\0lock\0", |_| {}).unwrap().items.remove(0).key;
    let found = client.read(&key).unwrap().unwrap();
    let Life::Lease(lease) = found.life else { panic!("{found:?}") };
    assert_eq!(client.release(lease), Err(StoreError::LeaseOfLock));
    // The next leader has not admitted the place itself.
    cluster.kill(cluster.leader());
    assert_eq!(client.release(lease), Err(StoreError::LeaseOfLock));
    assert_eq!(client.read(&key), Ok(Some(found)));
}

/// The example `leader`, which ends with this.
struct Program {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Program {
    fn start(name: &str, cluster: &Cluster) -> Self {
        let mut process = Command::new(crate::built::example("leader"))
            .arg(name)
            .args(cluster.addresses.map(|address| address.to_string()))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, lines }
    }

    fn line(&mut self) -> String {
        self.lines.next().unwrap().unwrap()
    }

    /// Its token, when it leads.
    fn token(&mut self) -> u64 {
        loop {
            if let Some((_, token)) = self.line().split_once(" leads, with the token ") {
                return token.parse().unwrap();
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn another_program_leads_when_the_first_one_is_killed() {
    let cluster = Cluster::start();
    let mut ann = Program::start("ann", &cluster);
    let first = ann.token();
    let mut bob = Program::start("bob", &cluster);
    assert_eq!(bob.line(), "bob waits");
    drop(ann);
    assert!(bob.token() > first);
}
