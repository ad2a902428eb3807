//! Real processes that answer HTTP.

mod access;
mod cluster;
mod integer;
mod keys;
mod live;
mod locks;
mod operating;
mod page;
#[allow(dead_code, reason = "it is shared with the other tests of processes")]
#[path = "../processes/process.rs"]
mod process;
mod script;
mod web;
