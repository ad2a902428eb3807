//! Datagrams on a host: their addresses and checksum, and the hooks that observe them.

mod endpoint;
pub mod filter;
pub mod seal;
pub mod seen;
pub mod traffic;

pub use endpoint::Endpoint;
