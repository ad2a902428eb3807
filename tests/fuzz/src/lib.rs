//! Fuzz targets. Each module's `run` takes arbitrary bytes and panics if a check fails. `fuzz/`
//! runs them under libFuzzer: `FUZZ_TARGETS=cluster tests/run fuzz`.
//!
//! `corpus/` has a file of saved inputs for each target. The fuzzer starts from them, and
//! `tests/corpora.rs` replays them on any toolchain. A line is one input in base64, optionally
//! followed by ` # ` and a comment. To keep an input that has found a bug:
//!
//! ```sh
//! echo "$(base64 --wrap=0 FILE) # what it shows" >>corpus/cluster.txt
//! ```

#![forbid(unsafe_code)]
#![allow(clippy::cast_possible_truncation, reason = "places and lengths are below 2^16 here")]

pub mod authority;
pub mod backup;
pub mod client;
pub mod cluster;
pub mod datagrams;
pub mod disk;
pub mod documents;
pub mod flash;
mod input;
pub mod invitation;
pub mod sealed;
mod snapshot;
pub mod transaction;

// The program exports nothing, so its parsers are included as source. They look for these two
// modules at the crate's root.
#[allow(dead_code, reason = "only the parser of transactions is used")]
#[path = "../../../host/src/system"]
mod system {
    pub mod lines;
}
#[allow(dead_code, unused_imports, reason = "only the parser of transactions is used")]
#[path = "../../../host/src/text"]
mod text {
    pub mod commands;
}

use coracle_devices::files as fake;
use coracle_kit::disk_script as script;
use coracle_kit::flash::{nor, script as flash_script};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// Every target, by its name.
pub const TARGETS: [(&str, Target); 11] = [
    ("authority", authority::run),
    ("backup", backup::run),
    ("client", client::run),
    ("cluster", cluster::run),
    ("datagrams", datagrams::run),
    ("disk", disk::run),
    ("documents", documents::run),
    ("flash", flash::run),
    ("invitation", invitation::run),
    ("sealed", sealed::run),
    ("transaction", transaction::run),
];
