//! The C and C++ bindings of coracle; see `docs/embed/c.md`.
//!
//! `CMakeLists.txt` builds this crate into `libcoracle.a`, which implements `include/coracle.h`. It
//! is the core's only library with `unsafe`, which it needs for raw pointers and callbacks. It is
//! sound for any C program that follows the header's rules.
#![no_std]
#![allow(unsafe_code, reason = "C passes raw pointers and callbacks")]
#![deny(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::undocumented_unsafe_blocks,
    clippy::unwrap_used,
    missing_docs,
    unsafe_op_in_unsafe_fn
)]

mod caller;
pub mod calls;
mod capacities;
pub mod client;
mod defines;
mod errors;
mod event;
mod field;
mod flash;
mod guarded;
pub mod keys;
mod machine;
mod member;
mod memory;
mod node_event;
mod options;
#[cfg(all(feature = "panic-handler", panic = "abort"))]
mod panic;
mod sealing;
mod sized;
mod start;
mod status;
mod store;
mod text;
mod values;
pub mod witness;

pub use caller::CallerMemory;
pub use capacities::{
    ADDRESS_BYTES, ANSWER_BYTES, BUILD, COMMAND_BYTES, DATAGRAM_BYTES, FLASH_PAGE_BYTES,
    FLASH_WORD_BYTES, LOG_BYTES, LOG_SLOTS, MEMBERS, PENDING, QUERY_BYTES, RESPONSE_BYTES,
    SESSIONS,
};
pub use errors::{Error, ExtendedError};
pub use event::{Event, Kind};
pub use flash::FlashOptions;
pub use machine::{SnapshotSink, SnapshotSource};
pub use memory::NodeMemory;
pub use options::Options;
pub use sealing::EnvelopeMemory;
pub use status::Status;
