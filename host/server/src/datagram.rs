//! Datagrams on a host: their addresses and checksum, and the hooks that observe them.

mod endpoint;
pub mod filter;
pub mod seal;
pub mod seen;
pub mod traffic;

pub use endpoint::Endpoint;

/// The first byte of a request's padding, where that extends it. The core's own hints are below these.
pub(crate) const STEP: u8 = 0x40;
pub(crate) const HINTS: u8 = 0x41;
pub(crate) const HINTS_AFTER: u8 = 0x42;
