//! The Rust programs of the latest release's manual. Each module names its page.
//!
//! They use only the names that the manual shows. Tests replace their arguments, their input and
//! their ports. `README.md` says when they may change.

mod boards;
mod database;
mod locks;
mod loss;
mod machine;
mod member;
mod protocol;
mod readmes;
mod service;
mod storage;

use coracle_udp::ports::free_port;

fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// A list of this many members.
fn free_members(count: u32) -> String {
    (1..=count).map(|id| format!("{id}={}", free_address())).collect::<Vec<_>>().join(",")
}
