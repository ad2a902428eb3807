//! Options for the HTTP version of raft-homework.

use clap::Args;

/// Whether the node's integer is served.
#[derive(Args)]
pub struct IntegerArguments {
    /// Serve /add, /sub, /mul and /get on this local HTTP port, instead of reading standard input
    #[arg(
        short = 'p',
        long = "my_http_port",
        value_name = "PORT",
        requires = "port",
        conflicts_with_all = ["controlled", "counted", "witness"],
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub http_port: Option<u16>,
}
