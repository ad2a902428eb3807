//! A slice of the seeds, and their determinism. The suite `batches` runs more.

use coracle_sim::batch::{AtFailure, Batch, run_all, run_one};
use coracle_sim::dimensions::Choice;
use coracle_sim::run::{Trace, run};

#[test]
fn the_first_seeds_break_no_invariant() {
    let batch = run_all((0, 50), &Choice::default(), AtFailure::Stop, |_| {});
    assert!(batch.failures.is_empty(), "{:?}: cargo sim --seed N", batch.failures);
    assert!(batch.counts.times("clients: commands applied") > 0);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 1000..1010 {
        let (first, second) = (run_default(seed), run_default(seed));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.counts, second.counts, "seed {seed}");
    }
}

#[test]
fn two_seeds_give_two_runs() {
    assert_ne!(run_default(1).hash, run_default(2).hash);
}

#[test]
fn a_trace_changes_nothing() {
    let traced = run(3, Trace::On);
    assert_eq!(traced.hash, run(3, Trace::Off).hash);
}

fn run_default(seed: u64) -> Batch {
    run_one(seed, &Choice::default())
}
