//! `coracle health`: the state of a whole cluster, as a monitoring plugin reports it.

use std::io;
use std::process::ExitCode;

use clap::Args;
use coracle::NodeId;
use coracle_store::Client;
use coracle_store::health::{Health, Severity, check};

use crate::config_file::adopted_names;
use crate::key;
use crate::print::{complain, delivered, print};
use crate::servers::{ServersArguments, limit};
use crate::timing::Span;

/// Arguments of `coracle health`.
#[derive(Args)]
pub struct HealthArguments {
    #[command(flatten)]
    servers: ServersArguments,
    /// Print one JSON object on one line
    #[arg(long)]
    json: bool,
    /// How long to wait for each answer
    #[arg(long, value_name = "TIME", default_value = "2s")]
    timeout: Span,
}

/// Examines the cluster and prints the result.
pub fn run(arguments: &HealthArguments) -> ExitCode {
    let session = arguments.servers.look_up().and_then(|servers| key::session(&servers));
    let mut session = match session {
        Ok(session) => session,
        Err(error) => return arguments.fail(&error),
    };
    limit(&mut session, Some(arguments.timeout.into()));
    let mut health = check(&mut Client::new(session), arguments.timeout.into());
    let mut names = adopted_names();
    for member in &mut health.members {
        member.name = names.remove(&NodeId(member.id));
    }
    arguments.report(&health)
}

impl HealthArguments {
    /// Reports that the cluster could not be asked.
    pub fn fail(&self, error: &io::Error) -> ExitCode {
        self.report(&Health::unknown(error.to_string()))
    }

    /// Prints a result, and returns its exit status.
    fn report(&self, health: &Health) -> ExitCode {
        let text = if self.json { serde_json::to_string(health) } else { Ok(health.to_string()) };
        match delivered(text.map_err(Into::into).and_then(|text| print(&text))) {
            Ok(()) => health.verdict.status().into(),
            Err(why) => {
                complain(why);
                Severity::Unknown.status().into()
            }
        }
    }
}
