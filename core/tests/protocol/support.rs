//! The test kit: a platform, a state machine, a random generator, clusters and their clients.

pub mod board;
pub mod client;
pub mod cluster;
pub mod dice;
pub mod sum;
pub mod trio;
