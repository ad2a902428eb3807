//! Measures the cost of one command for three nodes in one thread, without a network: each datagram
//! is encoded into a buffer and handed to its receiver.

mod arguments;
mod callgrind;
mod cluster;
mod command;
mod envelope;
mod figures;
mod mode;
mod node;
mod raft;
mod sealing;
mod setup;

pub use arguments::Arguments;
pub use cluster::{Cluster, IDS, Member, Polled};
pub use command::Digest;
pub use figures::Figures;
pub use mode::{BATCH, Mode, commands, run};
pub use sealing::Sealing;
pub use setup::Setup;
