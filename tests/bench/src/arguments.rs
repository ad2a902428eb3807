//! The command line of a program that measures a core.

use clap::Parser;

use crate::{Mode, Sealing, Setup};

/// Measures the cost of one command for three nodes in one thread, without a network
///
/// Prints one line: processor time and wall-clock time in nanoseconds, allocations, datagrams
/// between the nodes and the bytes in them, each per command (or per tick, or per heartbeat round).
/// Panics unless the three nodes end in the same state.
#[derive(Parser)]
#[command(version)]
pub struct Arguments {
    /// The workload
    mode: Mode,
    /// The length of a command; in the node modes the length of the value that a key is set to
    #[arg(value_parser = clap::value_parser!(u16).range(8..=1024))]
    bytes: u16,
    /// How many commands (or ticks, or heartbeat rounds)
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    operations: u64,
    /// How datagrams are sealed
    #[arg(default_value = "ser")]
    sealing: Sealing,
    /// The largest datagram, in bytes
    #[arg(long, default_value_t = 1200)]
    datagram: u16,
    /// How many commands precede the measurement. Larger indices take more bytes and instructions
    #[arg(long, default_value_t = 1_000_000)]
    after: u64,
}

impl Arguments {
    /// The workload, the settings and the number of operations on this process's command line.
    #[must_use]
    pub fn read() -> (Mode, Setup, u64) {
        let Self { mode, bytes, operations, sealing, datagram, after } = Self::parse();
        (mode, Setup { bytes: usize::from(bytes), datagram, sealing, after }, operations)
    }
}
