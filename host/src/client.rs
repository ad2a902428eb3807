//! `coracle client`: sends one command to a cluster, from any machine.

mod arguments;
mod delete;
mod error;
mod lease;
mod list;
mod operands;
mod outcome;
mod request;
mod statements;
mod transaction;
mod watch;

use std::process::ExitCode;

use coracle_machines::store::Query;
use coracle_server::Session;
use coracle_server::internal::SessionInternals;
use coracle_store::Client;
use coracle_store::internal::direct;

use crate::settings::key;
use crate::settings::servers::limit;
use crate::text::commands::{decode, value};
use crate::text::print::{complain, failed, give, give_bytes, give_done};
use error::{ClientError, NOT_SET};
use outcome::Outcome;
use request::Request;

pub use arguments::{ClientArguments, ContactArguments, Verb};
pub use list::item_line;

/// Sends the command, and prints its result.
pub fn run(arguments: &ClientArguments) -> ExitCode {
    let request = match Request::new(arguments) {
        Ok(request) => request,
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    let ContactArguments { ref servers, timeout } = arguments.contact;
    let session = servers.look_up().and_then(|servers| key::session(&servers));
    let mut session = match session {
        Ok(session) => session,
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    limit(&mut session, timeout);
    let mut client = Client::new(session);
    match request.run(arguments, &mut client) {
        Ok(status) => status,
        Err(error) => {
            let status = error.status();
            if let (ClientError::Unmet(unmet), true) = (&error, arguments.json) {
                // A failed write is reported, and the status stays that of the error.
                let _printed = give(&unmet.json());
            }
            complain(&error);
            if client.session().has_given_up() {
                error::explain(client.session(), timeout);
            }
            if let Some(token) = request.token(&mut client) {
                let servers = servers.repeated();
                complain(format_args!("to retry it: coracle client{servers} --retry {token}"));
            }
            status
        }
    }
}

impl Request {
    /// The token that retries it, if its outcome is unknown.
    fn token(&self, client: &mut Client) -> Option<String> {
        match self {
            Self::Command(_) | Self::Retry(_) => client.session().token(),
            // A token would retry only one step.
            Self::DeleteInSteps { .. } => None,
            // The usual token contains the command, whose values may be secret.
            Self::Change(change) if !change.is_from_arguments => {
                client.token().and_then(|_| client.session().token_instead(&direct::substitute()))
            }
            _ => client.token().or_else(|| client.session().token()),
        }
    }

    fn run(
        &self,
        arguments: &ClientArguments,
        client: &mut Client,
    ) -> Result<ExitCode, ClientError> {
        let session = client.session();
        let outcome = match self {
            Self::Command(command) => {
                let applied = session.change(&command.0)?;
                Outcome::of(&command.0, applied, client)?
            }
            Self::Retry(ticket) => {
                let (command, applied) = session.resume(ticket)?;
                Outcome::of(&command, applied, client)?
            }
            Self::Change(transaction) => transaction.run(client)?,
            Self::DeleteInSteps { prefix } => delete::run(prefix, client)?,
            Self::Integer => {
                let take = |answer: &[u8]| value(&decode(answer)?);
                Outcome::Integer(session.query(&<Query>::Integer, take)?)
            }
            Self::Value { key } => Outcome::read(key, client)?,
            Self::List(list) => return list::run(list, arguments.json, client),
            Self::Watch(watch) => return watch::run(watch, arguments.json, client),
            Self::Lease(request) => return lease::run(request, arguments.json, client),
        };
        Ok(print_outcome(arguments, &outcome, client.session()))
    }
}

/// Prints the outcome, and returns the exit status.
fn print_outcome(
    arguments: &ClientArguments,
    outcome: &Outcome,
    session: &mut Session,
) -> ExitCode {
    let status = if arguments.raw {
        give_bytes(&outcome.bytes())
    } else {
        let answer = if arguments.json {
            outcome.json(session.epoch()).to_string()
        } else {
            outcome.text(session)
        };
        if outcome.is_done() { give_done(&answer) } else { give(&answer) }
    };
    let is_machine_readable = arguments.raw || arguments.json;
    if is_machine_readable && outcome.is_missing() && status == ExitCode::SUCCESS {
        return ExitCode::from(NOT_SET);
    }
    status
}
