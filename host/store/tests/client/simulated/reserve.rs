//! Locks can be taken in a store that applications have filled.

use coracle_store::lock::LockStatus;
use coracle_store::{Change, Client, Refusal, Store, StoreError};

use super::world::{CAPACITY, Cluster, Machine};
use super::{SECOND, SPAN, contender, drive, token};

with_both_stores!(
    a_lock_changes_hands_in_a_store_without_room_for_keys_or_bytes,
    a_lock_is_taken_although_applications_hold_all_leases,
    the_reserve_holds_the_marker_and_seven_places,
);

/// Sets keys until the store refuses one.
fn fill(client: &mut Client, value_bytes: usize) -> Refusal {
    let refusal = (0..100).find_map(|key| {
        match client.change(&Change::new().set(format!("{key:02}"), vec![0; value_bytes])) {
            Err(StoreError::Refused(refusal)) => Some(refusal),
            applied => applied.map(|_| None).unwrap(),
        }
    });
    refusal.unwrap()
}

fn a_lock_changes_hands_in_a_store_without_room_for_keys_or_bytes<M: Machine>() {
    for (value_bytes, refusal) in [(0, Refusal::TooManyKeys), (250, Refusal::OutOfSpace)] {
        let cluster = Cluster::<M>::of_servers([3; 3]);
        let mut client = cluster.client();
        assert_eq!(fill(&mut client, value_bytes), refusal);
        let mut last = None;
        for _ in 0..3 {
            let mut holder = contender(&cluster, "db");
            drive(&cluster, &mut [&mut holder], SECOND);
            assert!(token(&holder) > last, "{:?}", holder.stand());
            last = token(&holder);
            // The reserve survives a snapshot.
            let follower = (cluster.world().leader() + 1) % 3;
            cluster.world().restart(follower);
            cluster.world().pass(SECOND);
            cluster.world().rotate_leader();
            assert_eq!(client.lines(None).unwrap()[0].places[0].token, last.unwrap());
            holder.leave();
            while holder.step().is_some() {}
            assert_eq!(fill(&mut client, value_bytes), refusal);
        }
    }
}

fn a_lock_is_taken_although_applications_hold_all_leases<M: Machine>() {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    let mut client = cluster.client();
    for _ in 0..CAPACITY.keys {
        client.lease(100 * SPAN).unwrap();
    }
    let mut holder = contender(&cluster, "db");
    drive(&cluster, &mut [&mut holder], 2 * SPAN);
    assert!(token(&holder).is_some(), "{:?}", holder.stand());
    assert_eq!(client.lease(SPAN), Err(StoreError::Refused(Refusal::TooManyLeases)));
}

fn the_reserve_holds_the_marker_and_seven_places<M: Machine>() {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    fill(&mut cluster.client(), 0);
    let mut drivers = Vec::new();
    for name in 0..8 {
        drivers.push(contender(&cluster, &name.to_string()));
        drive(&cluster, &mut drivers.iter_mut().collect::<Vec<_>>(), SECOND);
    }
    assert_eq!(drivers.iter().filter_map(token).count(), 7);
    assert_eq!(drivers[7].stand(), LockStatus::Refused(Refusal::TooManyKeys));
}

#[test]
fn beside_a_member_without_level_3_a_full_store_refuses_locks_on_all_members() {
    let cluster = Cluster::<Store>::of_servers([3, 3, 2]);
    while cluster.world().leader() != 0 {
        cluster.world().rotate_leader();
    }
    fill(&mut cluster.client(), 0);
    let mut holder = contender(&cluster, "db");
    drive(&cluster, &mut [&mut holder], SPAN);
    assert_eq!(holder.stand(), LockStatus::Refused(Refusal::TooManyKeys));
    assert_eq!(cluster.world().level(), 2);
    for place in 0..3 {
        assert_eq!(cluster.world().node(place).machine().len() as u64, CAPACITY.keys);
    }
    cluster.world().levels = [3; 3];
    cluster.world().restart(2);
    drive(&cluster, &mut [&mut holder], 2 * SPAN);
    assert!(token(&holder).is_some(), "{:?}", holder.stand());
}
