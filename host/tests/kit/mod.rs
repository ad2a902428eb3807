//! The test kit that all suites of real processes share.
#![allow(dead_code, unused_imports, reason = "no suite uses all of it")]

mod clients;
mod cluster;
pub mod console;
mod durable;
mod files;
pub mod machine;
#[cfg(linux)]
pub mod namespace;
#[cfg(linux)]
mod notify;
pub mod pages;
mod process;
pub mod prompt;
pub mod relayed;
mod system;
#[cfg(linux)]
pub mod terminal;
#[cfg(feature = "http")]
pub mod tls;
mod witness;

use std as os;

pub use clients::*;
pub use cluster::*;
pub use coracle_server::internal::address::loopback;
pub use coracle_udp::ports::*;
pub use coracle_udp::waiting::*;
pub use durable::*;
pub use files::*;
#[cfg(linux)]
pub use notify::*;
pub use process::*;
pub use system::*;
pub use witness::*;
