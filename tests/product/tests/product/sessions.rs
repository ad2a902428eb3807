//! Many writers at one member share the table of sessions with other members and clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coracle::TableLimits;
use coracle_product::{Sim, Spec, Trace};
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_store::Change;
use coracle_store::internal::{direct, mvcc};

use crate::{SECOND, hand_to, status, two_and_a_witness, until_leader, until_settled};

/// Three members whose syncs take up to 40 ms.
fn slow_trio(sim: &Sim, sessions: usize) {
    sim.cluster(3, &slow(sessions));
    until_leader(sim);
    hand_to(sim, 1);
}

fn slow(sessions: usize) -> Spec {
    Spec {
        sync: Duration::from_millis(40),
        tables: TableLimits { sessions, pending: 5000 },
        log: (1 << 20, 1 << 14),
        window: 128 << 10,
        ..Spec::default()
    }
}

/// Keeps as many commands waiting at each of these members as the table has sessions, and returns
/// how many each finished within `span`. Every command must succeed.
fn load(sim: &Sim, ids: &[u32], span: Duration) -> Vec<u64> {
    load_of(sim, ids, span, 16, || {})
}

/// The same with values of this length. `check` runs at the end of `span`.
fn load_of(sim: &Sim, ids: &[u32], span: Duration, bytes: usize, check: impl FnOnce()) -> Vec<u64> {
    let writers = u64::from(status(sim, 1).limits.sessions.bound);
    let command = direct::encode_change(&Change::new().set("key", vec![7; bytes]), None).unwrap();
    let counts = |_| (0, Arc::new(AtomicU64::new(0)));
    let mut members: Vec<(u64, Arc<AtomicU64>)> = ids.iter().map(counts).collect();
    let end = sim.now() + span;
    while sim.now() < end {
        for (id, (started, done)) in ids.iter().zip(&mut members) {
            let handle = sim.handle(*id).unwrap();
            while *started < done.load(Ordering::Relaxed) + writers {
                let done = Arc::clone(done);
                handle.submit(Submission::new(command.clone())).then(move |outcome| {
                    assert!(matches!(outcome, Ok(Submitted::Applied { .. })), "{outcome:?}");
                    done.fetch_add(1, Ordering::Relaxed);
                });
                *started += 1;
            }
            sim.serve_handles(*id);
        }
        sim.sleep(SECOND / 200);
    }
    check();
    let finished = members.iter().map(|(_, done)| done.load(Ordering::Relaxed)).collect();
    sim.until("all commands have ended", || {
        members.iter().all(|(started, done)| done.load(Ordering::Relaxed) == *started)
    });
    finished
}

fn open_sessions(sim: &Sim) -> u32 {
    until_settled(sim);
    status(sim, 1).limits.sessions.used
}

#[test]
fn hundreds_of_commands_share_a_sync_with_the_default_table() {
    Sim::test(|sim| {
        slow_trio(sim, 1024);
        load(sim, &[1], SECOND / 2);
        let before = sim.syncs(1);
        let each = load(sim, &[1], SECOND)[0] / (sim.syncs(1) - before);
        assert!(each > 180, "{each} commands in each sync");
        assert!(open_sessions(sim) <= 512);
    });
}

#[test]
fn members_that_get_busy_together_share_half_of_the_sessions() {
    for seed in 0..4 {
        let outcome = Sim::run(seed, Trace::Off, |sim| {
            slow_trio(sim, 240);
            let before = open_sessions(sim);
            // Later, one that was ahead yields sessions, which then stay in the table.
            let finished = load_of(sim, &[1, 2, 3], SECOND * 9 / 10, 16, || {
                let opened = status(sim, 1).limits.sessions.used - before;
                assert!((100..=120).contains(&opened), "{opened} sessions");
            });
            assert!(finished.iter().all(|count| *count > 200), "{finished:?}");
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn idle_clients_keep_their_sessions_while_the_load_moves_between_members() {
    Sim::test(|sim| {
        slow_trio(sim, 128);
        let change = Change::new().set("other", "client");
        let mut clients: Vec<_> = (0..20).map(|_| sim.client(&[1])).collect();
        for client in &mut clients {
            client.change(&change).unwrap();
        }
        for id in [1, 2, 3, 1, 2] {
            let finished = load(sim, &[id], 3 * SECOND)[0];
            assert!(finished > 1400, "{finished} commands at node {id}");
        }
        assert!(status(sim, 1).counters.sessions_evicted > 128);
        for client in &mut clients {
            client.change(&change).unwrap();
        }
        assert_eq!(status(sim, 1).counters.sessions_expired, 0);
    });
}

#[test]
fn a_follower_keeps_to_the_smaller_table_of_its_leader() {
    Sim::test(|sim| {
        slow_trio(sim, 1024);
        sim.stop(1);
        sim.until("it has stopped", || !sim.runs(1));
        sim.configure(1, |spec| spec.tables.sessions = 64);
        sim.start(1);
        until_leader(sim);
        hand_to(sim, 1);
        load(sim, &[2], SECOND);
        assert!(open_sessions(sim) <= 40);
    });
}

#[test]
fn other_clients_keep_their_sessions_beside_long_values() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec { log: (64 << 10, 256), ..slow(32) });
        until_leader(sim);
        hand_to(sim, 1);
        let (mut client, change) = (sim.client(&[1]), Change::new().set("other", "client"));
        client.change(&change).unwrap();
        // Each restart leaves a member's sessions behind.
        for _restart in 0..12 {
            load_of(sim, &[2], SECOND, 2000, || {});
            sim.kill(2);
            sim.start(2);
            until_settled(sim);
        }
        assert!(status(sim, 1).counters.sessions_evicted > 0);
        client.change(&change).unwrap();
    });
}

#[test]
fn leases_work_while_writes_wait_for_a_second_copy() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec { copies: 2, ..Spec::default() });
        hand_to(sim, 1);
        load(sim, &[1], SECOND / 10);
        sim.crash(2);
        sim.sleep(SECOND);
        let (member, (sender, outcomes)) = (sim.handle(1).unwrap(), std::sync::mpsc::channel());
        let write = direct::encode_change(&Change::new().set("key", "value"), None).unwrap();
        let waiting: Vec<_> =
            (0..200).map(|_| member.submit(Submission::new(write.clone()))).collect();
        sim.serve_handles(1);
        sim.sleep(SECOND);

        let grant = Submission::new(direct::encode_lease(4 * SECOND)).without_copies();
        let granted = sender.clone();
        member.submit(grant).then(move |it| {
            granted.send(matches!(it, Ok(Submitted::Applied { .. }))).unwrap();
        });
        let renewal = mvcc::encode_renewal(1);
        member.begin_renewal_within(SECOND, renewal).then(move |it| {
            sender.send(matches!(it, Ok(Submitted::Applied { .. }))).unwrap();
        });
        sim.serve_handles(1);
        sim.sleep(SECOND / 2);
        assert_eq!(outcomes.try_iter().collect::<Vec<_>>(), [true, true]);
        drop(waiting);
    });
}

#[test]
fn a_write_keeps_its_turn_among_many_grants_of_leases() {
    Sim::test(|sim| {
        slow_trio(sim, 32);
        let (member, granted) = (sim.handle(1).unwrap(), Arc::new(AtomicU64::new(0)));
        let (sender, outcome) = std::sync::mpsc::channel();
        let mut started = 0;
        for step in 0..400 {
            while started < granted.load(Ordering::Relaxed) + 40 {
                let grant = Submission::new(direct::encode_lease(60 * SECOND)).without_copies();
                let granted = Arc::clone(&granted);
                member.submit(grant).then(move |_| {
                    granted.fetch_add(1, Ordering::Relaxed);
                });
                started += 1;
            }
            if step == 100 {
                let write = direct::encode_change(&Change::new().set("key", "value"), None);
                let sender = sender.clone();
                member.submit(Submission::new(write.unwrap())).then(move |it| {
                    let _ended = sender.send(matches!(it, Ok(Submitted::Applied { .. })));
                });
            }
            sim.serve_handles(1);
            sim.sleep(SECOND / 200);
        }
        assert_eq!(outcome.try_recv(), Ok(true));
    });
}
