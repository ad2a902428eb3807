//! `coracle resume`: lets a node run again that has stopped for a restored or recovered cluster.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use coracle_server::Keyring;
use coracle_server::address::server;
use coracle_server::internal::{Lineage, SessionInternals, Superseded};

use crate::settings::config_file::{self, ConfigFile};
use crate::settings::key;
use crate::setup::start_own_node;
use crate::text::print::complain;

/// Arguments of `coracle resume`.
#[derive(Args)]
pub struct ResumeArguments {
    /// Data directory of the node [default: that of this machine, whose node is started]
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Go on although the other cluster still runs, so that both serve
    #[arg(long)]
    ignore_running: bool,
}

/// Lets the node run again.
///
/// # Errors
/// If the other cluster still runs, the directory cannot be changed, or the node does not start.
pub fn run(arguments: &ResumeArguments) -> io::Result<()> {
    let (directory, file) = match &arguments.directory {
        Some(directory) => (directory, None),
        None => config_file::require().map(|file| (&file.data_dir, Some(file)))?,
    };
    if let Some(successor) = Lineage::read(directory)?.superseded
        && !arguments.ignore_running
    {
        file.map_or(Ok(()), ConfigFile::adopt)?;
        check_stopped(successor)?;
    }
    if !coracle_server::resume(directory)? {
        complain("The node has not stopped for another cluster; nothing was changed.");
        return Ok(());
    }
    complain("The node can run again, and will not stop for that cluster. Keep that one stopped.");
    file.map_or(Ok(()), start_own_node)
}

fn check_stopped(Superseded { epoch, at, key: used }: Superseded) -> io::Result<()> {
    let statuses = key::session(&[server(at)])?.statuses_at([at], ANSWER_LIMIT);
    if statuses.iter().any(|(_, status)| status.epoch == epoch) {
        return Err(io::Error::other(format!(
            "the other cluster still runs at {at}, so both would serve: stop its nodes, or pass \
             --ignore-running; nothing was changed"
        )));
    }
    // It ignores a question with a wrong key, so its silence would prove nothing.
    (used == key::keys().map_or(0, Keyring::fingerprint)).ok_or_else(|| {
        let advice = if used == 0 { "use no key" } else { "pass the --key-file that the node had" };
        io::Error::other(format!(
            "cannot tell whether the other cluster still runs at {at}: {advice}, or pass \
             --ignore-running once that cluster is stopped; nothing was changed"
        ))
    })
}

const ANSWER_LIMIT: Duration = Duration::from_secs(1);
