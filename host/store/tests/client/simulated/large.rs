//! Changes that exceed a datagram or delete a prefix, on nodes without long commands.

use coracle_store::{Change, Store, StoreError};

use super::world::{Cluster, Machine};

with_both_stores!(a_long_value_is_refused_and_a_prefix_is_deleted);

fn a_long_value_is_refused_and_a_prefix_is_deleted<M: Machine>() {
    let cluster = Cluster::<M>::of_servers([3; 3]);
    let mut client = cluster.client();
    let long = client.change(&Change::new().set("long", [0; 2000]));
    assert!(matches!(long, Err(StoreError::TooLong { .. })), "{long:?}");
    // Only the last of each key's values stays, so they fit.
    let many = (0..100).fold(Change::new(), |change, it| change.set([b'a', it % 10], [it]));
    client.change(&many.set("b", "1")).unwrap();
    assert_eq!(client.list("a", |_| {}).unwrap().items.len(), 10);
    let deleted = client.change(&Change::new().delete_prefix("a").set("a", "2")).unwrap().deleted;
    assert_eq!(deleted, Some(10));
    for _ in 0..3 {
        cluster.world().rotate_leader();
        assert_eq!(client.list("", |_| {}).unwrap().items.len(), 2);
    }
}

#[test]
fn a_prefix_is_not_deleted_beside_a_member_of_level_2() {
    let cluster = Cluster::<Store>::of_servers([3, 3, 2]);
    let mut client = cluster.client();
    client.change(&Change::new().set("a", "1").set("b", "2")).unwrap();
    assert_eq!(client.change(&Change::new().delete_prefix("a")), Err(StoreError::Unsupported));
    assert_eq!((client.list("", |_| {}).unwrap().items.len(), cluster.world().level()), (2, 2));
}
