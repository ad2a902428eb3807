//! coracle for programs in C and C++, which `docs/embed/c.md` explains.
//!
//! This crate becomes `libcoracle.a`, for `include/coracle.h`. `CMakeLists.txt` builds it. It is the
//! only crate of the core with `unsafe`: it turns pointers into references and calls C's functions. A
//! C program can break Rust's rules only by breaking those in the header.
#![no_std]
#![allow(unsafe_code, reason = "C hands over pointers and functions")]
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
mod errors;
mod event;
mod flash;
mod machine;
mod memory;
mod options;
#[cfg(all(feature = "panic-handler", panic = "abort"))]
mod panic;
mod sized;
mod start;
mod status;
mod store;
mod values;

pub use caller::CallerMemory;
pub use capacities::{
    ADDRESS_BYTES, ANSWER_BYTES, BUILD, COMMAND_BYTES, DATAGRAM_BYTES, FLASH_PAGE_BYTES,
    FLASH_WORD_BYTES, LOG_BYTES, LOG_SLOTS, MEMBERS, PENDING, QUERY_BYTES, RESPONSE_BYTES,
    SESSIONS,
};
pub use errors::Error;
pub use event::{Event, Kind};
pub use flash::FlashOptions;
pub use machine::{SnapshotSink, SnapshotSource};
pub use memory::NodeMemory;
pub use options::Options;
pub use status::Status;
