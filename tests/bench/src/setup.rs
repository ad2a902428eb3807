//! The settings of a measured cluster.

use coracle::Ticks;

use crate::sealing::Sealing;

/// Settings shared by the three nodes.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The length of a command, or of the value in a key-value command.
    pub bytes: usize,
    /// The largest datagram, in bytes.
    pub datagram: u16,
    /// The trailer of each datagram.
    pub sealing: Sealing,
    /// The number of commands before the measurement.
    pub after: u64,
}

/// The heartbeat interval, so long that single ticks never reach a timeout.
pub const HEARTBEAT: Ticks = Ticks(1_000_000_000);
