//! Simulated devices: a network that loses datagrams, files that lose unsynced writes, and a queue
//! of events in virtual time. All their faults come from one seed.
//!
//! This is a part of `coracle-testing`, and its interface may change in any release.
#![forbid(unsafe_code)]
#![allow(
    clippy::cast_possible_truncation,
    reason = "draws are below bounds that fit, and places are numbers of a few digits"
)]

pub mod chance;
#[cfg(feature = "files")]
pub mod files;
pub mod network;
pub mod queue;
