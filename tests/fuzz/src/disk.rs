//! Corrupts a stopped node's directory. A single short change must be detected or harmless. After
//! any other change, reopening must give the same state, and a node that accepts it must hold
//! exactly that.

use std::sync::OnceLock;

use coracle::{Buffers, Checksum, NodeId, Options, Raft, RandomFn, Slot, Ticks, Timing};
use coracle_disk::{Files, Recovered};

use crate::fake::Fake;
use crate::input::Input;
use crate::script::{IDENTITY, Player, State, open, script};

/// The first byte selects a directory. Each change then has a byte for its kind, and a file number.
///
/// # Panics
/// If a change goes undetected, or recovery invents data.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let (files, state) = &directories()[usize::from(input.byte()) % DIRECTORIES];
    let files = files.copy();
    let names = files.list().expect("the names can be read");
    let (mut changes, mut is_short) = (0, true);
    while let Some(kind) = input.next() {
        let name = &names[usize::from(input.byte()) % names.len()];
        let Some(mut bytes) = files.bytes(name) else { continue };
        let at = (input.word() << 8 | usize::from(input.byte())) % (bytes.len() + 1);
        match kind % 4 {
            0 => bytes.truncate(at),
            1 => {
                let run = input.run();
                is_short &= run.len() <= 4;
                let places = bytes.iter_mut().skip(at).zip(run);
                places.for_each(|(byte, change)| *byte ^= change);
            }
            2 => {
                let run = input.run();
                is_short &= run.len() <= 4;
                bytes.iter_mut().skip(at).zip(run).for_each(|(byte, new)| *byte = *new);
            }
            _ => {
                is_short = false;
                bytes = input.run().to_vec();
            }
        }
        files.replace(name, bytes);
        changes += 1;
    }
    let Ok((_, recovered)) = open(&files) else { return };
    let found = State::of(&files, &recovered);
    if changes < 2 && is_short {
        assert_eq!(found, *state, "a change is not noticed");
    }
    let (_, again) = open(&files).expect("what could be read once can be read again");
    assert_eq!(State::of(&files, &again), found, "the second start finds something else");
    start(&recovered);
}

/// Checks that a node either holds exactly the recovered state or refuses it.
fn start(recovered: &Recovered) {
    let options = Options::new(IDENTITY.cluster, IDENTITY.id, Timing::from_heartbeat(Ticks(10)));
    // On the heap, since a test's stack is small.
    let (bytes, slots) =
        (vec![0; 65_536].into_boxed_slice(), vec![Slot::ZERO; 1024].into_boxed_slice());
    let parts = (Buffers::new(bytes, slots), RandomFn(|| 4), Checksum);
    let raft: Result<Raft<_, _, _, 4>, _> =
        recovered.raft(&options, &[NodeId(1), NodeId(2)], parts);
    if let (Ok(mut raft), Some(hard)) = (raft, recovered.hard) {
        assert_eq!((raft.last(), raft.base()), (recovered.last, recovered.base));
        assert!(raft.term() >= hard.term && raft.commit() <= raft.last().index);
        raft.tick(Ticks(1000));
    }
}

/// Directories after runs of different lengths, and what they hold.
fn directories() -> &'static [(Fake, State); DIRECTORIES] {
    static ALL: OnceLock<[(Fake, State); DIRECTORIES]> = OnceLock::new();
    ALL.get_or_init(|| {
        std::array::from_fn(|number| {
            let files = Fake::default();
            let (medium, _) = open(&files).expect("the directory is empty");
            let mut player = Player::new(files.clone(), medium);
            for (step, _) in script(number as u64, 1 + number * 12) {
                player.act(&step).expect("there is room");
            }
            drop(player);
            // Reopening completes any interrupted work.
            drop(open(&files).expect("the directory is whole"));
            let (_, recovered) = open(&files.copy()).expect("the directory is whole");
            let state = State::of(&files, &recovered);
            (files, state)
        })
    })
}

const DIRECTORIES: usize = 8;
