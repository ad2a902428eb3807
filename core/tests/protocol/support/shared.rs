//! The part of the core's test kit that the tests of other packages include by path.
#![allow(dead_code, reason = "no suite uses all of it")]

mod attached;
pub mod board;
pub mod cluster;
pub mod disk;
pub mod network;
pub mod seeded;
pub mod sum;
