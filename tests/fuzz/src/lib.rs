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

// The fake files, fake flash and their contents come from the storages' own tests.
#[allow(dead_code, reason = "the storages' own tests use the rest")]
#[path = "../../../core/flash/tests/storage/script.rs"]
mod flash_script;
#[allow(dead_code, reason = "the storages' own tests use the rest")]
#[path = "../../../core/flash/tests/storage/nor.rs"]
mod nor;
#[allow(dead_code, reason = "the storages' own tests use the rest")]
#[path = "../../../host/disk/tests/storage/script.rs"]
mod script;

use coracle_devices::files as fake;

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
