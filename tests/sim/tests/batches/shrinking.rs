//! The runs and scenarios that shrinking tries raise no false alarm.

use coracle_sim::chance::Chance;
use coracle_sim::dimensions::Choice;
use coracle_sim::plan::Plan;
use coracle_sim::run::{Trace, run_plan};
use coracle_sim::script::search::play_random;

#[test]
fn scenarios_that_are_made_up_break_nothing_of_a_sound_core() {
    for number in 0..DRAFTS {
        let broken = play_random(&Plan::of(number, &Choice::default()), Chance::new(number, 0));
        assert!(broken.is_none(), "{broken:?}");
    }
}

#[test]
fn whatever_is_left_out_what_must_hold_of_a_run_holds_of_the_rest() {
    let mut choice = Choice::default();
    choice.draw_all();
    for seed in 0..RUNS {
        let chance = &mut Chance::new(seed, 0);
        let often = chance.pick(&[100, 500, 900, 1000]);
        let plan = Plan::of(seed, &choice);
        let numbers = 0..plan.parts().len();
        let omitted = numbers.filter(|_| chance.permille(often)).collect();
        let redraw = chance.below(3);
        let outcome = run_plan(plan.without(&omitted, redraw), Trace::Off);
        assert_eq!(outcome.verdict, Ok(()), "seed {seed} without {omitted:?}, {redraw}");
    }
}

/// Debug builds are slow, so they run fewer.
const RUNS: u64 = if cfg!(debug_assertions) { 100 } else { 20_000 };
const DRAFTS: u64 = if cfg!(debug_assertions) { 100 } else { 5000 };
