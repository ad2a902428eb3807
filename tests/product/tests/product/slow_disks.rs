//! Syncs that take longer than an election timeout, as on SD cards.

use std::time::Duration;

use coracle::NodeId;
use coracle_product::{Entry, Load, Sim, Spec, Trace};
use coracle_server::Cause;
use coracle_store::Change;

use crate::{
    FOREVER, SECOND, get, hand_to, join, others, set, status, trio, two_and_a_witness,
    until_leader, until_logged, until_settled, until_voters,
};

fn slow() -> Spec {
    Spec { sync: Duration::from_millis(400), ..Spec::default() }
}

#[test]
fn a_cluster_elects_serves_and_hands_over() {
    Sim::test(|sim| {
        sim.cluster(3, &slow());
        let load = Load::start(sim, &[1, 2, 3]);
        let old = until_leader(sim);
        sim.crash(old);
        load.wait_for(10);
        sim.start(old);
        until_settled(sim);
        let next = NodeId(others(until_leader(sim))[0]);
        assert_eq!(sim.client(&[1, 2, 3]).session().transfer(Some(next)), Ok(next));
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn a_leader_that_depends_on_its_witness_stays() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &slow());
        let load = Load::start(sim, &[1, 2]);
        sim.crash(3 - until_leader(sim));
        load.wait_for(5);
        let leader = until_leader(sim);
        let term = status(sim, leader).term;
        load.wait_for(40);
        assert_eq!(status(sim, leader).term, term);
        load.check(&[leader]);
    });
}

#[test]
fn two_slow_servers_and_a_witness_keep_two_copies() {
    for seed in 0..8 {
        let outcome = Sim::run(seed, Trace::On, |sim| {
            two_and_a_witness(sim, &slow());
            // A new data directory takes several syncs, during which a server may count as gone.
            set(sim, "key", "first");
            let losses = || [1, 2].map(|id| sim.log(id).matches("for gone").count());
            let before = losses();
            hand_to(sim, 3 - until_leader(sim));
            let load = Load::start(sim, &[1, 2]);
            load.wait_for(200);
            assert_eq!(losses(), before);
            load.check(&[1, 2]);
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_slow_server_whose_disk_hangs_is_left_behind() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &slow());
        let (load, leader) = (Load::start(sim, &[1, 2]), until_leader(sim));
        load.wait_for(5);
        let began = sim.now();
        sim.hang_disk(3 - leader, FOREVER);
        until_logged(sim, leader, "for gone");
        assert!(sim.now() < began + 2 * SECOND, "it took {:?}", sim.now().saturating_sub(began));
        load.wait_for(10);
        load.check(&[leader]);
    });
}

/// With two servers, the change cannot commit without the leader's copy.
#[test]
fn a_leader_whose_disk_hangs_hands_over_during_a_membership_change() {
    for is_joint in [false, true] {
        Sim::test(move |sim| {
            two_and_a_witness(sim, &Spec::default());
            let (load, leader) = (Load::start(sim, &[1, 2]), until_leader(sim));
            until_logged(sim, join(sim, leader, false), "has caught up");
            sim.hang_disk(leader, FOREVER);
            let change = if is_joint { coracle::Change::Promote } else { coracle::Change::Remove };
            // The outcome is unknown to a client whose leader changes.
            _ = sim.client(&[leader]).session().change_members(change(NodeId(4)));
            load.wait_for(10);
            assert_ne!(until_leader(sim), leader);
            until_voters(sim, if is_joint { &[1, 2, 3, 4] } else { &[1, 2, 3] });
            load.check(&[3 - leader]);
        });
    }
}

#[test]
fn a_leader_whose_own_disk_is_slow_stays_and_serves() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec::default());
        hand_to(sim, 1);
        let (load, term) = (Load::start(sim, &[1, 2, 3]), status(sim, 1).term);
        // Longer than an election timeout, but too short for a handover.
        sim.configure(1, |spec| spec.sync = Duration::from_millis(700));
        load.wait_for(40);
        let busy = status(sim, 1);
        assert!(busy.durable < busy.commit, "the followers commit without its disk");
        sim.until("its disk has caught up", || status(sim, 1).durable >= busy.last.index);
        assert_eq!((sim.leader(), status(sim, 1).term), (Some(1), term));
        load.check(&[1, 2, 3]);
    });
}

/// Writes queue up faster than the log's next segment is allocated.
#[test]
fn a_leader_with_syncs_of_a_second_and_a_half_serves_and_does_not_call_its_disk_full() {
    for seed in 0..4 {
        let outcome = Sim::run(seed, Trace::On, |sim| {
            sim.cluster(3, &Spec::default());
            hand_to(sim, 1);
            let load = Load::start(sim, &[1, 2, 3]);
            sim.configure(1, |spec| spec.sync = Duration::from_millis(1500));
            load.wait_for(40);
            let busy = status(sim, 1);
            assert!(busy.durable < busy.commit, "the followers commit without its disk");
            let watcher = sim.clone();
            sim.spawn(move || {
                loop {
                    assert!(!status(&watcher, 1).is_full, "the status calls it full");
                    watcher.sleep(Duration::from_millis(50));
                }
            });
            load.wait_for(400);
            sim.until("its disk has caught up", || status(sim, 1).durable >= busy.last.index);
            assert!(!sim.log(1).contains("disk is full"));
            load.check(&[1, 2, 3]);
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}

/// Runs `check` on three slow members, whose logs fill faster than they can store snapshots.
fn overloaded(check: fn(&Sim)) {
    for seed in 0..4 {
        let outcome = Sim::run(seed, Trace::Off, move |sim| {
            sim.cluster(3, &Spec { log: (16 << 10, 64), ..slow() });
            for _ in 0..3 {
                let mut client = sim.client(&[1, 2, 3]);
                client.session().limit(FOREVER);
                sim.spawn(move || {
                    loop {
                        client.change(&Change::new().set("long", vec![0; 8000])).unwrap();
                    }
                });
            }
            sim.until("the log is full", || status(sim, until_leader(sim)).counters.log_full > 0);
            check(sim);
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn leadership_does_not_circulate_among_equally_slow_disks() {
    overloaded(|sim| {
        let term = status(sim, until_leader(sim)).term;
        sim.sleep(60 * SECOND);
        assert_eq!(status(sim, until_leader(sim)).term, term);
    });
}

#[test]
fn a_recruit_catches_up_although_snapshots_follow_each_other() {
    overloaded(|sim| {
        let entry = Entry::Joins { via: vec![1, 2, 3], is_voter: true };
        sim.start(sim.install(Spec { entry, ..sim.spec(1) }));
        until_voters(sim, &[1, 2, 3, 4]);
    });
}

#[test]
fn long_commands_leave_room_for_short_ones() {
    overloaded(|sim| {
        let mut client = sim.client(&[1, 2, 3]);
        client.session().limit(10 * SECOND);
        for _ in 0..20 {
            client.change(&Change::new().set("short", [0; 900])).unwrap();
        }
    });
}

#[test]
fn a_disk_that_hangs_during_a_snapshot_is_named() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec { log: (8 << 10, 64), ..slow() });
        let (mut client, change) = (sim.client(&[1]), Change::new().set("key", [0; 900]));
        let world = sim.clone();
        sim.spawn(move || {
            // No entry is waiting for the disk then, and no other fits the log.
            world.until("the log is full", || status(&world, 1).counters.log_full > 0);
            world.hang_disk(1, FOREVER);
        });
        while client.change(&change).is_ok() {}
        assert_eq!(status(sim, 1).durable, status(sim, 1).last.index);
        let hung = Cause::Disk { node: NodeId(1), is_full: false };
        assert_eq!(client.session().cause(), Some(&hung));
    });
}

/// No successor could win without the vote that the leader cannot store.
#[test]
fn a_leader_whose_disk_hangs_keeps_serving_reads_if_a_pending_change_needs_its_vote() {
    for change in [coracle::Change::Remove, coracle::Change::Demote] {
        Sim::test(move |sim| {
            trio(sim);
            let leader = until_leader(sim);
            sim.hang_disk(leader, FOREVER);
            _ = sim.client(&[leader]).session().change_members(change(NodeId(others(leader)[0])));
            sim.sleep(30 * SECOND);
            assert_eq!(get(sim, leader, "key").as_deref(), Some("first"));
        });
    }
}

#[test]
fn a_leader_of_two_serves_reads_while_its_disk_hangs_and_writes_afterwards() {
    Sim::test(|sim| {
        sim.cluster(2, &Spec::default());
        set(sim, "key", "first");
        let leader = until_leader(sim);
        sim.hang_disk(leader, 40 * SECOND);
        sim.client(&[leader]).change(&Change::new().set("other", "")).unwrap_err();
        assert_eq!(get(sim, leader, "key").as_deref(), Some("first"));
        sim.sleep(40 * SECOND);
        set(sim, "key", "second");
    });
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_although_it_reaches_only_one_follower() {
    Sim::test(|sim| {
        trio(sim);
        let leader = until_leader(sim);
        let [near, far] = others(leader);
        sim.cut_one_way(leader, far);
        sim.cut_one_way(far, leader);
        sim.hang_disk(leader, FOREVER);
        set(sim, "key", "second");
        assert_eq!(until_leader(sim), near);
    });
}

/// A follower acknowledges entries only after its sync, but answers read rounds at once.
#[test]
fn a_leader_learns_not_to_retransmit_while_its_followers_sync() {
    for (sync, reads) in [(2, 0), (2, 10), (10, 0), (10, 10)] {
        Sim::test(move |sim| {
            sim.cluster(3, &Spec { sync: Duration::from_millis(sync), ..Spec::default() });
            let leader = until_leader(sim);
            let mut client = sim.client(&[leader]);
            let [before, after] = [20, 100].map(|commands| {
                for _ in 0..commands {
                    client.change(&Change::new().set("key", "value")).unwrap();
                    (0..reads).for_each(|_| drop(client.value("key").unwrap()));
                }
                status(sim, leader).counters.retransmissions
            });
            assert!(after - before <= 10, "{} with syncs of {sync} ms", after - before);
        });
    }
}
