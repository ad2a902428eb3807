//! The images in `rings/`, of a board that keeps a sum in its flash.

use std::fs;
use std::mem::MaybeUninit;
use std::ops::RangeInclusive;

use coracle::rand_core::UnwrapErr;
use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Full, Node, NodeId, Options, Platform, Sink, Source,
    StateMachine, Ticks, Timing,
};
use coracle_flash::{Flash, Layout, Ring, Wear};
use coracle_promises::Chip;
use getrandom::SysRng;

use crate::samples::{record, samples};

#[test]
fn a_board_resumes_from_the_ring_of_every_release() {
    for image in samples("rings") {
        let name = image.to_str().unwrap();
        let kind = KINDS.iter().rfind(|kind| name.ends_with(kind.ending)).unwrap();
        resumes(&Chip::new(fs::read(&image).unwrap(), kind.worn), kind);
    }
}

#[test]
fn a_board_resumes_from_a_ring_of_this_version() {
    for kind in &KINDS {
        let blank = vec![0xff; (LAYOUT.offset + kind.copies * LAYOUT_BYTES) as usize];
        let chip = Chip::new(blank, kind.worn);
        let wear = add(&chip, kind, 1..=COMMANDS);
        assert!(wear.erases() > 1, "it has not gone round: {wear:?}");
        assert!(wear.failures() as usize >= kind.worn.len(), "{wear:?}");
        record("rings", kind.ending, &chip.bytes());
        resumes(&chip, kind);
    }
}

fn resumes(chip: &Chip, kind: &Kind) {
    assert!(kind.worn.iter().all(|worn| chip.bytes()[*worn as usize] == Chip::WORN));
    // The second start reads what this version has added.
    for round in 1..=2 {
        add(chip, kind, round * COMMANDS + 1..=(round + 1) * COMMANDS);
    }
}

/// Starts a board that has added all smaller numbers, adds these, and cuts its power.
fn add(chip: &Chip, kind: &Kind, numbers: RangeInclusive<u64>) -> Wear {
    let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
    let parts = (Array::zeroed(), UnwrapErr(SysRng), Checksum);
    let flash = (chip.clone(), Ring::new(LAYOUT, kind.copies * LAYOUT_BYTES));
    let (mut place, mut buffer) = (MaybeUninit::uninit(), [0; 1200]);
    let members = (&options, &[][..]);
    let node: &mut Node<Board, 4, 4, 4> =
        Flash::start_node_in_ring(&mut place, flash, members, parts, Sum::default, &mut buffer)
            .unwrap();
    let mut now = 0;
    // A write that needs erased pages takes several turns.
    let mut settle = |node: &mut Node<Board, 4, 4, 4>, turns| {
        for _ in 0..turns {
            now += 1;
            node.tell_time(Ticks(now));
            while node.poll(&mut buffer).unwrap().is_some() {}
        }
    };
    settle(node, 1000);
    for number in numbers.clone() {
        node.propose(&number).unwrap();
        settle(node, 10);
    }
    assert_eq!(node.machine().0, (1..=*numbers.end()).sum::<u64>());
    node.storage().wear()
}

struct Board;

impl Platform for Board {
    type Memory = Array<2048, 64>;
    type Random = UnwrapErr<SysRng>;
    type Seal = Checksum;
    type Storage = Flash<Chip>;
    type Machine = Sum;
    type Address = u32;
}

#[derive(Default)]
struct Sum(u64);

impl StateMachine for Sum {
    type Command<'a> = u64;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, more: u64) -> u64 {
        self.0 += more;
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// A kind of image.
struct Kind {
    ending: &'static str,
    copies: u32,
    /// The addresses of bytes that do not erase.
    worn: &'static [u32],
}

const KINDS: [Kind; 3] = [
    Kind { ending: ".bin", copies: 3, worn: &[] },
    Kind { ending: "-single.bin", copies: 1, worn: &[] },
    // In the first log and the first area of the second copy.
    Kind {
        ending: "-worn.bin",
        copies: 3,
        worn: &[SECOND_COPY + 2000, SECOND_COPY + 2 * LAYOUT.log_bytes + 500],
    },
];
const LAYOUT: Layout =
    Layout { offset: 1024, log_bytes: 4096, snapshot_bytes: 1024, memory_bytes: 2048 };
const LAYOUT_BYTES: u32 = 2 * (LAYOUT.log_bytes + LAYOUT.snapshot_bytes);
const SECOND_COPY: u32 = LAYOUT.offset + LAYOUT_BYTES;
/// Enough to go round the ring more than once.
const COMMANDS: u64 = 500;
