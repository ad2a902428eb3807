//! Real processes with a network between them that loses, doubles, delays, reorders and cuts.

mod addresses;
mod adversary;
mod book;
mod changes;
mod chaos;
mod cluster;
mod flood;
mod hold;
mod loss;
mod moving;
mod namespace;
mod narrow;
#[allow(dead_code, reason = "it is shared with the other tests of processes")]
#[path = "../processes/process.rs"]
mod process;
mod soak;
mod upgrade;
