//! The seed from an oscillator.

use std::collections::HashSet;

use coracle_board::seed_from_oscillator;

#[test]
fn samples_are_at_least_ten_microseconds_apart() {
    let mut pauses = Vec::new();
    seed_from_oscillator([0; 8], |pause| {
        pauses.push(pause);
        false
    });
    assert!(pauses.len() >= 4096 && pauses.iter().all(|pause| *pause >= 10));
}

/// XOR folding would cancel a periodic signal, and two flips at the same place.
#[test]
fn the_id_and_every_sample_change_the_seed() {
    let seed = |id: u8, flipped: &[usize]| {
        let mut count = 0..;
        seed_from_oscillator([id; 8], |_| {
            count.next().is_some_and(|at| (at % 2 == 0) != flipped.contains(&at))
        })
    };
    let mut seeds = HashSet::from([seed(0, &[])]);
    assert!(seeds.insert(seed(1, &[])));
    for at in (0..2048).step_by(67) {
        assert!(seeds.insert(seed(0, &[at])) && seeds.insert(seed(0, &[at, at + 2048])), "{at}");
    }
}
