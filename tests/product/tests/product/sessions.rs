//! Many writers at one member share the table of sessions with other members and clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coracle::TableLimits;
use coracle_product::{Sim, Spec, Trace};
use coracle_server::{Submission, Submitted};
use coracle_store::{Change, direct};

use crate::{SECOND, hand_to, status, until_settled};

/// Three members whose syncs take up to 40 ms.
fn slow_trio(sim: &Sim, sessions: usize) {
    let spec = Spec {
        sync: Duration::from_millis(40),
        tables: TableLimits { sessions, pending: 5000 },
        log: (1 << 20, 1 << 14),
        window: 128 << 10,
        ..Spec::default()
    };
    sim.cluster(3, &spec);
    crate::until_leader(sim);
    hand_to(sim, 1);
}

/// Keeps as many commands waiting at each of these members as the table has sessions, and returns
/// how many each finished within `span`. Every command must succeed.
fn load(sim: &Sim, ids: &[u32], span: Duration) -> Vec<u64> {
    let writers = u64::from(status(sim, 1).limits.sessions.bound);
    let command = direct::encode_change(&Change::new().set("key", "value"), None).unwrap();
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
            let finished = load(sim, &[1, 2, 3], SECOND);
            assert!(finished.iter().all(|count| *count > 300), "{finished:?}");
            let opened = open_sessions(sim) - before;
            assert!(opened <= 120, "{opened} sessions");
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
