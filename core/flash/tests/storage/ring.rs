//! Rings, the report of wear, and erasing ahead.

use coracle_flash::{Flash, FlashError, LastRecord, Layout, LayoutError, Ring};

use crate::nor::{Ageing, Nor};
use crate::record::record;
use crate::script::{IDENTITY, State, act, layout, script};

type Chip = Nor<1, 4, 1024>;

/// The pages of one copy.
const COPY: usize = 6;

fn ring(copies: u32) -> Ring {
    Ring::new(layout(1024), copies * layout(1024).bytes() + 1024)
}

/// Runs steps on top of what is stored.
fn play(chip: &Chip, ring: Ring, steps: usize) -> Flash<Chip> {
    let mut flash = Flash::open_ring(chip.clone(), ring, IDENTITY).unwrap();
    let script = script(&State::of(&mut flash), 4, steps);
    script.iter().for_each(|step| act(&mut flash, step).unwrap());
    flash
}

#[test]
fn a_ring_divides_the_wear_reports_it_and_touches_no_other_page() {
    let most = [1, 4].map(|copies| {
        let chip = Chip::new(2 + 4 * COPY);
        let wear = play(&chip, ring(copies), 1000).wear();
        let erases = chip.erases();
        let (inside, behind) = erases[1..].split_at(copies as usize * COPY);
        assert!(erases[0] == 0 && behind.iter().all(|it| *it == 0), "{erases:?}");
        assert!(inside.iter().all(|it| *it > 0), "{erases:?}");
        assert_eq!(wear.erases(), inside[0]);
        inside[0]
    });
    assert_eq!(most[0].div_ceil(4), most[1]);
}

#[test]
fn a_ring_may_grow_at_either_end() {
    for steps in (10..200).step_by(7) {
        let chip = Chip::new(1 + 3 * COPY);
        let middle = Layout { offset: 1024 + layout(1024).bytes(), ..layout(1024) };
        let state = State::of(&mut play(&chip, middle.into(), steps));
        assert_eq!(State::of(&mut play(&chip, ring(3), 0)), state);
        let state = State::of(&mut play(&chip, ring(3), 100));
        assert_eq!(State::of(&mut play(&chip, ring(3), 0)), state);
    }
}

#[test]
fn a_ring_that_has_shrunk_opens_whole_or_says_so() {
    let mut refused = 0;
    for steps in (10..300).step_by(7) {
        let chip = Chip::new(1 + 3 * COPY);
        let state = State::of(&mut play(&chip, ring(3), steps));
        for copies in [1, 2] {
            match Flash::open_ring(chip.copy(), ring(copies), IDENTITY) {
                Err(FlashError::Layout(LayoutError::Changed)) => refused += 1,
                opened => assert_eq!(State::of(&mut opened.unwrap()), state),
            }
        }
    }
    assert!(refused > 10, "{refused}");
}

#[test]
fn a_ring_on_a_chip_that_wakes_up_late_is_never_called_damaged_or_blank() {
    for steps in (10..200).step_by(13) {
        let chip = Chip::new(1 + 3 * COPY);
        let state = State::of(&mut play(&chip, ring(3), steps));
        for count in 1..60 {
            let late = chip.copy();
            late.age(Ageing { failing_reads: 0..count, ..Ageing::default() });
            match Flash::open_ring(late, ring(3), IDENTITY) {
                Err(FlashError::Unreadable(..)) => {}
                opened => assert_eq!(State::of(&mut opened.unwrap()), state),
            }
        }
    }
}

#[test]
fn a_ring_must_fit_and_is_erased_as_a_whole() {
    let mut chip = Chip::new(1 + 2 * COPY);
    for wrong in [ring(0), ring(3), Ring::new(layout(1024), u32::MAX)] {
        let opened = Flash::open_ring(chip.clone(), wrong, IDENTITY);
        assert_eq!(opened.err(), Some(FlashError::Layout(LayoutError::OutOfBounds)));
    }
    play(&chip, ring(2), 200);
    ring(2).erase(&mut chip).unwrap();
    assert!(chip.bytes().iter().all(|byte| *byte == 0xff));
}

type Vote = LastRecord<Chip, 56>;

#[test]
fn the_predicted_life_is_when_the_rated_erases_are_reached() {
    let chip = Chip::new(4);
    let (mut vote, _) = Vote::open(chip.clone(), 0..4096, IDENTITY).unwrap();
    vote.write(&record(1)).unwrap();
    assert_eq!(vote.wear().life(50, 1), None);
    // One write per unit of time.
    (0..600).for_each(|_| vote.write(&record(1)).unwrap());
    let life = vote.wear().life(50, 600).unwrap();
    (0..life).for_each(|_| vote.write(&record(1)).unwrap());
    assert_eq!((chip.erases(), vote.wear().erases()), (vec![50; 4], 50));
    assert_eq!(vote.wear().life(50, 600 + life), Some(0));
    assert_eq!(vote.wear().life(u32::MAX, u64::MAX), Some(u64::MAX));
}

#[test]
fn after_erasing_ahead_half_a_page_of_writes_needs_no_erase() {
    let chip = Chip::new(2);
    let open = || Vote::open(chip.clone(), 0..2048, IDENTITY).unwrap();
    let erases = || chip.erases().iter().sum::<u64>();
    open().0.erase_ahead().unwrap();
    assert_eq!(erases(), 0, "nothing is stored yet");
    for writes in 1..40 {
        let (mut vote, _) = open();
        (1..=writes).for_each(|number| vote.write(&record(number)).unwrap());
        if writes % 2 == 0 {
            vote = open().0;
        }
        vote.erase_ahead().unwrap();
        let before = erases();
        vote.erase_ahead().unwrap();
        assert_eq!(open().1, Some(record(writes)));
        (0..Vote::records_per_page() / 2).for_each(|_| vote.write(&record(0)).unwrap());
        assert_eq!(erases(), before, "after {writes} writes");
    }
}
