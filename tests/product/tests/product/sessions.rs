//! Many writers at one member share a session, which other clients cannot displace.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use coracle::{Condition, TableLimits};
use coracle_devices::network::LinkConditions;
use coracle_machines::store::{Command, Response};
use coracle_product::{FAIR, Sim, Spec, Trace};
use coracle_server::internal::encoding::decode;
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_server::{Failure, Pending, Reason, decode_token};
use coracle_store::Change;
use coracle_store::internal::{direct, mvcc};

use crate::{
    FOREVER, SECOND, hand_to, set, status, two_and_a_witness, until_leader, until_settled,
};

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
        log: (16 << 20, 1 << 16),
        window: 128 << 10,
        ..Spec::default()
    }
}

/// Keeps 1,024 commands waiting at each of these members, and returns
/// how many each finished within `span`. Every command must succeed.
fn load(sim: &Sim, ids: &[u32], span: Duration) -> Vec<u64> {
    let command = direct::encode_change(&Change::new().set("key", vec![7; 16]), None).unwrap();
    let counts = |_| (0, Arc::new(AtomicU64::new(0)));
    let mut members: Vec<(u64, Arc<AtomicU64>)> = ids.iter().map(counts).collect();
    let end = sim.now() + span;
    while sim.now() < end {
        for (id, (started, done)) in ids.iter().zip(&mut members) {
            let handle = sim.handle(*id).unwrap();
            while *started < done.load(Ordering::Relaxed) + 1024 {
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

/// Passes an outcome to a channel, as soon as there is one.
fn awaited<T: Send + 'static>(pending: Pending<T>) -> Receiver<Result<T, Failure>> {
    let (sender, outcome) = channel();
    pending.then(move |it| _ = sender.send(it));
    outcome
}

fn wait_for<T>(sim: &Sim, id: u32, outcome: &Receiver<T>) -> T {
    sim.drive(id, &sim.handle(id).unwrap(), || outcome.try_recv().ok(), &|| ()).unwrap()
}

/// Runs clients that write once, and end without closing their sessions, as after a crash.
fn crashing_clients(sim: &Sim, count: usize) {
    let host = sim.add_client_host();
    for _ in 0..count {
        let mut client = coracle_store::Client::new(sim.session_on(host, &[1], None));
        client.change(&Change::new().set("short", "client")).unwrap();
        std::mem::forget(client);
    }
}

/// Lets this many writes at node 2 time out while no disk answers, and returns their tickets.
fn tickets_of_an_outage(sim: &Sim, count: usize) -> Vec<Vec<u8>> {
    (1..=3).for_each(|id| sim.hang_disk(id, FOREVER));
    let member = sim.handle(2).unwrap();
    let write = |key| {
        let command = direct::encode_change(&Change::new().set(format!("{key}"), ""), None);
        awaited(member.submit(Submission::new(command.unwrap()).within(SECOND / 10)))
    };
    let outcomes: Vec<_> = (0..count).map(write).collect();
    let ticket = |outcome| match wait_for(sim, 2, outcome) {
        Ok(Submitted::Unknown { token: Some(token), .. }) => decode_token(&token).unwrap(),
        other => panic!("{other:?}"),
    };
    let tickets = outcomes.iter().map(ticket).collect();
    sim.heal();
    until_leader(sim);
    tickets
}

/// Resumes tickets at a member, and returns the index of each write unless that is unknown.
fn resume(sim: &Sim, id: u32, tickets: &[Vec<u8>]) -> Vec<Option<u64>> {
    let member = sim.handle(id).unwrap();
    let submit = |ticket: &Vec<u8>| awaited(member.submit(Submission::resume(ticket.clone())));
    let outcomes: Vec<_> = tickets.iter().map(submit).collect();
    let index = |outcome| match wait_for(sim, id, outcome) {
        Ok(Submitted::Applied { entry, .. }) => Some(entry.index.0),
        Ok(Submitted::Unknown { failure, .. }) if failure.reason() == Reason::SessionLost => None,
        other => panic!("{other:?}"),
    };
    outcomes.iter().map(index).collect()
}

#[test]
fn hundreds_of_commands_share_a_sync_and_a_session() {
    Sim::test(|sim| {
        slow_trio(sim, 1024);
        let sessions = open_sessions(sim);
        load(sim, &[1], SECOND / 2);
        let before = sim.syncs(1);
        let each = load(sim, &[1], SECOND)[0] / (sim.syncs(1) - before);
        assert!(each > 360, "{each} commands in each sync");
        load(sim, &[1, 2, 3], SECOND / 4);
        assert!(open_sessions(sim) <= sessions + 3);
    });
}

#[test]
fn clients_that_have_ended_leave_the_table() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec::default());
        (0..200).for_each(|_| set(sim, "short", "client"));
        assert!(open_sessions(sim) <= 2);
        assert_eq!(status(sim, 1).counters.sessions_evicted, 0);
    });
}

#[test]
fn an_idle_client_whose_session_was_evicted_opens_another_before_it_writes() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec::default());
        let (mut idle, change) = (sim.client(&[1, 2, 3]), Change::new().set("idle", "client"));
        idle.change(&change).unwrap();
        crashing_clients(sim, 100);
        assert!(status(sim, 1).counters.sessions_evicted > 0);
        idle.change(&change).unwrap();
        assert_eq!(status(sim, 1).counters.sessions_expired, 0);
    });
}

#[test]
fn tokens_work_repeatedly_at_any_member_after_other_clients_have_filled_the_table() {
    Sim::test(|sim| {
        slow_trio(sim, 32);
        load(sim, &[2], SECOND / 10);
        let tickets = tickets_of_an_outage(sim, 450);
        crashing_clients(sim, 40);
        load(sim, &[2], SECOND / 2);
        let first = resume(sim, 2, &tickets);
        assert!(first.iter().all(Option::is_some));
        for id in [1, 3, 2] {
            assert_eq!(resume(sim, id, &tickets), first, "node {id}");
        }
        // They also outlast the process that has issued them.
        sim.kill(2);
        sim.start(2);
        until_settled(sim);
        load(sim, &[2], SECOND / 10);
        assert_eq!(resume(sim, 2, &tickets), first);
    });
}

#[test]
fn a_member_keeps_its_last_3072_tokens_and_never_applies_a_forgotten_one() {
    Sim::test(|sim| {
        slow_trio(sim, 32);
        load(sim, &[2], SECOND / 10);
        let tickets: Vec<_> = (0..5).flat_map(|_| tickets_of_an_outage(sim, 1000)).collect();
        load(sim, &[2], SECOND / 2);
        until_settled(sim);
        let (forgotten, kept) = tickets.split_at(tickets.len() - 3072);
        let last = status(sim, 1).last;
        assert_eq!(resume(sim, 3, &forgotten[..900]), [None; 900]);
        assert_eq!(status(sim, 1).last, last);
        assert!(resume(sim, 3, kept).iter().all(Option::is_some));
    });
}

#[test]
fn a_failure_of_the_library_can_be_retried_at_any_member() {
    for bytes in [1, 100_000] {
        Sim::test(move |sim| {
            slow_trio(sim, 32);
            let (member, value) = (sim.handle(2).unwrap(), vec![7; bytes]);
            let change = direct::encode_change(&Change::new().set("key", value), None).unwrap();
            let command = decode::<Command<'_>>(&change).unwrap();
            wait_for(sim, 2, &awaited(member.begin_command(&command))).unwrap();
            (1..=3).for_each(|id| sim.hang_disk(id, FOREVER));
            let failure = wait_for(sim, 2, &awaited(member.begin_command(&command))).unwrap_err();
            assert!(failure.can_retry(), "{failure}");
            sim.heal();
            let retry = |id| wait_for(sim, id, &awaited(sim.handle(id).unwrap().retry(&failure)));
            assert_eq!(retry(3), Ok(Response::Done));
            set(sim, "key", "later");
            for id in [1, 2, 3] {
                assert_eq!(retry(id), Ok(Response::Done));
            }
            assert_eq!(crate::get(sim, 1, "key").as_deref(), Some("later"));
            let refusal = Failure::refused("no command");
            assert_eq!(wait_for(sim, 2, &awaited(member.retry(&refusal))), Err(refusal));
        });
    }
}

#[test]
fn a_retry_at_a_member_that_has_ended_does_not_say_that_nothing_happened() {
    Sim::test(|sim| {
        slow_trio(sim, 32);
        let (member, command) = (sim.handle(2).unwrap(), Command::Delete { key: b"key" });
        wait_for(sim, 2, &awaited(member.begin_command(&command))).unwrap();
        let sent = awaited(member.begin_command(&command));
        sim.serve_handles(2);
        sim.kill(2);
        let failure = sent.try_recv().unwrap().unwrap_err();
        let again = awaited(member.retry(&failure)).try_recv().unwrap().unwrap_err();
        assert!(again.can_retry() && again.reason() == Reason::Ended, "{again}");
        let retried = awaited(sim.handle(3).unwrap().retry(&again));
        assert_eq!(wait_for(sim, 3, &retried), Ok(Response::Deleted(false)));
    });
}

#[test]
fn the_retry_of_an_applied_command_lets_no_later_one_pass_an_earlier_one() {
    Sim::test(|sim| {
        slow_trio(sim, 32);
        let (member, delete) = (sim.handle(2).unwrap(), Command::Delete { key: b"key" });
        wait_for(sim, 2, &awaited(member.begin_command(&delete))).unwrap();
        (1..=3).for_each(|id| sim.hang_disk(id, FOREVER));
        let failure = wait_for(sim, 2, &awaited(member.begin_command(&delete))).unwrap_err();
        sim.heal();
        wait_for(sim, 2, &awaited(member.retry(&failure))).unwrap();
        let long =
            direct::encode_change(&Change::new().set("key", vec![7; 100_000]), None).unwrap();
        let _set = member.begin_command(&decode(&long).unwrap());
        let _retried = member.retry(&failure);
        let deleted = awaited(member.begin_command(&delete));
        assert_eq!(wait_for(sim, 2, &deleted), Ok(Response::Deleted(true)));
    });
}

#[test]
fn a_member_opens_a_new_session_after_a_recovery() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec { has_disk: false, ..Spec::default() });
        let (member, command) = (sim.handle(1).unwrap(), Command::Delete { key: b"key" });
        wait_for(sim, 1, &awaited(member.begin_command(&command))).unwrap();
        until_settled(sim);
        (2..=3).for_each(|id| sim.kill(id));
        sim.until("node 1 has no leader", || status(sim, 1).leader.is_none());
        (2..=3).for_each(|id| sim.start(id));
        sim.until("it has halted", || status(sim, 1).condition == Condition::Halted);
        sim.client(&[1]).session().found_alone(status(sim, 1).epoch).unwrap();
        wait_for(sim, 1, &awaited(member.begin_command(&command))).unwrap();
    });
}

#[test]
fn commands_keep_their_order_through_loss_and_changes_of_leader() {
    for seed in 0..6 {
        let outcome = Sim::run(seed, Trace::Off, |sim| {
            sim.cluster(3, &Spec { sync: SECOND / 500, ..slow(32) });
            hand_to(sim, 1);
            sim.set_conditions(LinkConditions { lost: 200, doubled: 100, ..FAIR });
            let (member, key) = (sim.handle(2).unwrap(), &b"key"[..]);
            let steps = [
                (Command::Set { key, value: b"value" }, Response::Done),
                (Command::Delete { key }, Response::Deleted(true)),
                (Command::Delete { key }, Response::Deleted(false)),
            ];
            let begin = |(command, expected)| (awaited(member.begin_command(&command)), expected);
            let all: Vec<_> = steps.into_iter().cycle().take(3000).map(begin).collect();
            for (place, (outcome, expected)) in all.into_iter().enumerate() {
                assert_eq!(wait_for(sim, 2, &outcome), Ok(expected), "command {place}");
                if place % 1000 == 100 {
                    let leader = until_leader(sim);
                    sim.cut(leader);
                    sim.sleep(SECOND);
                    sim.heal();
                    sim.set_conditions(LinkConditions { lost: 200, doubled: 100, ..FAIR });
                }
            }
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn leases_work_while_writes_wait_for_a_second_copy() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec { copies: 2, ..Spec::default() });
        hand_to(sim, 1);
        load(sim, &[1], SECOND / 10);
        sim.crash(2);
        sim.sleep(SECOND);
        let (member, (sender, outcomes)) = (sim.handle(1).unwrap(), channel());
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
        let (sender, outcome) = channel();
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
