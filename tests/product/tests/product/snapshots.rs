//! A state far larger than the log on its way to a new member, while commands continue.

use coracle::{Change, Counters, NodeId, Ticks, Timing};
use coracle_devices::network::LinkConditions;
use coracle_product::{Entry, Exit, FAIR, Load, Sim, Spec};
use coracle_server::internal::HandleInternals;

use crate::{SECOND, status, until_leader, until_logged, until_settled};

#[test]
fn a_snapshot_arrives_though_every_fifth_datagram_is_lost_each_way() {
    Sim::test(|sim| {
        let (sent, taken) = transfer(sim, 64, 200);
        assert!(sent * 100 > taken * 115, "{sent} chunks were sent for {taken}: nothing was lost");
    });
}

#[test]
fn no_more_chunks_are_sent_per_heartbeat_than_the_option_allows() {
    Sim::test(|sim| _ = transfer(sim, 16, 0));
}

#[test]
fn megabytes_arrive_at_256_chunks_per_heartbeat() {
    Sim::test(|sim| _ = transfer(sim, 256, 0));
}

#[test]
fn by_default_only_the_network_limits_a_transfer() {
    Sim::test(|sim| {
        let spec =
            Spec { has_disk: false, log: (512 << 10, 4096), window: 128 << 10, ..Spec::default() };
        sim.cluster(3, &spec);
        let mut client = sim.client(&[1, 2, 3]);
        for key in 0..5000 {
            client.change(&coracle_store::Change::new().set(key.to_string(), [b'v'; 900])).unwrap();
        }
        let leader = until_leader(sim);
        add_learner(sim, spec);
        sim.until("the transfer has begun", || status(sim, 4).counters.chunks_taken > 0);
        let before = status(sim, leader).counters;
        sim.until("it is installed", || status(sim, 4).counters.snapshots_installed > 0);
        let after = status(sim, leader).counters;
        let (chunks, beats) =
            (after.chunks_sent - before.chunks_sent, after.heartbeats - before.heartbeats);
        assert!(chunks > 512 * (beats + 1), "{chunks} chunks in {beats} heartbeats");
    });
}

#[test]
fn a_learner_comes_by_a_snapshot_and_goes_while_commands_run() {
    Sim::test(|sim| {
        let spec = Spec { has_disk: false, log: (64 << 10, 64), ..Spec::default() };
        sim.cluster(3, &spec);
        let load = Load::start(sim, &[1, 2, 3]);
        load.wait_for(80);
        add_learner(sim, spec);
        until_logged(sim, 4, "Node 4 continues from a snapshot up to index ");
        until_logged(sim, 4, "Node 4 has caught up: it has everything up to index ");
        sim.client(&[1, 2, 3]).session().change_members(Change::Remove(NodeId(4))).unwrap();
        sim.until("it has ended", || sim.exit(4) == Some(Exit::Removed));
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn a_read_that_waits_for_a_snapshot_says_so() {
    Sim::test(|sim| {
        let spec = Spec { log: (64 << 10, 64), snapshot_chunks: Some(1), ..Spec::default() };
        sim.cluster(3, &spec);
        let mut client = sim.client(&[1, 2, 3]);
        for key in 0..150 {
            client.change(&coracle_store::Change::new().set(key.to_string(), [b'v'; 900])).unwrap();
        }
        add_learner(sim, spec);
        sim.until("the transfer has begun", || status(sim, 4).counters.chunks_taken > 0);
        let read = sim.handle(4).unwrap().begin_read_node_within(SECOND, |_| ());
        sim.serve_handles(4);
        sim.sleep(2 * SECOND);
        let failure = read.wait().unwrap_err().to_string();
        assert!(failure.contains("still receiving a snapshot"), "{failure}");
    });
}

fn add_learner(sim: &Sim, spec: Spec) {
    let entry = Entry::Joins { via: vec![1, 2, 3], is_voter: false };
    sim.start(sim.install(Spec { entry, ..spec }));
}

/// Sends a learner the state, and returns how many chunks were sent and taken.
fn transfer(sim: &Sim, chunks: u16, lost: u64) -> (u32, u32) {
    let keys = if chunks < 256 { 1600 } else { 5000 };
    let usual = Spec::default();
    // An election would end the counts.
    let timing =
        Timing { election_min: Ticks(20_000_000), election_max: Ticks(30_000_000), ..usual.timing };
    let log = (512 << 10, 4096);
    let spec = Spec { has_disk: false, timing, log, snapshot_chunks: Some(chunks), ..usual };
    sim.cluster(3, &spec);
    let mut client = sim.client(&[1, 2, 3]);
    for key in 0..keys {
        client.change(&coracle_store::Change::new().set(key.to_string(), [b'v'; 900])).unwrap();
    }
    until_settled(sim);
    let (leader, load) = (until_leader(sim), Load::start(sim, &[1, 2, 3]));
    let first = status(sim, leader);
    assert!(first.base.index.0 > 0, "the log has all of it");

    sim.set_conditions(LinkConditions { lost, ..FAIR });
    add_learner(sim, spec);
    let (mut before, mut commits, mut committed_at) = (first, 0, sim.now());
    sim.until("the snapshot is installed", || {
        let now = status(sim, leader);
        check_pace(&before.counters, &now.counters, chunks);
        let is_sending = now.counters.chunks_sent > before.counters.chunks_sent;
        commits += u32::from(is_sending && now.commit > before.commit);
        if now.commit > before.commit {
            committed_at = sim.now();
        }
        assert!(sim.now() - committed_at < 5 * SECOND, "the transfer starves commands");
        before = now;
        sim.sleep(SECOND / 20);
        status(sim, 4).counters.snapshots_installed > 0
    });
    assert!(commits > 3, "commands were committed in {commits} intervals of the transfer");
    sim.heal();
    load.check(&[1, 2, 3, 4]);

    let (last, learner) = (status(sim, leader), status(sim, 4).counters);
    check_pace(&first.counters, &last.counters, chunks);
    assert_eq!(
        (last.term, learner.snapshots_installed, learner.snapshots_damaged),
        (first.term, 1, 0)
    );
    let sent = last.counters.chunks_sent - first.counters.chunks_sent;
    assert!(sent > 10 * u32::from(chunks));
    let bytes = learner.chunks_taken * 1200;
    assert!((keys * 900 / 2..keys * 900 * 4).contains(&bytes), "{learner:?}");
    // Only a later snapshot or a shorter log is a reason to start again.
    let reasons = |counters: Counters| counters.snapshots_saved + counters.compactions;
    let most = 1 + reasons(last.counters) - reasons(first.counters);
    assert!((1..=most).contains(&(last.counters.snapshots_sent - first.counters.snapshots_sent)));
    (sent, learner.chunks_taken)
}

#[track_caller]
fn check_pace(before: &Counters, after: &Counters, chunks: u16) {
    let sent = after.chunks_sent - before.chunks_sent;
    // Both checks fall between two heartbeats.
    let intervals = after.heartbeats - before.heartbeats + 1;
    assert!(sent <= u32::from(chunks) * intervals, "{sent} chunks in {intervals} intervals");
}
