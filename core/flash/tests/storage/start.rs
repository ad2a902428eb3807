//! Starting a node from its flash in one call.

use std::mem::MaybeUninit;

use coracle::{Array, Checksum, NodeId, Options, SetupError, Ticks, Timing};
use coracle_flash::{Flash, FlashError, Identity, Layout, LayoutError, StartError};
use rand_core::SeedableRng;

use crate::node::{Alone, Chip, Count, LAYOUT, PAGES, count_to, lead};
use crate::nor::Fault;
use crate::script::{Chance, IDENTITY};

type Place = MaybeUninit<Alone>;

fn options() -> Options {
    Options::new(IDENTITY.cluster, IDENTITY.id, Timing::from_heartbeat(Ticks(10)))
}

/// Starts a node with these options, and this many bytes of padding in its state.
fn start<'n>(
    place: &'n mut Place,
    (chip, layout): (&Chip, Layout),
    options: &Options,
    ballast: usize,
) -> Result<&'n mut Alone, StartError<Fault>> {
    let parts = (Array::zeroed(), Chance::seed_from_u64(chip.steps()), Checksum);
    let (flash, machine) = ((chip.clone(), layout), || Count(0, ballast));
    Flash::start_node(place, flash, (options, &[]), parts, machine, &mut [0; 512])
}

fn has_snapshot(chip: &Chip) -> Option<bool> {
    let flash = Flash::open(chip.copy(), LAYOUT, IDENTITY).unwrap();
    flash.recovered().map(|found| found.snapshot.is_some())
}

#[test]
fn a_node_starts_from_blank_flash_from_entries_and_from_a_snapshot() {
    let chip = Chip::new(PAGES);
    let mut member = None;
    for (before, after, found) in [(0, 5, None), (5, 300, Some(false)), (300, 301, Some(true))] {
        assert_eq!(has_snapshot(&chip), found);
        let mut place = Place::uninit();
        let node = start(&mut place, (&chip, LAYOUT), &options(), 0).unwrap();
        assert!(*member.get_or_insert(node.raft().member()) == node.raft().member());
        lead(node).unwrap();
        assert_eq!(node.machine().0, before);
        count_to(node, after).unwrap();
    }
}

#[test]
fn the_flash_of_another_node_is_refused() {
    let chip = Chip::new(PAGES);
    let mut place = Place::uninit();
    lead(start(&mut place, (&chip, LAYOUT), &options(), 0).unwrap()).unwrap();
    let other = Options { id: NodeId(9), ..options() };
    let refused = start(&mut place, (&chip, LAYOUT), &other, 0).map(|_| ());
    assert_eq!(refused, Err(StartError::Flash(FlashError::Foreign)));
    let wrong = Options { window_bytes: 0, ..options() };
    let refused = start(&mut place, (&chip, LAYOUT), &wrong, 0).map(|_| ());
    assert_eq!(refused, Err(StartError::Setup(SetupError::Window)));
}

#[test]
fn a_snapshot_of_another_state_machine_is_refused_with_its_address() {
    let chip = Chip::new(PAGES);
    let mut place = Place::uninit();
    let node = start(&mut place, (&chip, LAYOUT), &options(), 0).unwrap();
    lead(node).unwrap();
    count_to(node, 300).unwrap();
    let bytes = chip.bytes();
    let error = start(&mut place, (&chip, LAYOUT), &options(), 1).map(|_| ()).unwrap_err();
    let StartError::Snapshot(at) = error else { panic!("{error}") };
    let areas = LAYOUT.offset + 2 * LAYOUT.log_bytes;
    assert!([areas, areas + LAYOUT.snapshot_bytes].contains(&at), "{at:#x}");
    assert!(error.to_string().contains(&format!("{at:#x}")), "{error}");
    assert!(chip.bytes() == bytes, "nothing was written");
    let node = start(&mut place, (&chip, LAYOUT), &options(), 0).unwrap();
    lead(node).unwrap();
    assert_eq!(node.machine().0, 300);
}

/// A layout that understates this would let the log's flash fill up.
#[test]
fn the_log_must_have_room_for_the_memory_of_the_node() {
    let small = Layout { log_bytes: 2048, memory_bytes: 100, ..LAYOUT };
    let mut place = Place::uninit();
    let refused = start(&mut place, (&Chip::new(PAGES), small), &options(), 0).map(|_| ());
    let Err(StartError::Flash(FlashError::Layout(LayoutError::LogTooSmall(needed)))) = refused
    else {
        panic!("{refused:?}")
    };
    assert!(needed > 2048, "{needed}");
    assert!(
        Flash::open(Chip::new(PAGES), small, Identity::new(IDENTITY.cluster, NodeId(3))).is_ok()
    );
}
