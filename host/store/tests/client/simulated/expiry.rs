//! Leases and TTLs expire within their bounds, and never early.

use std::time::Duration;

use coracle_server::internal::Transport;
use coracle_store::{Change, Client, Life, Store};

use super::world::{Cluster, Machine};
use super::{SECOND, SPAN, contender, drive, token};

with_both_stores!(
    an_abandoned_lease_expires_however_often_the_leader_changes,
    a_renewed_lease_lasts_its_span_through_leader_changes_and_restarts,
    a_holder_keeps_its_lock_while_the_leader_changes,
    no_renewal_is_answered_that_would_outlast_the_limit,
    one_leader_change_restarts_a_lease_for_one_span_only,
    renewals_stop_writing_once_the_leader_stays,
    a_ttl_counts_down_in_an_idle_cluster,
    a_ttl_runs_on_when_restarted_followers_take_over,
    a_ttl_runs_on_when_all_nodes_keep_restarting,
);

fn exists(client: &mut Client) -> bool {
    client.value("key").unwrap().is_some()
}

/// Repeats `meanwhile` until the key is gone, and returns how long that took.
fn lifetime<M: Machine>(cluster: &Cluster<M>, mut meanwhile: impl FnMut()) -> Duration {
    let (start, mut client) = (cluster.now(), cluster.client());
    while exists(&mut client) {
        meanwhile();
        assert!(cluster.now() < start + 20 * SPAN, "the key never expires");
    }
    cluster.now().saturating_sub(start)
}

fn leased<M: Machine>() -> (Cluster<M>, Client, coracle_store::LeaseId) {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    let mut client = cluster.client();
    let lease = client.lease(SPAN).unwrap();
    client.change(&Change::new().set_under("key", "", lease)).unwrap();
    (cluster, client, lease)
}

fn an_abandoned_lease_expires_however_often_the_leader_changes<M: Machine>() {
    for term in [SECOND / 20, SECOND, 9 * SECOND] {
        let (cluster, ..) = leased::<M>();
        let mut change_at = cluster.now() + term;
        let lifetime = lifetime(&cluster, || {
            cluster.world().pass(SECOND / 20);
            if cluster.now() >= change_at {
                cluster.world().rotate_leader();
                change_at += term;
            }
        });
        let bound = term + SPAN * 3 / 2 + SECOND / 2;
        assert!((SPAN..bound).contains(&lifetime), "{lifetime:?} with terms of {term:?}");
    }
}

fn a_renewed_lease_lasts_its_span_through_leader_changes_and_restarts<M: Machine>() {
    // The renewal comes before, within and after the time in which the limit covers it.
    for delay in [0, 2, 3, 6, 9] {
        let (cluster, mut client, lease) = leased::<M>();
        cluster.world().rotate_leader();
        cluster.world().pass(SECOND * delay);
        assert!(client.renew(lease).unwrap().is_some());
        let lifetime = lifetime(&cluster, || {
            let mut world = cluster.world();
            world.rotate_leader();
            let next = (world.leader() + 1) % 3;
            world.restart(next);
            world.pass(SECOND / 2);
        });
        assert!((SPAN..2 * SPAN).contains(&lifetime), "{lifetime:?} after {delay} s");
    }
}

fn a_holder_keeps_its_lock_while_the_leader_changes<M: Machine>() {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    let mut holder = contender(&cluster, "db");
    drive(&cluster, &mut [&mut holder], SECOND);
    let first = token(&holder).unwrap();
    for _ in 0..150 {
        cluster.world().rotate_leader();
        drive(&cluster, &mut [&mut holder], SECOND / 5);
        assert_eq!(token(&holder), Some(first));
    }
}

fn no_renewal_is_answered_that_would_outlast_the_limit<M: Machine>() {
    let (cluster, mut client, lease) = leased::<M>();
    cluster.world().rotate_leader();
    cluster.world().pass(SPAN * 9 / 10);
    // By the time of the answer, the next leader must have the confirmation: this one dies.
    assert!(client.renew(lease).unwrap().is_some());
    let leader = cluster.world().leader();
    cluster.world().nodes.stop(leader);
    let lifetime = lifetime(&cluster, || cluster.world().pass(SECOND / 10));
    assert!(lifetime >= SPAN, "{lifetime:?}");
}

fn one_leader_change_restarts_a_lease_for_one_span_only<M: Machine>() {
    let (cluster, ..) = leased::<M>();
    cluster.world().pass(SPAN / 2);
    cluster.world().rotate_leader();
    let lifetime = lifetime(&cluster, || cluster.world().pass(SECOND / 10));
    assert!(lifetime.abs_diff(SPAN) < SECOND / 4, "{lifetime:?}");
}

fn renewals_stop_writing_once_the_leader_stays<M: Machine>() {
    let (cluster, mut client, lease) = leased::<M>();
    cluster.world().rotate_leader();
    let mut last_entry_after_renewal = || {
        assert!(client.renew(lease).unwrap().is_some());
        let mut world = cluster.world();
        world.pass(SPAN / 5);
        world.node(0).raft().last()
    };
    let last = last_entry_after_renewal();
    (0..10).for_each(|_| assert_eq!(last_entry_after_renewal(), last));
}

fn with_ttl<M: Machine>(ttl: Duration) -> Cluster<M> {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    cluster.client().change(&Change::new().set_for("key", "", ttl)).unwrap();
    cluster
}

fn a_ttl_counts_down_in_an_idle_cluster<M: Machine>() {
    let cluster = with_ttl::<M>(100 * SECOND);
    for seconds in (90..100).rev() {
        cluster.world().pass(SECOND);
        let Life::Span(left) = cluster.client().read("key").unwrap().unwrap().life else {
            panic!("no TTL")
        };
        // The deadline allows 1 % for drift.
        assert!(left.abs_diff(seconds * 1000 + 1000) < 400, "{left} ms at {seconds} s");
    }
}

fn a_ttl_runs_on_when_restarted_followers_take_over<M: Machine>() {
    let ttl = 60 * SECOND;
    let cluster = with_ttl::<M>(ttl);
    let lifetime = lifetime(&cluster, || {
        let mut world = cluster.world();
        world.pass(SECOND * 7 / 4);
        let next = (world.leader() + 1) % 3;
        world.restart(next);
        world.pass(SECOND / 4);
        world.rotate_leader();
    });
    assert!((ttl..ttl + 5 * SECOND).contains(&lifetime), "{lifetime:?}");
}

fn a_ttl_runs_on_when_all_nodes_keep_restarting<M: Machine>() {
    let ttl = 60 * SECOND;
    let cluster = with_ttl::<M>(ttl);
    let lifetime = lifetime(&cluster, || {
        let mut world = cluster.world();
        (0..3).for_each(|place| world.restart(place));
        world.pass(5 * SECOND);
    });
    assert!((ttl..2 * ttl).contains(&lifetime), "{lifetime:?}");
}

#[test]
fn leases_expire_beside_a_member_without_level_3_which_is_reached_once_it_is_upgraded() {
    let cluster = Cluster::<Store>::of_servers([3, 3, 2]);
    while cluster.world().leader() != 0 {
        cluster.world().rotate_leader();
    }
    let mut client = cluster.client();
    let lease = client.lease(SPAN).unwrap();
    client.change(&Change::new().set_under("key", "", lease)).unwrap();
    cluster.world().rotate_leader();
    assert!(client.renew(lease).unwrap().is_some());
    let lifetime = lifetime(&cluster, || cluster.world().pass(SECOND / 10));
    assert!(lifetime.abs_diff(SPAN) < SECOND / 4, "{lifetime:?}");
    let upgrade = cluster.world().node(1).status().upgrade.unwrap();
    assert_eq!((upgrade.level, upgrade.waits_for), (2, None));

    cluster.world().levels = [3; 3];
    cluster.world().restart(2);
    cluster.world().pass(SECOND);
    assert_eq!(cluster.world().level(), 2, "nothing needs level 3 yet");
    client.lease(SPAN).unwrap();
    cluster.world().pass(SECOND);
    assert_eq!(cluster.world().level(), 3);
}
