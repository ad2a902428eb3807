//! More reads at once than one round of a member has time for.

use std::sync::{Arc, Mutex};

use coracle_product::{Sim, Spec};
use coracle_server::internal::HandleInternals;

use crate::{SECOND, set, until_leader};

#[test]
fn reads_beyond_the_budget_of_a_round_are_answered_in_later_ones() {
    Sim::test(|sim| {
        // Every budget of such a member is spent at its first check, after eight answers.
        sim.cluster(3, &Spec { has_slow_commands: true, ..Spec::default() });
        set(sim, "key", "first");
        let leader = until_leader(sim);
        let handle = sim.handle(leader).unwrap();
        // Each read sends a request, which the member handles in its next round.
        let rounds = Arc::new(Mutex::new(Vec::new()));
        let read = |_| {
            let (handle, rounds) = (handle.clone(), Arc::clone(&rounds));
            handle.clone().begin_read(move |_| {
                rounds.lock().unwrap().push("read");
                drop(handle.begin_look(move |_| rounds.lock().unwrap().push("look")));
            })
        };
        let reads: Vec<_> = (0..100).map(read).collect();
        sim.serve_handles(leader);
        sim.sleep(SECOND / 100);
        assert_eq!(rounds.lock().unwrap().iter().position(|it| *it == "look"), Some(8));
        assert!(reads.into_iter().all(|read| read.wait().is_ok()));
    });
}
