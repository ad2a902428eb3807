//! Fuzz targets. Each module's `run` takes arbitrary bytes and panics if a check fails. `fuzz/`
//! runs them under libFuzzer: `cargo +nightly fuzz run cluster`. `tests/corpora.rs` replays the
//! saved corpora on any toolchain.

#![forbid(unsafe_code)]
#![allow(clippy::cast_possible_truncation, reason = "places and lengths are below 2^16 here")]

pub mod client;
pub mod cluster;
pub mod datagrams;
pub mod disk;
pub mod flash;
mod input;
pub mod sealed;

use coracle_devices::files as fake;
use coracle_kit::disk_script as script;
use coracle_kit::flash::{nor, script as flash_script};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// Every target, by its name.
pub const TARGETS: [(&str, Target); 6] = [
    ("client", client::run),
    ("cluster", cluster::run),
    ("datagrams", datagrams::run),
    ("disk", disk::run),
    ("flash", flash::run),
    ("sealed", sealed::run),
];
