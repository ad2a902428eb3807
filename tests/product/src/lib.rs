//! The product in virtual time.

#![forbid(unsafe_code)]

pub mod clock;
pub mod locks;
