//! Code shared by all boards. Each board has its own binary in `src/bin`.
#![no_std]
#![forbid(unsafe_code)]

pub mod lamp;
pub mod member;
pub mod network;
pub mod settings;
