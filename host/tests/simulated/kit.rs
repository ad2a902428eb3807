//! The test kit of the suites with real processes, on the simulated system.
#![allow(dead_code, unused_imports, reason = "no suite uses all of it")]

// The same source, compiled against the simulated `os` and the functions below.
#[path = "../kit"]
mod shared {
    use super::*;

    pub mod clients;
    pub mod cluster;
    pub mod console;
    pub mod durable;
    pub mod files;
    pub mod machine;
    pub mod pages;
    pub mod process;
    pub mod prompt;
    pub mod witness;
}

use std::cell::Cell;
use std::time::Duration;

pub use coracle_server::internal::address::loopback;
pub use coracle_udp::waiting::PATIENCE;
pub use shared::clients::*;
pub use shared::cluster::*;
pub use shared::durable::*;
pub use shared::files::*;
pub use shared::process::*;
pub use shared::witness::*;
pub use shared::{console, machine, pages, prompt};

use crate::os::process::Command;
pub use crate::os::process::{children as children_of, has_ended};
pub use crate::os::send_signal as signal_process;
use crate::os::{self, Instant, thread};

/// The program under test, which is the only one that can run here.
pub const CORACLE: &str = "coracle";

/// A name that is too long for the resolver to ask a name server about.
pub const UNKNOWN_NAME: &str = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx";

fn command(program: &str) -> Command {
    os::process::install(CORACLE, crate::run_command_line);
    Command::new(program)
}

/// Returns the first of `count` consecutive ports. Each test has its own network.
pub fn free_range(count: u16) -> u16 {
    thread_local!(static NEXT: Cell<u16> = const { Cell::new(20_001) });
    NEXT.replace(NEXT.get() + count)
}

pub fn free_port() -> u16 {
    free_range(1)
}

pub fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| free_port())
}

/// Polls until `find` returns a value, for at most [`PATIENCE`].
pub fn awaited<T>(mut find: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        match find() {
            None if start.elapsed() < PATIENCE => {
                thread::sleep((start.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE));
            }
            found => return found,
        }
    }
}

pub fn eventually(mut holds: impl FnMut() -> bool) -> bool {
    awaited(|| holds().then_some(())).is_some()
}

#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(eventually(holds), "never: {what}");
}

const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(250);
