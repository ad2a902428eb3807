//! Which mutant is on. Put into the copy of the workspace by `tests/mutants/run`, as a crate of its own.
#![feature(const_eval_select, core_intrinsics)]
#![allow(
    internal_features,
    reason = "a constant function cannot ask what is on, but a call of it can"
)]

use std::env;
use std::fs::OpenOptions;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

/// The number of the mutant that is on, `LISTING` or `UNKNOWN`.
static ON: AtomicU32 = AtomicU32::new(UNKNOWN);
const UNKNOWN: u32 = u32::MAX;
/// None is on, and each that is reached is written into a file.
const LISTING: u32 = u32::MAX - 1;
static REACHED: [AtomicBool; 1 << 14] = [const { AtomicBool::new(false) }; 1 << 14];

/// Compile-time computations are never mutated.
#[inline(always)]
pub const fn is(mutant: u32) -> bool {
    std::intrinsics::const_eval_select((mutant,), never, is_on)
}

const fn never(_: u32) -> bool {
    false
}

#[inline(always)]
fn is_on(mutant: u32) -> bool {
    let on = ON.load(Relaxed);
    on == mutant || on >= LISTING && ask(mutant)
}

#[cold]
fn ask(mutant: u32) -> bool {
    if ON.load(Relaxed) == UNKNOWN {
        let on = env::var("MUTANT").map_or(0, |number| number.parse().expect("MUTANT is a number"));
        ON.store(on, Relaxed);
    }
    let is_new = || !REACHED[mutant as usize].swap(true, Relaxed);
    if ON.load(Relaxed) == LISTING && is_new() {
        let path = env::var("MUTANTS_REACHED").expect("a file is named");
        let mut file =
            OpenOptions::new().append(true).create(true).open(path).expect("it can be opened");
        file.write_all(format!("{mutant}\n").as_bytes()).expect("it can be written");
    }
    ON.load(Relaxed) == mutant
}
