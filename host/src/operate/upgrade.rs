//! `coracle upgrade`: switches a cluster to wide sessions.

use std::io;
use std::process::ExitCode;

use clap::Args;
use coracle::Version;
use coracle_server::internal::SessionInternals;

use crate::operate::confirmation::{self, NOT_CONFIRMED_STATUS};
use crate::operate::member::{ClusterOptions, nothing_happened, report_failure};
use crate::text::print::{complain, give_done, print};

/// Arguments of `coracle upgrade`.
#[derive(Args)]
pub struct UpgradeArguments {
    /// Confirm without being asked
    #[arg(long)]
    yes: bool,
    /// Which servers to ask.
    #[command(flatten)]
    cluster: ClusterOptions,
}

/// Checks the members, asks for confirmation, and switches.
pub fn run(arguments: &UpgradeArguments) -> ExitCode {
    let mut session = match arguments.cluster.session() {
        Ok(session) => session,
        Err(why) => return nothing_happened(&why),
    };
    match session.needs_upgrade() {
        Ok(true) => {}
        Ok(false) => return give_done(&"the cluster has wide sessions already"),
        Err(failure) => return report_failure(failure),
    }
    match if arguments.yes { Ok(true) } else { ask() } {
        // This checks the members again, since the answer may have taken long.
        Ok(true) => session.upgrade().map_or_else(report_failure, |()| give_done(&DONE)),
        Ok(false) => {
            complain(NOT_CONFIRMED);
            ExitCode::from(NOT_CONFIRMED_STATUS)
        }
        Err(why) => nothing_happened(&why),
    }
}

fn ask() -> io::Result<bool> {
    let previous = Version::OLDEST_SUPPORTED;
    print(&format_args!(
        "This switches the cluster to wide sessions, and cannot be undone: no server can go back \
         to {previous}."
    ))?;
    confirmation::ask()
}

const DONE: &str = "upgraded: the cluster has wide sessions";
const NOT_CONFIRMED: &str =
    "not upgraded: not confirmed; nothing happened (--yes confirms without being asked)";
