//! Limits of a node that can be set on the command line, and reads under a lease.

use std::str::FromStr;

use clap::Args;
use coracle::{Lease, MIN_LOG_SLOTS, TableLimits};
use coracle_machines::store::Capacity;
use coracle_server::limits::{MAX_PENDING, MAX_SESSIONS};
use coracle_server::{Server, ThreadMachine};

use crate::timing::Profile;

/// What a node may hold and send.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Limits")]
pub struct LimitArguments {
    /// Size of the in-memory log; older entries are replaced by a snapshot
    #[arg(long, value_name = "BYTES", default_value = "16MiB", value_parser = parse_bytes)]
    log_bytes: usize,
    /// Maximum entries in the in-memory log; a power of two
    #[arg(long, value_name = "COUNT", default_value_t = 1 << 19, value_parser = parse_entries)]
    log_entries: usize,
    /// Maximum unacknowledged bytes per follower
    #[arg(long, value_name = "BYTES", default_value = "64KiB", value_parser = parse_bytes)]
    window: usize,
    /// Maximum snapshot datagrams per heartbeat [default: 256; 1280 for wan, 2560 for quiet]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    snapshot_chunks: Option<u16>,
    /// Maximum client sessions; the least recently used one is evicted. The leader's setting
    /// applies. Older versions support at most 2048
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
        default_value_t = 1 << 20,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    store_keys: u64,
    /// Maximum size of the store: keys, values and four bytes per key. The leader's setting applies
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_store_bytes)]
    store_bytes: u64,
    /// Let the leader answer reads without contacting a majority. Use it on every node that may
    /// lead, and never on virtual machines that may be paused
    ///
    /// The lease relies on the node's clock. On Linux that keeps running during sleep; elsewhere,
    /// disable sleep. A virtual machine's clock stops while it is paused or migrated. No
    /// --clock-drift covers that, and reads could be stale.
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
    /// The server with these limits, and the usual ones for such links.
    pub fn apply<M: ThreadMachine>(&self, server: Server<M>, profile: Profile) -> Server<M> {
        let server = server
            .log(self.log_bytes, self.log_entries)
            .window(self.window)
            .snapshot_chunks(self.snapshot_chunks.unwrap_or(profile.snapshot_chunks()))
            .tables(self.tables());
        match self.clock_drift.filter(|_| self.lease) {
            Some(Drift(drift_permille)) => server.lease(Lease { drift_permille }),
            None => server,
        }
    }

    /// How much the store may hold.
    pub const fn capacity(&self) -> Capacity {
        Capacity { keys: self.store_keys, bytes: self.store_bytes }
    }

    /// How much a node uses of its tables.
    pub fn tables(&self) -> TableLimits {
        TableLimits { sessions: usize::from(self.sessions), pending: usize::from(self.pending) }
    }
}

/// A part of a whole, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drift(u16);

impl FromStr for Drift {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a clock drift: write 0.1% to 50%");
        let number = text.strip_suffix('%').ok_or_else(wrong)?;
        let (whole, tenth) = number.split_once('.').unwrap_or((number, "0"));
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(whole) || !is_number(tenth) || tenth.len() != 1 {
            return Err(wrong());
        }
        let whole: u16 = whole.parse().map_err(|_| wrong())?;
        let tenth: u16 = tenth.parse().map_err(|_| wrong())?;
        let permille = whole.checked_mul(10).and_then(|whole| whole.checked_add(tenth));
        let permille = permille.filter(|permille| (1..=500).contains(permille));
        permille.map(Self).ok_or_else(wrong)
    }
}

/// A number of bytes, with a unit or without.
fn parse_size(text: &str) -> Result<usize, String> {
    let wrong = || format!("{text:?} is not a number of bytes: write 65536, 64KiB or 16MiB");
    let at = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(at);
    let factor = match unit {
        "" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return Err(wrong()),
    };
    let number: usize = number.parse().map_err(|_| wrong())?;
    number.checked_mul(factor).ok_or_else(wrong)
}

fn parse_store_bytes(text: &str) -> Result<u64, String> {
    parse_size(text).map(|bytes| bytes as u64)
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    let bytes = parse_size(text)?;
    if !(LEAST_BYTES..=MOST_BYTES).contains(&bytes) {
        return Err(format!(
            "{text} is out of range: it must be from {LEAST_BYTES} bytes to {} MiB",
            MOST_BYTES >> 20
        ));
    }
    Ok(bytes)
}

fn parse_entries(text: &str) -> Result<usize, String> {
    let count: usize = text.parse().map_err(|_| format!("{text:?} is not a number of entries"))?;
    if !count.is_power_of_two() || !(MIN_LOG_SLOTS..=MOST_ENTRIES).contains(&count) {
        return Err(format!(
            "{count} is not a power of two from {MIN_LOG_SLOTS} to {MOST_ENTRIES}"
        ));
    }
    Ok(count)
}

/// An entry takes at most a quarter of the log, and the largest key with the largest value must
/// fit.
const LEAST_BYTES: usize = 8 << 10;
const MOST_BYTES: usize = 2048 << 20;
const MOST_ENTRIES: usize = 1 << 28;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_have_units_and_borders() {
        assert_eq!(parse_bytes("8KiB"), Ok(8 << 10));
        assert_eq!(parse_bytes("8192"), Ok(8 << 10));
        assert_eq!(parse_bytes("2048MiB"), Ok(2048 << 20));
        for wrong in ["8191", "2049MiB", "", "KiB", "-1", "1.5MiB", "16MB", "99999999999999999999"]
        {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn entries_are_a_power_of_two() {
        assert_eq!(parse_entries("16"), Ok(16));
        assert_eq!(parse_entries("268435456"), Ok(MOST_ENTRIES));
        for wrong in ["8", "17", "536870912", "", "x"] {
            assert!(parse_entries(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_drift_is_a_percentage() {
        assert_eq!("0.1%".parse(), Ok(Drift(1)));
        assert_eq!("2%".parse(), Ok(Drift(20)));
        assert_eq!("50.0%".parse(), Ok(Drift(500)));
        for wrong in ["0%", "0.0%", "50.1%", "1", "%", "0.01%", "-1%", "1.%"] {
            assert!(wrong.parse::<Drift>().is_err(), "{wrong}");
        }
    }
}
