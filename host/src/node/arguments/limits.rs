//! Capacity and read lease options of a node.

use std::str::FromStr;

use clap::Args;
use coracle::{Lease, TableLimits};
use coracle_machines::store::Capacity;
use coracle_server::internal::limits::{MAX_COMMAND_BYTES, MAX_PENDING, MAX_SESSIONS};
use coracle_server::{Server, ThreadMachine};

use crate::settings::sizes::{LogArguments, STORE_KEYS, parse_buffer_size, parse_size};

/// Capacity options.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Limits")]
pub struct LimitArguments {
    #[command(flatten)]
    log: LogArguments,
    /// Maximum bytes that a follower was sent and has not stored yet
    #[arg(long, value_name = "BYTES", default_value = "4MiB", value_parser = parse_buffer_size)]
    window: usize,
    /// Maximum size of a command or an answer, up to 64MiB. For commands the leader's setting applies
    #[arg(long, value_name = "BYTES", default_value = "1088KiB", value_parser = parse_command_size)]
    pub command_bytes: usize,
    /// Maximum snapshot datagrams per heartbeat [default: as many as the network carries]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    snapshot_chunks: Option<u16>,
    /// Maximum client sessions; the least recently used one is evicted. The leader's setting
    /// applies
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 1024,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_SESSIONS))
    )]
    sessions: u16,
    /// Maximum pending client requests at this node; further clients are told to retry
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = MAX_PENDING,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_PENDING))
    )]
    pending: u16,
    /// Maximum keys in the store. The leader's setting applies
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = STORE_KEYS,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    store_keys: u64,
    /// Maximum size of the store: keys, values and four bytes per key. The leader's setting applies
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_size)]
    store_bytes: u64,
    /// Memory for this node's history in etcd's API [default: by --store-bytes, and at most 128MiB
    /// until the first compaction]
    ///
    /// The history keeps 65,536 changes or 16MiB in any case.
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub history_bytes: Option<u64>,
    /// Let the leader answer reads without contacting a majority. Use it on every node that may
    /// lead, and never on virtual machines that may be paused
    ///
    /// The lease relies on the node's clock, which keeps running during sleep. A virtual machine's
    /// clock stops while it is paused or migrated. No --clock-drift covers that, and reads could be
    /// stale.
    #[arg(long, requires = "clock_drift", help_heading = "Read leases")]
    lease: bool,
    /// Maximum rate error of any node's clock, such as 0.1%, or 8.4% with chrony; a worse clock can
    /// make reads stale
    ///
    /// Include slewing by a time service. By default chrony slews by up to 8.3%.
    #[arg(long, value_name = "PERCENT", requires = "lease", help_heading = "Read leases")]
    clock_drift: Option<Drift>,
}

impl LimitArguments {
    /// Applies these options.
    pub fn apply<M: ThreadMachine>(&self, server: Server<M>) -> Server<M> {
        let server = server
            .log(self.log.log_bytes, self.log.log_entries)
            .window(self.window)
            .command_bytes(self.command_bytes)
            .snapshot_chunks(self.snapshot_chunks.unwrap_or(u16::MAX))
            .tables(self.tables());
        match self.clock_drift.filter(|_| self.lease) {
            Some(Drift(drift_permille)) => server.lease(Lease { drift_permille }),
            None => server,
        }
    }

    /// The capacity of the store.
    pub const fn capacity(&self) -> Capacity {
        Capacity { keys: self.store_keys, bytes: self.store_bytes }
    }

    /// The limits of the session and request tables.
    pub fn tables(&self) -> TableLimits {
        TableLimits { sessions: usize::from(self.sessions), pending: usize::from(self.pending) }
    }
}

fn parse_command_size(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(parse_size(text)?).ok().filter(|bytes| *bytes <= MAX_COMMAND_BYTES);
    bytes
        .ok_or_else(|| format!("{text} is more than the maximum of {}MiB", MAX_COMMAND_BYTES >> 20))
}

/// A clock drift in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drift(u16);

impl FromStr for Drift {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not a clock drift: write 0.1% to 50%");
        let number = text.strip_suffix('%').ok_or_else(invalid)?;
        let (whole, tenth) = number.split_once('.').unwrap_or((number, "0"));
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(whole) || !is_number(tenth) || tenth.len() != 1 {
            return Err(invalid());
        }
        let whole: u16 = whole.parse().map_err(|_| invalid())?;
        let tenth: u16 = tenth.parse().map_err(|_| invalid())?;
        let permille = whole.checked_mul(10).and_then(|whole| whole.checked_add(tenth));
        let permille = permille.filter(|permille| (1..=500).contains(permille));
        permille.map(Self).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drift_is_a_percentage() {
        assert_eq!("0.1%".parse(), Ok(Drift(1)));
        assert_eq!("2%".parse(), Ok(Drift(20)));
        assert_eq!("50.0%".parse(), Ok(Drift(500)));
        for invalid in ["0%", "0.0%", "50.1%", "1", "%", "0.01%", "-1%", "1.%"] {
            assert!(invalid.parse::<Drift>().is_err(), "{invalid}");
        }
    }
}
