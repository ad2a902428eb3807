//! Arguments of `coracle cluster`.

use std::path::PathBuf;

use clap::Args;
use coracle_server::internal::limits::MAX_NODES;

use crate::faults::{FAULTS, RandomFaults};
#[cfg(feature = "http")]
use crate::node::http::HttpArguments;
use crate::text::timing::{DurationRange, TimingArguments};

/// `coracle cluster`.
#[derive(Args)]
#[command(
    after_help = "With piped commands, the exit status is 1 if a `check`, an `expect` or an action \
                  such as `kill` has failed, and otherwise 2 if a line is invalid."
)]
pub struct ClusterArguments {
    /// Number of nodes [default: those in --data-dir, or 3]
    #[arg(
        short = 'n',
        long,
        value_name = "COUNT",
        value_parser = clap::value_parser!(u8).range(1..=MAX_NODES as i64)
    )]
    pub nodes: Option<u8>,
    /// First UDP port to try; ports in use are skipped
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 50051,
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub base_port: u16,
    /// Keep the nodes' state in this directory, and resume from it [default: a temporary directory]
    #[arg(long, value_name = "DIR", conflicts_with = "memory")]
    pub data_dir: Option<PathBuf>,
    /// Store nothing, so that a restarted node loses its state
    #[arg(long)]
    pub memory: bool,
    /// Make the last node a witness, which votes but holds no data
    #[arg(long)]
    pub witness: bool,
    /// Encrypt all datagrams with a new key, which is kept in --data-dir if given. Without this or
    /// --key-file, any local program can use the cluster
    #[arg(long)]
    pub sealed: bool,
    /// Range of the nodes' random election timeout [default: 150ms..300ms]
    #[arg(long, value_name = "MIN..MAX", value_parser = election, conflicts_with = "script")]
    pub election: Option<DurationRange>,
    /// Run this chistributed script instead of the prompt, or - for standard input. Its commands
    /// look like `set -n node-1 -k A -v 42`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["memory", "witness"])]
    pub script: Option<PathBuf>,
    /// File that names the nodes for --script, as in `nodes: node-1 node-2 node-3`
    // With the id of the global --config-file, it takes that flag's place here.
    #[arg(
        id = "config_file",
        long = "config",
        alias = "config-file",
        value_name = "FILE",
        requires = "script",
        conflicts_with = "nodes"
    )]
    pub config: Option<PathBuf>,
    /// HTTP.
    #[cfg(feature = "http")]
    #[command(flatten)]
    pub http: HttpArguments,
    #[command(flatten)]
    pub faults: RandomFaults,
    /// Seed that decides which of each node's datagrams the faults strike [default: 0]
    ///
    /// It cannot repeat the timing of the processes, so terms and leaders still differ between
    /// runs. With any of these options, the cluster counts its datagrams and ends with the totals.
    #[arg(long, value_name = "SEED", help_heading = FAULTS)]
    pub seed: Option<u64>,
}

impl ClusterArguments {
    /// The seed, if there are any options for faults.
    pub fn fault_seed(&self) -> Option<u64> {
        self.seed.or(self.faults.are_given().then_some(0))
    }
}

/// Parses an election timeout that the nodes will accept.
fn election(text: &str) -> Result<DurationRange, String> {
    let range = text.parse()?;
    TimingArguments { election: Some(range), ..TimingArguments::default() }.timing()?;
    Ok(range)
}
