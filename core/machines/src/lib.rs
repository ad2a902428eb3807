//! `no_std`, allocation-free state machines for coracle: a replicated integer, an adder and
//! key-value stores.
//!
//! [`store::SmallStore`] is the full store of the `coracle` program. [`Machine`] and the
//! [`Command`], [`Query`] and limits at this level implement only its level 1.
//!
//! Limits decide how commands are answered, so all nodes of a cluster must use the same ones, or
//! their states diverge.
#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::as_conversions,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::unwrap_used,
    )
)]

#[cfg(feature = "alloc")]
extern crate alloc;
#[cfg(test)]
extern crate std;

/// Generates the same cases in every run, so that failures are reproducible.
#[cfg(test)]
fn seeded() -> proptest::prelude::ProptestConfig {
    proptest::prelude::ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..Default::default()
    }
}

mod affine;
mod bytes;
mod integer;
#[doc(hidden)]
pub mod internal;
mod key_value;
mod machine;
pub mod store;
mod sum;

pub use affine::Affine;
pub use integer::{Integer, Number, TooLarge};
pub use key_value::{KeyValue, MAX_KEY_BYTES, MAX_VALUE_BYTES, SetError, Slot};
pub use machine::{
    Answer, Command, Key, LIMIT_BYTES, Machine, Query, Refusal, Response, SMALL_ARENA_BYTES,
    SMALL_KEYS, STANDARD_ARENA_BYTES, STANDARD_KEYS, Small, Standard,
};
pub use sum::sum;
