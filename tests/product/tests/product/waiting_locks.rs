//! What it costs to wait for a lock, and how soon the next in line gets it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use coracle::{Key, NodeId, Ticks, Timing};
use coracle_devices::network::Address;
use coracle_product::{Sim, Spec};
use coracle_server::Keyring;
use coracle_server::internal::SessionInternals;
use coracle_store::Client;
use coracle_store::lock::{LockOptions, LockStatus};
use coracle_world::net::Sent;
use coracle_world::{TaskId, Trace};

use crate::{SECOND, all, others, two_and_a_witness, until_leader, until_settled};

#[test]
fn a_holder_and_a_waiter_send_at_most_5_mb_an_hour_wherever_the_leader_is() {
    for leader in 1..=3 {
        play(leader.into(), move |sim| {
            sim.cluster(3, &sealed(QUIET));
            let [holder, waiter] = line_up(sim, leader);
            let sent = record(sim, PERIOD);
            assert!(holder.holds() && !waiter.holds());
            // The holder runs on the machine of node 1, and the waiter on that of node 2.
            let machine = |address| match address {
                Address::Client(host) if host == holder.host => Address::Node(0),
                Address::Client(_) => Address::Node(1),
                node @ Address::Node(_) => node,
            };
            let beside = megabytes(sent.iter().filter(|it| machine(it.from) != machine(it.to)));
            let apart = megabytes(&sent);
            println!("node {leader} leads: {beside:.2} MB an hour, or {apart:.2} on five machines");
            print_kinds(&sent, holder.host);
            assert!(apart <= 5.0, "{apart}");
        });
    }
}

#[test]
fn a_waiter_stays_with_two_of_five_servers() {
    play(0, |sim| {
        sim.cluster(5, &sealed(QUIET));
        let [_, waiter] = line_up(sim, 4);
        let sent = record(sim, PERIOD);
        let own = sent.iter().filter(|it| it.from == Address::Client(waiter.host));
        let servers: BTreeSet<_> = own.map(|it| it.to).collect();
        assert_eq!(servers.len(), 2, "{servers:?}");
    });
}

#[test]
fn a_waiter_beside_a_witness_does_not_poll() {
    for leader in 1..=2 {
        play(0, move |sim| {
            two_and_a_witness(sim, &sealed(QUIET));
            let _both = line_up(sim, leader);
            let sent = megabytes(&record(sim, PERIOD));
            assert!(sent <= 5.0, "{sent}");
        });
    }
}

#[test]
fn a_released_lock_passes_on_at_once() {
    for timing in [lan(), QUIET] {
        assert!(slowest_handover("no fault", timing, |_, _| {}) < ms(30));
    }
}

#[test]
fn a_lost_notification_is_made_up_for_within_half_a_second() {
    for timing in [lan(), QUIET] {
        let slowest = slowest_handover("the waiter is deaf for 50 ms", timing, |sim, waiter| {
            let deaf = (0..3).map(|node| (Address::Node(node), Address::Client(waiter.host)));
            sim.net().one_way_cuts = deaf.collect();
            let world = sim.clone();
            sim.spawn(move || {
                world.sleep(ms(50));
                world.net().one_way_cuts.clear();
            });
        });
        assert!(slowest < ms(500));
    }
}

#[test]
fn a_dead_leader_delays_the_handover_only_by_its_election() {
    for timing in [lan(), QUIET] {
        let slowest = slowest_handover("the leader is dead", timing, |sim, _| {
            let leader = until_leader(sim);
            unplug(sim, leader);
            sim.until("another leads", || sim.leader() != Some(leader) && sim.leader().is_some());
        });
        assert!(slowest < ms(600));
    }
}

#[test]
fn a_dead_follower_delays_the_handover_by_less_than_a_tenth_of_a_second() {
    for (timing, which) in [(lan(), 0), (lan(), 1), (QUIET, 0), (QUIET, 1)] {
        let slowest = slowest_handover("a follower is dead", timing, move |sim, _| {
            unplug(sim, others(until_leader(sim))[which]);
        });
        assert!(slowest < ms(100), "{slowest:?}");
    }
}

#[test]
fn a_waiter_whose_watcher_has_stopped_polls_again() {
    let slowest = slowest_handover("the watcher has stopped", QUIET, |sim, waiter| {
        sim.kill_task(waiter.watcher);
        sim.sleep(6 * SECOND);
    });
    assert!(slowest < ms(600));
}

#[test]
fn the_lock_of_a_dead_holder_passes_on_when_it_expires() {
    play(0, |sim| {
        sim.cluster(3, &sealed(QUIET));
        let [holder, waiter] = line_up(sim, 3);
        sim.net().unplugged.push(Address::Client(holder.host));
        let died = sim.now();
        sim.until("the waiter holds", || waiter.holds());
        if let LockStatus::Held(last) = holder.status.get() {
            assert!(sim.true_time(holder.host, last.until) < sim.now());
        }
        assert!(sim.now() < died + ms(10_300), "{:?}", sim.now().saturating_sub(died));
    });
}

/// A process that has queued for the lock.
struct Contender {
    host: usize,
    watcher: TaskId,
    status: Cell<LockStatus>,
    is_leaving: Cell<bool>,
    /// How often its driver looks for what would wake a thread.
    poll: Cell<Duration>,
}

impl Contender {
    fn start(sim: &Sim) -> Rc<Self> {
        let host = sim.add_client_host();
        let mut client = Client::new(sim.session_on(host, &all(sim), Some(&keys())));
        let options = LockOptions::new().who("a machine").span(10 * SECOND);
        let (mut driver, watcher) = client.lock_driver("service", &options).unwrap();
        driver.set_date(sim.date());
        let (world, mut watcher) = (sim.clone(), watcher.unwrap());
        let watcher = sim.spawn(move || {
            while let Some(delay) = watcher.step() {
                world.sleep(delay.min(IDLE_POLL));
            }
        });
        let (status, poll) = (Cell::new(LockStatus::Coming), Cell::new(IDLE_POLL));
        let contender = Rc::new(Self { host, watcher, status, is_leaving: Cell::new(false), poll });
        let own = Rc::clone(&contender);
        sim.spawn(move || {
            while let Some(delay) = driver.step() {
                let due = client.session().now().saturating_add(delay);
                own.status.set(driver.stand());
                while client.session().now() < due && !driver.is_woken() {
                    let left = due.saturating_sub(client.session().now());
                    client.session().sleep(left.min(own.poll.get()));
                    if own.is_leaving.take() {
                        driver.leave();
                    }
                }
            }
        });
        contender
    }

    fn holds(&self) -> bool {
        matches!(self.status.get(), LockStatus::Held(_))
    }
}

/// A holder and a waiter that have come to rest under this leader.
fn line_up(sim: &Sim, leader: u32) -> [Rc<Contender>; 2] {
    until_settled(sim);
    if until_leader(sim) != leader {
        let mut operator = sim.session_on(sim.add_client_host(), &all(sim), Some(&keys()));
        operator.limit(20 * SECOND);
        operator.transfer(Some(NodeId(leader))).unwrap();
    }
    let holder = Contender::start(sim);
    sim.until("the first holds", || holder.holds());
    let waiter = Contender::start(sim);
    sim.sleep(12 * SECOND);
    assert_eq!(waiter.status.get(), LockStatus::Waiting { ahead: 1 });
    assert_eq!(sim.leader(), Some(leader));
    [holder, waiter]
}

/// The longest time from a release, right after `fault`, until the waiter holds the lock. The runs
/// differ in their leader, and in the phase of the waiter's timers.
fn slowest_handover(
    name: &str,
    timing: Timing,
    fault: impl Fn(&Sim, &Contender) + Copy + 'static,
) -> Duration {
    let handover = |run: u32| {
        let time = Rc::new(Cell::new(Duration::ZERO));
        let measured = Rc::clone(&time);
        play(run.into(), move |sim| {
            sim.cluster(3, &sealed(timing));
            let [holder, waiter] = line_up(sim, run % 3 + 1);
            sim.sleep(ms(1370) * run);
            holder.poll.set(POLL);
            waiter.poll.set(POLL);
            sim.sleep(IDLE_POLL);
            fault(sim, &waiter);
            holder.is_leaving.set(true);
            let released = sim.now();
            while !waiter.holds() && sim.now() < released + 20 * SECOND {
                sim.sleep(POLL);
            }
            measured.set(sim.now().saturating_sub(released));
        });
        time.get()
    };
    let times: Vec<_> = (0..RUNS).map(handover).collect();
    let (mean, slowest) = (times.iter().sum::<Duration>() / RUNS, times.iter().max().unwrap());
    println!(
        "{name}, heartbeats of {} ms: {mean:.0?}, at most {slowest:.0?}",
        timing.heartbeat.0 / 1000
    );
    *slowest
}

fn play(seed: u64, script: impl FnOnce(&Sim) + 'static) {
    let verdict = Sim::run(seed, Trace::Off, script).verdict;
    verdict.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
}

fn unplug(sim: &Sim, id: u32) {
    sim.net().unplugged.push(Address::Node(id as usize - 1));
}

fn record(sim: &Sim, span: Duration) -> Vec<Sent> {
    sim.net().sent = Some(Vec::new());
    sim.sleep(span);
    sim.net().sent.take().unwrap()
}

/// The traffic of one period per hour, with the headers of IP and UDP.
fn megabytes<'a>(sent: impl IntoIterator<Item = &'a Sent>) -> f64 {
    let bytes: usize = sent.into_iter().map(|it| it.datagram.len() + 28).sum();
    f64::from(u32::try_from(bytes).unwrap()) / 1e6 * 3600.0 / PERIOD.as_secs_f64()
}

fn print_kinds(sent: &[Sent], holder: usize) {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for it in sent {
        let who = match (it.from, it.to) {
            (Address::Node(_), Address::Node(_)) => "members'",
            (Address::Client(host), _) | (_, Address::Client(host)) if host == holder => "holder's",
            _ => "waiter's",
        };
        let what = if it.datagram[0] == SEALED { "messages" } else { "handshakes" };
        kinds.entry((who, what)).or_default().push(it);
    }
    for ((who, what), sent) in kinds {
        println!("  {who} {what}: {} datagrams, {:.2} MB an hour", sent.len(), megabytes(sent));
    }
}

fn sealed(timing: Timing) -> Spec {
    Spec { timing, keys: Some(keys()), ..Spec::default() }
}

fn keys() -> Keyring {
    Keyring::new(&[Key::Member([7; 32])])
}

fn lan() -> Timing {
    Spec::default().timing
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

const QUIET: Timing = Timing::quiet(Ticks(1_000_000));
/// How long traffic is counted.
const PERIOD: Duration = Duration::from_secs(300);
/// The resolution of measured times, and of others.
const POLL: Duration = ms(2);
const IDLE_POLL: Duration = ms(100);
const RUNS: u32 = 24;
/// The first byte of a sealed datagram.
const SEALED: u8 = 2;
