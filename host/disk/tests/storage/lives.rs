//! A node that holds no entry begins anew as another life of itself, in the same directory.

use coracle::{Epoch, HardState, Incarnation, Index, Term};
use coracle_disk::{Batch, Medium};
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{Chance, open};

fn life(incarnation: u64, epoch: u64) -> HardState {
    let (incarnation, epoch) = (Incarnation(incarnation), Epoch(epoch));
    HardState { incarnation, epoch, term: Term(epoch.0.min(1)), ..HardState::default() }
}

/// A blank life joins an epoch that dies before an entry of it comes; the next one joins another
/// epoch, and gets an entry. Says how far it got.
fn live(medium: &mut Medium<Fake>) -> usize {
    let steps = [
        (life(9, 0), Vec::new()),
        (life(9, 4), Vec::new()),
        (life(10, 0), Vec::new()),
        (life(10, 5), vec![(Index(1), vec![2, 0, 1, 0])]),
    ];
    let written = |(hard, runs)| medium.write(&Batch { hard: Some(hard), runs }).is_ok();
    steps.into_iter().map(written).take_while(|is_written| *is_written).count()
}

#[test]
fn a_node_that_began_anew_as_another_life_starts_again() {
    let files = Fake::default();
    assert_eq!(live(&mut open(&files).unwrap().0), 4);
    let recovered = open(&files).unwrap().1;
    assert_eq!((recovered.hard, recovered.last.index), (Some(life(10, 5)), Index(1)));
    for step in 0..files.steps() {
        let files = Fake::default();
        files.die_at(step);
        let done = open(&files).map_or(0, |(mut medium, _)| live(&mut medium));
        // What was confirmed last, or what comes next; between two lives there is nothing.
        let possible: &[Option<HardState>] = match done {
            0 => &[None, Some(life(9, 0))],
            1 => &[Some(life(9, 0)), Some(life(9, 4))],
            2 => &[Some(life(9, 4)), None, Some(life(10, 0))],
            _ => &[Some(life(10, 0)), Some(life(10, 5))],
        };
        for seed in 0..20 {
            let left = files.after_crash(&mut Chance::seed_from_u64(seed));
            let (_, recovered) = open(&left).unwrap_or_else(|error| panic!("{step}: {error}"));
            assert!(possible.contains(&recovered.hard), "{step}, {seed}: {:?}", recovered.hard);
        }
    }
}

#[test]
fn a_life_that_holds_an_entry_is_replaced_by_no_other() {
    let files = Fake::default();
    let (mut medium, _) = open(&files).unwrap();
    assert_eq!(live(&mut medium), 4);
    assert!(medium.write(&Batch { hard: Some(life(11, 0)), runs: Vec::new() }).is_err());
    let recovered = open(&files).unwrap().1;
    assert_eq!((recovered.hard, recovered.last.index), (Some(life(10, 5)), Index(1)));
}
