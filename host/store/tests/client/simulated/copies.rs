//! Two servers that require two copies, and a witness.

use coracle_server::Failure;
use coracle_store::{Change, StoreError};

use super::world::{Cluster, Machine};
use super::{SECOND, SPAN, contender, drive, token};

with_both_stores!(locks_fail_over_with_one_copy_while_other_writes_wait);

fn locks_fail_over_with_one_copy_while_other_writes_wait<M: Machine>() {
    for victim in 0..2 {
        let cluster = Cluster::<M>::with_witness();
        let mut writer = cluster.client();
        writer.change(&Change::new().set("key", "old")).unwrap();
        let (mut first, mut second) = (contender(&cluster, "db"), contender(&cluster, "db"));
        drive(&cluster, &mut [&mut first], SECOND);
        drive(&cluster, &mut [&mut first, &mut second], SECOND);
        let earlier = token(&first).unwrap();

        // The holder dies with its server.
        cluster.world().nodes.stop(victim);
        while token(&first).is_some() {
            assert_eq!(token(&second), None);
            drive(&cluster, &mut [&mut second], SECOND / 100);
        }
        drive(&cluster, &mut [&mut second], SPAN / 2);
        let later = token(&second);
        assert!(later > Some(earlier), "{:?}", second.stand());

        // A contender that starts now needs a session as well.
        second.leave();
        while second.step().is_some() {}
        let mut third = contender(&cluster, "db");
        drive(&cluster, &mut [&mut third], 2 * SPAN);
        assert!(token(&third) > later, "{:?}", third.stand());

        let change = Change::new().set("key", "new");
        assert!(writer.change(&change).is_err());
        assert!(writer.change(&change.clone().delete("\0lock\0db\0")).is_err());
        let refused = cluster.client().change(&change);
        assert!(matches!(refused, Err(StoreError::Failure(Failure::Refused(_)))), "{refused:?}");
        assert_eq!(writer.value("key"), Ok(Some(b"old".to_vec())));
    }
}
