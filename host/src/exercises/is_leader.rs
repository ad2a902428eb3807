//! `coracle is-leader`: reports whether a node from a configuration file is the leader.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use coracle::{NodeId, RoleName};
use coracle_server::Failure;
use coracle_server::address::{any_address, server};
use coracle_server::internal::duration;

use crate::settings::key;
use crate::settings::node_list::{Config, parse_number};
use crate::settings::servers::limit;
use crate::text::print::{failed, print};

/// `coracle is-leader`.
#[derive(Args)]
pub struct IsLeaderArguments {
    /// File with one line per node, such as `node0: localhost:18812`
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Number of the node in the file
    #[arg(value_name = "NUMBER", value_parser = parse_number)]
    number: u32,
    /// How long to wait for the answer
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

/// Asks the node.
pub fn run(arguments: &IsLeaderArguments) -> ExitCode {
    match ask(arguments) {
        Ok(answer) => match print(&answer) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => ExitCode::FAILURE,
            Ok(()) | Err(_) => ExitCode::SUCCESS,
        },
        Err(why) => failed(format_args!("error: {why}")),
    }
}

fn ask(arguments: &IsLeaderArguments) -> Result<&'static str, String> {
    let IsLeaderArguments { config, number, timeout } = arguments;
    let number = NodeId(*number);
    let text = |error: io::Error| error.to_string();
    let (name, _) = (Config::read(config).map_err(text)?.split(number))
        .map_err(|why| format!("{}: {why}", config.display()))?;
    let address = any_address(&name).map_err(text)?;
    let mut session = key::session(&[server(address)]).map_err(text)?;
    limit(&mut session, Some(*timeout));
    let status = session.status(0).map_err(Failure::why)?;
    if status.member.id != number {
        let other = status.member.id;
        return Err(format!("the node at {address} is node {other}, not node {number}"));
    }
    Ok(if status.role == RoleName::Leader { "True" } else { "False" })
}
