//! Helpers that the tests of several packages share.
#![cfg_attr(not(feature = "std"), no_std)]

#[cfg(feature = "std")]
pub mod allocations;
#[cfg(feature = "std")]
pub mod built;
#[cfg(feature = "disk")]
pub mod disk_script;
#[cfg(feature = "flash")]
pub mod flash;
#[cfg(feature = "std")]
pub mod nodes;
pub mod seeded;
