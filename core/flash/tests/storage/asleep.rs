//! A chip that is not awake at first, behind a driver that reports no error.

use coracle_flash::{Flash, FlashError, LastRecord, Ring};
use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

use crate::nor::{Fault, Nor};
use crate::record::record;
use crate::script::{IDENTITY, State, act, layout, script};

type Chip = Nor<1, 4, 256>;

/// Returns `level` for a number of reads, and ignores writes and erases until then.
struct Asleep {
    chip: Chip,
    level: u8,
    reads: u32,
}

impl ErrorType for Asleep {
    type Error = Fault;
}

impl ReadNorFlash for Asleep {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, into: &mut [u8]) -> Result<(), Fault> {
        if self.reads == 0 {
            return self.chip.read(at, into);
        }
        self.reads -= 1;
        into.fill(self.level);
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.chip.capacity()
    }
}

impl NorFlash for Asleep {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 256;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Fault> {
        if self.reads == 0 { self.chip.erase(from, to) } else { Ok(()) }
    }

    fn write(&mut self, at: u32, bytes: &[u8]) -> Result<(), Fault> {
        // After an ignored erase, the words may not be blank, which `Nor::write` forbids.
        if self.reads == 0 {
            let mut all = self.chip.bytes();
            all[at as usize..].iter_mut().zip(bytes).for_each(|(to, from)| *to &= from);
            self.chip.overwrite(&all);
        }
        Ok(())
    }
}

fn naps() -> impl Iterator<Item = (u8, u32)> {
    (0..200).flat_map(|reads| [(0, reads), (0xff, reads)])
}

#[test]
fn a_member_never_starts_over_on_a_chip_that_was_asleep() {
    let first = &script(&State::default(), 1, 1)[0];
    for (copies, steps) in [(1, 8), (1, 60), (2, 8), (2, 60), (2, 150)] {
        let (used, ring) = (Chip::new(49), Ring::new(layout(256), copies * layout(256).bytes()));
        let mut flash = Flash::open_ring(used.clone(), ring, IDENTITY).unwrap();
        script(&State::default(), 4, steps).iter().for_each(|it| act(&mut flash, it).unwrap());
        let (state, mut damaged) = (State::of(&mut flash), 0);
        for (level, reads) in naps() {
            let at = format!("{copies} copies, {steps} steps, {reads} reads of {level}");
            let chip = used.copy();
            let opened =
                Flash::open_ring(Asleep { chip: chip.clone(), level, reads }, ring, IDENTITY);
            assert!(reads > 15 || opened.as_ref().is_ok_and(|it| it.recovered().is_some()), "{at}");
            match opened {
                Ok(mut flash) if flash.recovered().is_none() => {
                    assert!(act(&mut flash, first).is_err(), "{at}");
                }
                Ok(mut flash) => assert_eq!(State::of(&mut flash), state, "{at}"),
                Err(_) => {}
            }
            match Flash::open_ring(chip, ring, IDENTITY) {
                // It woke between the last read and the notice, which then hit a snapshot.
                Err(FlashError::Damaged(_)) => damaged += 1,
                opened => assert_eq!(State::of(&mut opened.unwrap()), state, "{at}"),
            }
        }
        assert!(damaged <= 6, "{damaged}");
    }
}

#[test]
fn a_witness_never_starts_over_on_a_chip_that_was_asleep() {
    let used = Chip::new(3);
    for number in 1..=4 {
        LastRecord::open(used.clone(), 0..768, IDENTITY).unwrap().0.write(&record(number)).unwrap();
        let mut damaged = 0;
        for (level, reads) in naps() {
            let at = format!("record {number}, {reads} reads of {level}");
            let chip = used.copy();
            match LastRecord::open(Asleep { chip: chip.clone(), level, reads }, 0..768, IDENTITY) {
                Ok((mut vote, None)) => assert!(vote.write(&record(9)).is_err(), "{at}"),
                Ok((_, found)) => assert_eq!(found, Some(record(number)), "{at}"),
                Err(_) => {}
            }
            match LastRecord::open(chip, 0..768, IDENTITY) {
                // It woke between the last read and the first head.
                Err(FlashError::Damaged(_)) => damaged += 1,
                opened => assert_eq!(opened.unwrap().1, Some(record(number)), "{at}"),
            }
        }
        assert!(damaged <= 3, "{damaged}");
    }
}
