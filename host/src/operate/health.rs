//! `coracle health`: the state of a whole cluster, as a monitoring plugin reports it.

use std::io;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use coracle_server::address::any_address;
use coracle_server::internal::{Diagnosis, duration};
use coracle_service::Overview;
use coracle_store::Client;
use coracle_store::internal::health::{Health, Problem, Severity};

use crate::os;
use crate::settings::config_file::{adopted, adopted_names, reach};
use crate::settings::key;
use crate::settings::machines::{Machine, Registry};
use crate::settings::servers::{ServersArguments, limit};
use crate::text::print::{complain, delivered, print};

/// Arguments of `coracle health`.
#[derive(Args)]
pub struct HealthArguments {
    #[command(flatten)]
    servers: ServersArguments,
    /// Print one JSON object on one line
    #[arg(long)]
    json: bool,
    /// How long to wait for each answer, and for an election to end
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

/// Examines the cluster and prints the result.
pub fn run(arguments: &HealthArguments) -> ExitCode {
    let session = arguments.servers.look_up().and_then(|servers| key::session(&servers));
    let mut session = match session {
        Ok(session) => session,
        Err(error) => return arguments.fail(&error),
    };
    limit(&mut session, Some(arguments.timeout));
    let (mut client, timeout) = (Client::new(session), arguments.timeout);
    let mut overview = Overview::check(&mut client, timeout, &adopted_names(), date());
    if let Some(problem) = earlier_cluster_problem(&mut client, &overview.cluster) {
        overview.cluster.add_problem(problem);
    }
    // A node's status omits its listeners, so only this machine's can be checked.
    for text in adopted().into_iter().flat_map(reach::missing_listeners) {
        overview.cluster.add_problem(Problem::of(Diagnosis::NoListener, text));
    }
    arguments.report(&overview)
}

/// Reports a former member that still sends with another key, as after a restore on a new machine.
fn earlier_cluster_problem(client: &mut Client, health: &Health) -> Option<Problem> {
    if health.strangers.is_empty() || health.store.is_none() {
        return None;
    }
    let registry = Registry::read(client).inspect_err(|why| log::warn!("{why}")).ok();
    // Otherwise the sender was only removed.
    let registry = registry.filter(Registry::is_renewed)?;
    let is_sender =
        |it: &&Machine| any_address(&it.address).is_ok_and(|at| health.strangers.contains(&at));
    let Machine { name, address, .. } = registry.machines.iter().find(is_sender)?;
    let text = format!(
        "{name} at {address} is no member, but sends with another key: an earlier cluster may be serving \
         beside this one"
    );
    Some(Problem::of(Diagnosis::EarlierCluster, text))
}

/// The time since 1970. A clock before that only mislabels ages.
pub fn date() -> Duration {
    os::date().duration_since(UNIX_EPOCH).unwrap_or_default()
}

impl HealthArguments {
    /// Reports that the cluster could not be asked.
    pub fn fail(&self, error: &io::Error) -> ExitCode {
        self.report(&Overview::new(Health::unknown(error.to_string()), None, &adopted_names()))
    }

    /// Prints a result, and returns its exit status.
    fn report(&self, health: &Overview) -> ExitCode {
        let text = if self.json { serde_json::to_string(health) } else { Ok(health.to_string()) };
        match delivered(text.map_err(Into::into).and_then(|text| print(&text))) {
            Ok(()) => health.cluster.verdict.status().into(),
            Err(why) => {
                complain(why);
                Severity::Unknown.status().into()
            }
        }
    }
}
