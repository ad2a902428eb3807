//! The test kit that all suites of real processes share.
#![allow(dead_code, unused_imports, reason = "no suite uses all of it")]

mod clients;
mod cluster;
mod files;
mod notify;
mod process;

pub use clients::*;
pub use cluster::*;
pub use coracle_server::address::loopback;
pub use coracle_udp::ports::*;
pub use coracle_udp::waiting::*;
pub use files::*;
pub use notify::*;
pub use process::*;
