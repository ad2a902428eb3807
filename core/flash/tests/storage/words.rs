//! Flash that was written with another word size.

use coracle_flash::{Flash, FlashError, LastRecord, LayoutError, Ring};

use crate::nor::{Fault, Nor};
use crate::record::record;
use crate::script::{IDENTITY, State, act, layout, script};

const CHANGED: FlashError<Fault> = FlashError::Layout(LayoutError::Changed);

/// The same bytes behind a driver with words of `TO` bytes.
fn convert<const FROM: usize, const TO: usize>(chip: &Nor<1, FROM, 256>) -> Nor<1, TO, 256> {
    let other = Nor::new(chip.erases().len());
    other.overwrite(&chip.bytes());
    other
}

/// Opens a ring with words of `TO` bytes after each step, and returns the refusals. A ring that
/// opens must be whole.
fn refusals<const FROM: usize, const TO: usize>(copies: u32) -> Vec<FlashError<Fault>> {
    let ring = Ring::new(layout(256), copies * layout(256).bytes());
    let (chip, mut state) = (Nor::<1, FROM, 256>::new(49), State::default());
    let mut flash = Flash::open_ring(chip.clone(), ring, IDENTITY).unwrap();
    let mut refusals = Vec::new();
    for (place, step) in script(&state, 4, STEPS).iter().enumerate() {
        act(&mut flash, step).unwrap();
        state = state.after(step);
        let other = convert::<FROM, TO>(&chip);
        match Flash::open_ring(other.clone(), ring, IDENTITY) {
            Ok(mut flash) => assert_eq!(State::of(&mut flash), state, "step {place}"),
            Err(error) => {
                assert_eq!(other.steps(), 0, "step {place}: something was written");
                refusals.push(error);
            }
        }
    }
    refusals
}

const STEPS: usize = 100;

#[test]
fn a_member_refuses_logs_of_another_word_size() {
    for copies in [1, 2] {
        assert_eq!(refusals::<8, 4>(copies), [CHANGED; STEPS]);
        assert_eq!(refusals::<4, 8>(copies), [CHANGED; STEPS]);
    }
}

/// Their heads have the same offset, and only the padding of records differs.
#[test]
fn a_change_between_words_of_up_to_four_bytes_hides_no_record() {
    for refusals in [refusals::<4, 1>(1), refusals::<1, 4>(1)] {
        assert!(refusals.iter().filter(|it| **it == CHANGED).count() > STEPS / 2, "{refusals:?}");
    }
}

#[test]
fn a_witness_refuses_pages_of_another_word_size() {
    fn check<const FROM: usize, const TO: usize>() {
        let chip = Nor::<1, FROM, 256>::new(3);
        let (mut vote, _) = LastRecord::open(chip.clone(), 0..768, IDENTITY).unwrap();
        for number in 1..20 {
            vote.write(&record(number)).unwrap();
            let opened = LastRecord::<_, 56>::open(convert::<FROM, TO>(&chip), 0..768, IDENTITY);
            assert_eq!(opened.err(), Some(CHANGED), "record {number}");
        }
    }
    check::<8, 4>();
    check::<4, 8>();
}
