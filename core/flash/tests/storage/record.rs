//! The last of a series of short records survives every power loss and every flipped bit.

use coracle::{ClusterId, NodeId};
use coracle_flash::{Flash, FlashError, Identity, LastRecord, LayoutError};
use embedded_storage::nor_flash::NorFlash;

use crate::nor::{Fault, Nor};
use crate::script::{IDENTITY, State, act, layout, script};

/// The length of a witness's record.
pub type Record = [u8; 56];
type Chip = Nor<1, 4, 256>;
type Store<const READ: usize, const WORD: usize, const PAGE: usize> =
    LastRecord<Nor<READ, WORD, PAGE>, 56>;

/// The number of outcomes tried for a power loss at one step.
const PATTERNS: u64 = 4;

/// A different record for each number, with both zeros and ones.
pub fn record(number: u8) -> Record {
    let mut record = [0; 56];
    record[..8].fill(number);
    record[48..].fill(0xff);
    record
}

/// The `pages` pages after the first.
fn range<const PAGE: usize>(pages: usize) -> std::ops::Range<u32> {
    let page = u32::try_from(PAGE).unwrap();
    page..page * (u32::try_from(pages).unwrap() + 1)
}

#[track_caller]
fn open<const READ: usize, const WORD: usize, const PAGE: usize>(
    chip: &Nor<READ, WORD, PAGE>,
    pages: usize,
) -> (Store<READ, WORD, PAGE>, Option<Record>) {
    LastRecord::open(chip.clone(), range::<PAGE>(pages), IDENTITY).unwrap()
}

/// The stored record, if there is one.
fn look(chip: &Chip, pages: usize) -> Result<Option<Record>, FlashError<Fault>> {
    let store = LastRecord::open(chip.clone(), range::<256>(pages), IDENTITY);
    store.map(|(_, record)| record)
}

/// Writes records with occasional restarts, and checks the result of a power loss at each step. It
/// then continues from that result, and loses power again.
fn crash<const READ: usize, const WORD: usize, const PAGE: usize>(
    chip: &Nor<READ, WORD, PAGE>,
    count: u8,
) {
    let pages = chip.bytes().len() / PAGE - 1;
    let (mut kills, mut kept) = (0, 0);
    let (mut store, mut last) = open(chip, pages);
    assert_eq!(last, None);
    for number in 1..=count {
        if number % 9 == 0 {
            assert_eq!(open(chip, pages).1, last);
            store = open(chip, pages).0;
        }
        chip.watch(PATTERNS);
        store.write(&record(number)).unwrap();
        chip.watch(0);
        for once in chip.take_cuts() {
            once.watch(2);
            let (mut store, found) = open(&once, pages);
            assert!(found == last || found == Some(record(number)), "{number}: {found:?}");
            kept += usize::from(found != last);
            // Once a witness has read a record, later reads return the same one.
            let mut chips = once.take_cuts();
            chips.push(once.copy());
            for chip in chips {
                assert_eq!(open(&chip, pages).1, found, "{number}");
            }
            store.write(&record(200)).unwrap();
            for twice in once.take_cuts() {
                let again = open(&twice, pages).1;
                assert!(again == found || again == Some(record(200)), "{number}: {again:?}");
                kills += 1;
            }
            assert_eq!(open(&once.copy(), pages).1, Some(record(200)), "{number}");
        }
        last = Some(record(number));
    }
    assert!(kills > 1000 && kept > 10, "{kills} {kept}");
}

#[test]
fn no_record_is_lost_wherever_the_power_goes() {
    crash(&Nor::<1, 1, 512>::new(3), 40);
    crash(&Nor::<4, 4, 256>::new(4), 40);
    crash(&Nor::<1, 8, 512>::new(3), 40);
    crash(&Nor::<4, 16, 512>::new(5), 40);
}

#[test]
fn no_record_is_lost_when_torn_words_cannot_be_read() {
    crash(&Nor::<4, 4, 256>::with_ecc(3), 40);
    crash(&Nor::<1, 8, 512>::with_ecc(3), 40);
    crash(&Nor::<8, 16, 512>::with_ecc(4), 40);
    crash(&Nor::<1, 32, 512>::with_ecc(3), 40);
}

/// A chip with this many records written, and the last record.
fn written(count: u8, pages: usize) -> Chip {
    let chip = Chip::new(pages + 1);
    let (mut store, _) = open(&chip, pages);
    (1..=count).for_each(|number| store.write(&record(number)).unwrap());
    chip.copy()
}

/// Flips each bit, or makes its word unreadable, after each of the first records and after a power
/// loss while a page was opened. Only damage to the record, its checksum or its page's header is
/// refused.
#[test]
fn a_damaged_record_is_refused_and_never_replaced_by_an_older_one() {
    let damage = |chip: &Chip, pages: usize, last: Record| {
        assert_eq!(look(&chip.copy(), pages), Ok(Some(last)));
        let mut refused = 0;
        for bit in 0..chip.bytes().len() * 8 {
            let damaged = chip.copy();
            damaged.flip(bit);
            if bit % 32 == 0 {
                damaged.flip(bit);
                damaged.spoil(bit / 8);
            }
            match look(&damaged, pages) {
                Ok(found) => {
                    assert_eq!(found, Some(last), "bit {bit}");
                    // It continues, whichever bit was damaged.
                    let (mut store, _) = open(&damaged, pages);
                    store.write(&record(99)).unwrap();
                    assert_eq!(look(&damaged.copy(), pages), Ok(Some(record(99))), "bit {bit}");
                }
                Err(FlashError::Damaged(_) | FlashError::Unreadable(_, Fault::Unreadable)) => {
                    assert_eq!(damaged.steps(), 0, "bit {bit}: something was written");
                    refused += 1;
                }
                Err(error) => panic!("bit {bit}: {error}"),
            }
        }
        assert_eq!(refused, (56 + 4 + 32) * 8);
    };
    for count in 1..=7 {
        damage(&written(count, 2), 2, record(count));
    }
    damage(&written(12, 3), 3, record(12));
    // The fourth record starts a new page.
    let before = written(3, 2);
    let (mut store, _) = open(&before, 2);
    before.watch(2);
    store.write(&record(4)).unwrap();
    for cut in before.take_cuts() {
        let (_, found) = open(&cut, 2);
        damage(&cut.copy(), 2, found.expect("a record"));
    }
}

/// Half of a mark's bits may be programmed. Its interpretation must not change, even if one flips.
#[test]
fn a_record_whose_mark_was_being_written_is_written_anew() {
    let chip = Chip::new(3);
    let (mut store, _) = open(&chip, 2);
    store.write(&record(1)).unwrap();
    chip.watch(100);
    store.write(&record(2)).unwrap();
    // The second slot in the second of two pages.
    let mark = 256 * 2 + 40 + 64;
    let mut found = [0, 0];
    for cut in chip.take_cuts() {
        let (_, last) = open(&cut, 2);
        let last = last.expect("a record");
        found[usize::from(last == record(2))] += 1;
        for bit in mark * 8..(mark + 4) * 8 {
            let damaged = cut.copy();
            damaged.flip(bit);
            assert_eq!(look(&damaged, 2), Ok(Some(last)), "bit {bit}");
        }
    }
    assert!(found[0] > 80 && found[1] > 100, "{found:?}");
}

/// Cells that leak their charge read as erased again.
#[test]
fn a_record_whose_mark_has_faded_is_not_replaced_by_an_older_one() {
    for count in 1..=7 {
        let (before, chip) = (written(count - 1, 2), written(count, 2));
        let bytes = chip.bytes();
        let at = bytes.windows(56).position(|window| window == record(count)).unwrap();
        // The mark precedes the checksum.
        assert_eq!(bytes[at - 8..at - 4], [0; 4]);
        ((at - 8) * 8..(at - 4) * 8).for_each(|bit| chip.flip(bit));
        assert_ne!(look(&before, 2), Ok(Some(record(count))));
        assert_eq!(look(&chip, 2), Ok(Some(record(count))), "{count} records");
    }
}

/// As when a new firmware gives the records fewer pages, or erases one of them.
#[test]
fn a_lost_page_never_brings_back_an_older_record() {
    let mut refused = 0;
    for count in 1..=20 {
        let chip = written(count, 4);
        let erased = (1..=4).map(|page| {
            let mut left = chip.copy();
            NorFlash::erase(&mut left, page * 256, (page + 1) * 256).unwrap();
            look(&left, 4)
        });
        for found in erased.chain([look(&chip.copy(), 2), look(&chip.copy(), 3)]) {
            match found {
                Err(FlashError::Damaged(_)) => refused += 1,
                found => assert_eq!(found, Ok(Some(record(count))), "{count} records"),
            }
        }
    }
    assert!(refused >= 20, "{refused}");
}

#[test]
fn pages_of_others_are_refused() {
    let chip = written(5, 2);
    let open_as = |identity| LastRecord::<_, 56>::open(chip.clone(), range::<256>(2), identity);
    for other in
        [Identity { id: NodeId(4), ..IDENTITY }, Identity { cluster: ClusterId(6), ..IDENTITY }]
    {
        assert_eq!(open_as(other).err(), Some(FlashError::Foreign));
    }
    let longer = LastRecord::<_, 60>::open(chip.clone(), range::<256>(2), IDENTITY);
    assert_eq!(longer.err(), Some(FlashError::Foreign));
    assert_eq!(chip.steps(), 0);
}

/// An incarnation never changes its kind, even if the firmware is replaced.
#[test]
fn a_witness_and_a_member_refuse_each_others_flash() {
    let (page, pages) = (256, 32);
    for count in 1..=12 {
        let chip = Chip::new(pages);
        let (mut store, _) = open(&chip, 4);
        (1..=count).for_each(|number| store.write(&record(number)).unwrap());
        let steps = chip.steps();
        let member = Flash::open(chip.clone(), layout(page), IDENTITY);
        assert_eq!(member.err(), Some(FlashError::Foreign), "{count} records");
        assert_eq!((chip.steps(), look(&chip, 4)), (steps, Ok(Some(record(count)))));
    }
    for count in 1..=60 {
        let chip = Chip::new(pages);
        let mut member = Flash::open(chip.clone(), layout(page), IDENTITY).unwrap();
        let steps = script(&State::default(), 4, count);
        steps.iter().for_each(|step| act(&mut member, step).unwrap());
        let before = chip.steps();
        for pages in [2, 8, 20] {
            let witness = LastRecord::<_, 56>::open(chip.clone(), range::<256>(pages), IDENTITY);
            assert_eq!(witness.err(), Some(FlashError::Foreign), "{count} steps, {pages} pages");
        }
        assert_eq!(chip.steps(), before);
    }
}

#[test]
fn a_first_start_on_used_flash_may_be_broken_off_twice() {
    let mut kills = 0;
    for seed in 0..20 {
        let chip = Nor::<1, 8, 256>::with_ecc(4);
        chip.fill(seed);
        chip.watch(6);
        open(&chip, 3).0.write(&record(1)).unwrap();
        for once in chip.take_cuts() {
            once.watch(3);
            let (mut store, found) = open(&once, 3);
            assert!(found.is_none_or(|found| found == record(1)), "seed {seed}");
            store.write(&record(2)).unwrap();
            for twice in once.take_cuts() {
                let again = open(&twice, 3).1;
                assert!(again == found || again == Some(record(2)), "seed {seed}: {again:?}");
                kills += 1;
            }
        }
    }
    assert!(kills > 5000, "{kills}");
}

#[test]
fn a_driver_that_fails_is_not_taken_for_unused_flash() {
    let chip = written(5, 2);
    let silent = chip.copy();
    (0..silent.bytes().len()).for_each(|at| silent.spoil(at));
    assert!(matches!(look(&silent, 2), Err(FlashError::Unreadable(_, Fault::Unreadable))));
    assert_eq!(silent.steps(), 0);

    let (mut store, _) = open(&chip, 2);
    chip.die_at(chip.steps() + 2, 1);
    assert_eq!(store.write(&record(6)), Err(FlashError::Driver(Fault::Dead)));
    chip.restore_power();
    assert_eq!(store.write(&record(7)), Err(FlashError::Dead));
    assert_eq!(look(&chip.copy(), 2), Ok(Some(record(5))));
}

/// Writes as many records as fit into 40 pages.
fn wear<const WORD: usize, const PAGE: usize>(a_page_holds: usize) {
    let chip = Nor::<4, WORD, PAGE>::new(5);
    let (mut store, _) = open(&chip, 4);
    for number in 0..a_page_holds * 40 {
        store.write(&record(u8::try_from(number % 251).unwrap())).unwrap();
    }
    // The very first page gets none.
    assert_eq!(chip.erases(), [0, 11, 10, 10, 10], "words of {WORD} bytes");
}

/// docs/embed/boards.md relies on these figures.
#[test]
fn pages_wear_alike() {
    wear::<1, 4096>(63);
    wear::<4, 4096>(63);
    wear::<8, 2048>(27);
    wear::<16, 8192>(101);
    wear::<32, 131_072>(1364);
}

#[test]
fn ranges_that_cannot_be_used_are_refused() {
    let open = |pages| LastRecord::<_, 56>::open(Chip::new(4), pages, IDENTITY).err();
    let refused = |error| Some(FlashError::Layout(error));
    assert_eq!(open(0..512), None);
    assert_eq!(open(8..520), refused(LayoutError::NotAligned));
    assert_eq!(open(512..2048), refused(LayoutError::OutOfBounds));
    for pages in [256..512, 256..256, std::ops::Range { start: 512, end: 0 }] {
        assert_eq!(open(pages), refused(LayoutError::TooFewPages));
    }
    let long = LastRecord::<_, 250>::open(Chip::new(4), 0..512, IDENTITY);
    assert_eq!(long.err(), refused(LayoutError::TooFewPages));

    let zeros = Nor::<1, 4, 256>::erasing_to_zero(4);
    let mut store = LastRecord::<_, 56>::open(zeros, 0..512, IDENTITY).unwrap().0;
    assert_eq!(store.write(&record(1)), Err(FlashError::NotErased(0)));
}

#[test]
fn flash_full_of_anything_is_no_panic() {
    for seed in 0..300 {
        let chip = Chip::new(4);
        chip.fill(seed);
        assert_eq!(look(&chip, 3), Ok(None), "seed {seed}");
    }
}
