//! Watches show each change with its own value, and survive history that did not concern them.

use coracle_product::{Sim, Spec};
use coracle_store::{Change, Content, EventKind};

use crate::{SECOND, hand_to, set, status, trio, two_and_a_witness, until_settled};

#[test]
fn each_change_of_a_transaction_has_its_own_long_value() {
    Sim::test(|sim| {
        trio(sim);
        let mut client = sim.client(&[1, 2, 3]);
        let mut watch = client.watch("k", true, None).unwrap();
        // More changes than one answer has.
        let values: Vec<_> =
            (0..40).map(|number| vec![number; 400 + 40 * usize::from(number % 2)]).collect();
        let change = values.iter().fold(Change::new(), |change, it| change.set("k", it.clone()));
        client.change(&change.delete("k")).unwrap();
        for what in values
            .into_iter()
            .map(|it| EventKind::Set(Content::Whole(it)))
            .chain([EventKind::Deleted])
        {
            assert_eq!(watch.next().unwrap().unwrap().what, what);
        }
    });
}

#[test]
fn a_watcher_of_a_quiet_key_moves_to_a_server_that_has_caught_up_by_a_snapshot() {
    for is_set in [true, false] {
        Sim::test(move |sim| {
            two_and_a_witness(
                sim,
                &Spec { log: (16 << 10, 64), sync: SECOND / 5000, ..Spec::default() },
            );
            hand_to(sim, 1);
            sim.client(&[1]).need_versions().unwrap();
            if is_set {
                set(sim, "quiet", "first");
            }
            let mut watch = sim.client(&[1, 2]).watch("quiet", false, None).unwrap();
            let watcher = sim.spawn(move || {
                let event = watch.next().unwrap().unwrap();
                assert_eq!(event.what, EventKind::Set(Content::Whole(b"second".to_vec())));
            });
            sim.stop(2);
            // Snapshots follow each other faster than the watcher asks.
            for _ in 0..4 {
                sim.client(&[1]).change(&Change::new().set("other", [0; 20_000])).unwrap();
            }
            sim.start(2);
            until_settled(sim);
            assert!(status(sim, 2).counters.snapshots_installed > 0);
            sim.sleep(SECOND / 4);
            sim.kill(1);
            set(sim, "quiet", "second");
            sim.join(watcher);
        });
    }
}
