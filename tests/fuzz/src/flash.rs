//! Corrupts a stopped node's flash. A single short change must be detected or harmless. After any
//! other change, a node that starts from the flash must be able to write normally.

use std::sync::Mutex;

use coracle_flash::Flash;

use crate::flash_script::{IDENTITY, State, act, layout, script};
use crate::input::Input;
use crate::nor::Nor;

type Chip = Nor<1, 4, 256>;

/// The first byte selects the initial contents. Each change then has an offset and its bytes.
///
/// # Panics
/// If a change goes undetected, or later writes go wrong.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let (written, state) = image(usize::from(input.byte()) % IMAGES);
    let mut bytes = written;
    let (mut changes, mut is_short) = (0, true);
    while let Some(kind) = input.next() {
        let at = input.word() % bytes.len();
        let run = input.run();
        // A mark is decided by half of its bits, so a whole corrupt word may hide what follows it.
        is_short &= run.len() <= 1;
        for (byte, change) in bytes.iter_mut().skip(at).zip(run) {
            *byte = if kind % 2 == 0 { *byte ^ change } else { *change };
        }
        changes += 1;
    }
    let chip = Chip::new(PAGES);
    chip.overwrite(&bytes);
    let Ok(mut flash) = Flash::open(chip.clone(), layout(256), IDENTITY) else { return };
    let found = State::of(&mut flash);
    if changes < 2 && is_short {
        assert_eq!(found, state, "a change is not noticed");
    }
    if found != state {
        // The script cannot continue a different history.
        return;
    }
    let mut state = found;
    for step in script(&state, changes, 3) {
        act(&mut flash, &step).expect("it goes on");
        state = state.after(&step);
    }
    drop(flash);
    let mut flash = Flash::open(chip, layout(256), IDENTITY).expect("it starts again");
    assert_eq!(State::of(&mut flash), state, "something is lost");
}

/// The flash contents after runs of different lengths.
fn image(number: usize) -> (Vec<u8>, State) {
    static ALL: Mutex<Vec<(Vec<u8>, State)>> = Mutex::new(Vec::new());
    let mut all = ALL.lock().expect("nobody has panicked there");
    while all.len() <= number {
        let chip = Chip::new(PAGES);
        let mut flash = Flash::open(chip.clone(), layout(256), IDENTITY).expect("it is empty");
        let mut state = State::default();
        for step in script(&state, all.len() as u64, 1 + all.len() * 12) {
            act(&mut flash, &step).expect("there is room");
            state = state.after(&step);
        }
        all.push((chip.bytes(), state));
    }
    all[number].clone()
}

const IMAGES: usize = 8;
const PAGES: usize = 32;
