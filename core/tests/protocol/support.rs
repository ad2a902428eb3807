//! Shared by all tests: a cluster, a random number generator and a state machine.

pub mod cluster;
pub mod dice;
pub mod sum;
