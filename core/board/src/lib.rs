//! The hardware-independent part of the witness firmware; see `docs/use/board.md`.
//!
//! A [`Board`] takes serial input, datagrams and the time, and stores its [`Settings`] and its vote
//! in flash. `core/firmware` connects it to a network stack, a serial port and an LED.
#![no_std]
#![forbid(unsafe_code)]
#![deny(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    missing_docs
)]

mod board;
mod command;
mod line;
mod record;
mod seed;
mod settings;
mod silence;
mod status;
mod storage;
mod voter;

pub use board::Board;
pub use seed::seed_from_oscillator;
pub use settings::{FixedAddress, Settings, Wifi};
pub use silence::{Remedy, Silence};
pub use status::{Link, Network};
pub use storage::{Chip, Rating};
