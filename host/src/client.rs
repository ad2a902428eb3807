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

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::process::ExitCode;

use coracle_machines::store::{MAX_VALUE_BYTES, Query};
use coracle_server::{Session, decode_token};
use coracle_store::{Client, Mutation};

use crate::os;
use crate::settings::key;
use crate::settings::servers::limit;
use crate::text::commands::{Encoded, LineError, decode, split_verb, value};
use crate::text::print::{complain, failed, give, give_bytes, give_done};
use error::{ClientError, NOT_SET};
use operands::check_value;
use outcome::Outcome;
use request::{LeaseRequest, Request};
use transaction::Transaction;

pub use arguments::{ANYWHERE, ClientArguments, OF_SET};
pub use list::item_line;

/// Sends the command, and prints its result.
pub fn run(arguments: &ClientArguments) -> ExitCode {
    let task = match Task::of(arguments) {
        Ok(task) => task,
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    let session = arguments.servers.look_up().and_then(|servers| key::session(&servers));
    let mut session = match session {
        Ok(session) => session,
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    let timeout = arguments.timeout;
    limit(&mut session, timeout);
    let mut client = Client::new(session);
    match task.run(arguments, &mut client) {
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
            if let Some(token) = task.token(&mut client) {
                let servers = arguments.servers.repeated();
                complain(format_args!("to retry it: coracle client{servers} --retry {token}"));
            }
            status
        }
    }
}

/// A request together with the input that it needs.
#[derive(Debug)]
enum Task {
    /// A command for the integer.
    Command(Encoded),
    /// A change of one or more keys.
    Change(Transaction),
    /// A deletion by prefix that may take several changes.
    DeleteInSteps {
        prefix: String,
    },
    /// A retry of the command in this ticket.
    Retry(Vec<u8>),
    Integer,
    Value {
        key: String,
    },
    List {
        prefix: String,
    },
    Watch {
        key: String,
    },
    Lease(LeaseRequest),
}

impl Task {
    /// Validates the arguments, and reads any value or transaction from its source.
    fn of(arguments: &ClientArguments) -> Result<Self, String> {
        let verb = arguments.words.first().map_or("", |word| split_verb(word).0);
        let verb = if verb == "put" { "set" } else { verb };
        let has_source = arguments.change.stdin || arguments.change.file.is_some();
        if has_source && (verb != "set" || arguments.words.len() != 2) {
            return Err(SOURCE_USAGE.to_owned());
        }
        if let Some(token) = &arguments.retry {
            return match arguments.misplaced("") {
                Some(why) => Err(why),
                None => decode_token(token).map(Self::Retry),
            };
        }
        if arguments.prefix && arguments.words == ["del", ""] {
            return Err(EMPTY_PREFIX.to_owned());
        }
        let request =
            Request::parse(&arguments.words, has_source).map_err(|error| match error {
                LineError::Unknown(_) => format!("{error}; use {FORMS}"),
                error => error.to_string(),
            })?;
        if let Some(why) = arguments.misplaced(verb) {
            return Err(why);
        }
        Ok(match request {
            Request::Change(command) => Self::Command(command),
            Request::Set { key, value } => {
                let how = &arguments.change;
                let value = value.map_or_else(|| read_value(how.file.as_deref()), Ok)?;
                let key = key.into_bytes();
                let condition = how.condition_of(&key);
                Self::Change(Transaction::one(
                    condition,
                    Mutation::Set { key, value, life: how.life() },
                ))
            }
            Request::Delete { key } if arguments.prefix && arguments.in_steps => {
                Self::DeleteInSteps { prefix: key }
            }
            Request::Delete { key } if arguments.prefix => Self::Change(Transaction::one(
                None,
                Mutation::DeletePrefix { prefix: key.into_bytes() },
            )),
            Request::Delete { key } => {
                let key = key.into_bytes();
                let condition = arguments.change.condition_of(&key);
                Self::Change(Transaction::one(condition, Mutation::Delete { key }))
            }
            Request::Transaction => Self::Change(Transaction::read(os::stdin().lock())?),
            Request::Integer => Self::Integer,
            Request::Value { key } => Self::Value { key },
            Request::List { prefix } => Self::List { prefix },
            Request::Watch { key } => Self::Watch { key },
            Request::Lease(request) => Self::Lease(request),
        })
    }

    /// The token that retries it, if its outcome is unknown.
    fn token(&self, client: &mut Client) -> Option<String> {
        match self {
            Self::Command(_) | Self::Retry(_) => client.session().token(),
            // It would retry only one step.
            Self::DeleteInSteps { .. } => None,
            _ => client.token(),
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
            Self::List { prefix } => {
                return list::run(prefix, &arguments.list, arguments.json, client);
            }
            Self::Watch { key } => return watch::run(key, arguments, client),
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
    let is_for_scripts = arguments.raw || arguments.json;
    if is_for_scripts && outcome.is_missing() && status == ExitCode::SUCCESS {
        return ExitCode::from(NOT_SET);
    }
    status
}

/// Reads a value from a file or from standard input, up to the size limit.
fn read_value(file: Option<&Path>) -> Result<Vec<u8>, String> {
    let name = file.map_or_else(|| "standard input".to_owned(), |file| file.display().to_string());
    let source: io::Result<Box<dyn Read>> = match file {
        Some(file) => File::open(file).map(|file| Box::new(file) as Box<dyn Read>),
        None => Ok(Box::new(os::stdin())),
    };
    let mut value = Vec::new();
    // One extra byte reveals an oversized value without draining an endless source.
    let most = MAX_VALUE_BYTES as u64 + 1;
    let read = source.and_then(|source| source.take(most).read_to_end(&mut value));
    read.map_err(|error| format!("{name}: {error}"))?;
    check_value(&value).map_err(|error| format!("{name}: {error}"))?;
    Ok(value)
}

const SOURCE_USAGE: &str =
    "--stdin and --file have the form set --stdin KEY and set --file FILE KEY";
const EMPTY_PREFIX: &str =
    "an empty prefix would delete every key; if you mean that, pass txn the line del-prefix ''";
const FORMS: &str = "add N, sub N, mul N, get, set KEY VALUE, get KEY, del KEY, list, watch, txn, lease, \
                     or two integers to add up";
