//! `docs/embed/boards.md`, and the readmes of `coracle-flash` and `coracle-machines`.
//!
//! The part `templates` of `tests/run` compiles the firmware that these pages tell users to copy.

use std::mem::MaybeUninit;

use coracle::rand_core::UnwrapErr;
use coracle::{Array, Checksum, ClusterId, Node, NodeId, Options, Platform, Ticks, Timing};
use coracle_flash::{Flash, FlashError, Identity, Layout, Ring};
use coracle_machines::{Integer, Number};
use coracle_promises::Chip;
use embedded_storage::nor_flash::NorFlash;
use getrandom::SysRng;

use crate::loss::{Command, Tickets};

/// Two logs and two areas for snapshots, in 48 KiB from 0x40000 on.
const LAYOUT: Layout =
    Layout { offset: 0x4_0000, log_bytes: 16 << 10, snapshot_bytes: 8 << 10, memory_bytes: 4096 };

fn open<F: NorFlash>(driver: F) -> Result<Flash<F>, FlashError<F::Error>> {
    Flash::open(driver, LAYOUT, Identity { cluster: ClusterId(7), id: NodeId(1) })
}

#[test]
fn blank_flash_opens() {
    open(blank_chip()).unwrap();
}

#[test]
fn a_member_resumes_from_its_ring() {
    let driver = blank_chip();
    for start in 1..=2 {
        let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
        let (place, buffer) = (&mut MaybeUninit::uninit(), &mut [0; 1200]);
        let (members, machine) = ((&options, &[][..]), Tickets::default);
        let parts = (Array::zeroed(), UnwrapErr(SysRng), Checksum);

        let layout =
            Layout { offset: 0, log_bytes: 12 << 10, snapshot_bytes: 4 << 10, memory_bytes: 4096 };
        let ring = Ring::new(layout, 1 << 20); // 32 copies
        let flash = (driver.clone(), ring);
        let member: &mut Node<Board, 4, 8, 4> =
            Flash::start_node_in_ring(place, flash, members, parts, machine, buffer).unwrap();
        for now in 0..2000 {
            member.tell_time(Ticks(now));
            if now == 1000 {
                member.propose(&Command::Draw).unwrap();
            }
            while member.poll(buffer).unwrap().is_some() {}
        }
        assert_eq!(member.machine().issued, start);
        assert!(!member.storage().is_erasing());
        assert_eq!(member.storage().wear().failures(), 0);
    }
}

#[test]
fn a_number_has_a_sign() {
    let five = Number::<8>::new(Integer::new(false, &[5])).expect("it fits 8 bytes");
    assert!(!five.as_integer().is_negative());
}

/// The other items that these pages name exist.
#[test]
fn witnesses_rings_and_machines_have_their_other_items() {
    use coracle::{WITNESS_RECORD, Witness};
    use coracle_flash::{LastRecord, LayoutError};
    #[expect(unused_imports, reason = "the readme only names them")]
    use coracle_machines::{Affine, store::SmallStore};

    type Voter = Witness<u32, UnwrapErr<SysRng>, Checksum, 4>;
    type Ballot = LastRecord<Chip, WITNESS_RECORD>;
    _ = (Voter::is_spare, Voter::spare_storage, Ballot::erase_ahead, Ballot::wear);
    _ = (Ring::erase::<Chip>, LayoutError::Changed);
}

struct Board;

impl Platform for Board {
    type Memory = Array<4096, 128>;
    type Random = UnwrapErr<SysRng>;
    type Seal = Checksum;
    type Storage = Flash<Chip>;
    type Machine = Tickets;
    type Address = u32;
}

fn blank_chip() -> Chip {
    Chip::new(vec![0xff; 1 << 20], &[])
}
