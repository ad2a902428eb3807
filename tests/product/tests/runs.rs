//! Some runs, for each change.

use coracle_product::locks::run::run;

#[test]
fn the_same_seed_gives_the_same_run() {
    let both = [0, 1].map(|_| run(1, false).expect("nothing is wrong"));
    let [one, other] = both.map(|report| (report.times, report.counts.events));
    assert_eq!(one, other);
}
