//! Code shared by all boards. Each board has two binaries in `src/bin`: the lamp and the witness.
#![no_std]
#![forbid(unsafe_code)]

// The lamp.
pub mod lamp;
pub mod member;
pub mod network;
pub mod settings;

// The witness.
pub mod witness;

// Both.
pub mod arp;
pub mod sockets;
