//! The test kit: a platform, a state machine, a random generator, a cluster and its clients.

pub mod board;
pub mod client;
pub mod cluster;
pub mod dice;
pub mod sum;
