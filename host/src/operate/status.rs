//! `coracle status`: the state of a running node.

use std::process::ExitCode;
use std::time::Duration;
use std::{fmt, io};

use clap::Args;
use coracle_server::address::server;
use coracle_server::internal::address::look_up_servers;
use coracle_server::internal::{SessionInternals, duration};
use coracle_server::{Failure, Session, Versions};
use coracle_store::internal::health::store_problem;
use coracle_store::{Client, Usage};

use crate::os::{self, IsTerminal, thread};
use crate::settings::config_file::adopted_names;
use crate::settings::key;
use crate::settings::servers::{limit, look_up_default, look_up_given, look_up_one};
use crate::text::print::{complain, failed, print};

/// `coracle status`.
#[derive(Args)]
pub struct StatusArguments {
    /// Node to query, by address or machine name, or the first of several to answer [default:
    /// CORACLE_SERVERS, this machine's node, or local ports 50051 to 50055]
    #[arg(long, visible_alias = "servers", value_name = "HOST:PORT,...")]
    server: Option<String>,
    /// Print one JSON object on one line; times are in microseconds
    #[arg(long)]
    json: bool,
    /// Repeat at this interval until interrupted [default: 1s]
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration::parse_seconds,
        num_args = 0..=1,
        require_equals = false,
        default_missing_value = "1s"
    )]
    watch: Option<Duration>,
    /// How long to wait for an answer
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

/// Prints a node's status.
pub fn run(arguments: &StatusArguments) -> ExitCode {
    let servers = match &arguments.server {
        Some(names) => look_up_given(names, |names| {
            if names.trim().contains([',', ';', ' ']) {
                return look_up_servers("--server", names);
            }
            look_up_one("--server", names).map(|address| vec![server(address)])
        }),
        None => look_up_default(|file| {
            file.own().map_or_else(|| file.servers(), |own| vec![own.address.clone()])
        }),
    };
    let session = servers.and_then(|servers| key::session(&servers));
    let mut session = match session {
        Ok(session) => session,
        Err(why) => return failed(format_args!("error: {why}")),
    };
    limit(&mut session, Some(arguments.timeout));
    let Some(interval) = arguments.watch else {
        return match show(arguments, &mut session) {
            Ok(()) => ExitCode::SUCCESS,
            Err(why) => failed(why),
        };
    };
    loop {
        match show(arguments, &mut session) {
            Ok(()) => {}
            Err(StatusError::Output(_)) => return ExitCode::SUCCESS,
            Err(why @ StatusError::Node(_)) => complain(why),
        }
        thread::sleep(interval);
    }
}

/// The reason that no status is available.
enum StatusError {
    Node(Failure),
    Output(io::Error),
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(Failure::Refused(why) | Failure::Unknown(why)) => write!(f, "error: {why}"),
            Self::Output(error) => write!(f, "error: the status cannot be written: {error}"),
        }
    }
}

/// Reads how full the store is. The status is shown without it if the node cannot serve reads, is
/// too old, or runs another state machine.
fn usage(session: &Session) -> Option<Usage> {
    let mut client = Client::new(session.with_servers(session.servers()).ok()?);
    client.session().limit(USAGE_LIMIT);
    client.usage().inspect_err(|why| log::debug!("the store's usage is not known: {why}")).ok()
}

/// Asks all members for their version. The status is shown without those that do not answer.
fn versions(session: &Session) -> Option<Versions> {
    let mut session = session.with_servers(session.servers()).ok()?;
    session.limit(VERSIONS_LIMIT);
    let statuses = session.statuses(VERSIONS_LIMIT);
    let statuses = statuses.inspect_err(|why| log::debug!("the versions are not known: {why}"));
    Some(Versions::of(&statuses.ok()?))
}

fn show(arguments: &StatusArguments, session: &mut Session) -> Result<(), StatusError> {
    let mut report = session.report().map_err(StatusError::Node)?;
    report.names = adopted_names();
    // The JSON is the node's own report, and polling it must cost the other members nothing.
    if !arguments.json && !report.peers.is_empty() {
        report.versions = versions(session).unwrap_or_default();
    }
    if !arguments.json
        && report.status.leader.is_some()
        && let Some(problem) = usage(session).as_ref().and_then(store_problem)
    {
        report.warn(problem.kind, format!("{}: {}", problem.text, problem.remedy));
    }
    let text = if arguments.json {
        serde_json::to_string(&report).map_err(|error| StatusError::Output(error.into()))?
    } else if arguments.watch.is_some() && os::stdout().is_terminal() {
        crate::text::print::clear_screen().map_err(StatusError::Output)?;
        report.to_string()
    } else {
        report.to_string()
    };
    match print(&text) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe && arguments.watch.is_none() => {
            Ok(())
        }
        printed => printed.map_err(StatusError::Output),
    }
}

const USAGE_LIMIT: Duration = Duration::from_millis(500);
/// Enough for a round trip under the `wan` profile.
const VERSIONS_LIMIT: Duration = Duration::from_millis(350);
