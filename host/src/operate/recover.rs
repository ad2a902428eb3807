//! `coracle recover`: a new cluster from one survivor, after a majority is permanently lost.

use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args};
use coracle::{EntryId, Epoch, Index, NodeId, Status};
use coracle_disk::{Identity, Kept, Recovered};
use coracle_server::Failure;
use coracle_server::address::server;
use coracle_server::internal::{Recovery, duration};
use coracle_store::{STANDARD_CAPACITY, Store};
use num_bigint::BigInt;

use crate::cli::refuse;
use crate::operate::confirmation::{self, NOT_CONFIRMED_STATUS};
use crate::operate::inspect;
use crate::os;
use crate::settings::servers::look_up_one;
use crate::settings::state_machine::machine;
use crate::settings::{config_file, key};
use crate::setup::renewal::{self, Survivor};
use crate::text::print::{complain, failed, give_done, print};
use crate::text::progress::Meter;

/// Arguments of `coracle recover`.
#[derive(Args)]
#[command(group = ArgGroup::new("survivor").args(["directory", "server"]))]
pub struct RecoverArguments {
    /// Data directory of a stopped node [default: that of this machine, whose node is restarted]
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Running node that stores nothing
    #[arg(long, visible_alias = "servers", value_name = "HOST:PORT")]
    server: Option<String>,
    /// Confirm without being asked
    #[arg(long)]
    yes: bool,
    /// Recover this machine although other nodes of its cluster are running, and may go on as a second one
    #[arg(long, conflicts_with = "server")]
    ignore_running: bool,
    /// How long to wait for a running node
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

/// Asks for confirmation, then starts a new cluster from one survivor.
pub fn run(arguments: &RecoverArguments) -> ExitCode {
    let recovered = match (&arguments.directory, &arguments.server) {
        (Some(path), _) => recover_directory(path, arguments),
        (None, Some(name)) => recover_live(name, arguments),
        (None, None) if matches!(config_file::current(), Ok(None)) => refuse(
            "recover",
            "this machine is not set up: name a data directory, or pass --server".into(),
        ),
        (None, None) => recover_machine(arguments),
    };
    match recovered {
        Ok(answer) => give_done(&answer),
        Err(RecoverError::NotConfirmed) => {
            complain(
                "not recovered: not confirmed; nothing was changed (--yes confirms without being asked)",
            );
            ExitCode::from(NOT_CONFIRMED_STATUS)
        }
        Err(RecoverError::Unchanged(why)) => {
            failed(format_args!("error: {why}; nothing was changed"))
        }
        Err(RecoverError::Explained(why)) => failed(format_args!("error: {why}")),
        Err(RecoverError::Failure(failure)) => {
            let status = ExitCode::from(failure.status());
            complain(failure);
            status
        }
        Err(RecoverError::Unknown(why)) => {
            complain(format_args!("outcome unknown: {why}"));
            ExitCode::from(UNKNOWN)
        }
    }
}

/// Why the recovery failed, or why its outcome is unknown.
enum RecoverError {
    /// It was not confirmed.
    NotConfirmed,
    /// Nothing was changed.
    Unchanged(String),
    /// Nothing was changed, and the message already says so.
    Explained(String),
    Failure(Failure),
    Unknown(String),
}

impl From<io::Error> for RecoverError {
    fn from(error: io::Error) -> Self {
        Self::Explained(error.to_string())
    }
}

/// A directory that has been read.
struct Plan<'a> {
    path: &'a Path,
    id: NodeId,
    epoch: Epoch,
    last: EntryId,
    /// What it holds, and what may be lost.
    report: String,
    recovery: Recovery<Store>,
    meter: Meter,
}

fn recover_machine(arguments: &RecoverArguments) -> Result<String, RecoverError> {
    let survivor = Survivor::open(arguments.ignore_running)?;
    let mut paused = survivor.pause()?;
    let mut plan = examine(survivor.data_dir())?;
    say(&plan.report)?;
    if !arguments.yes {
        // Let the node run while the prompt waits, which may take long or end with Ctrl-C.
        let shown = (plan.epoch, plan.last);
        drop((plan, paused));
        ask(false)?;
        paused = survivor.pause()?;
        plan = examine(survivor.data_dir())?;
        if (plan.epoch, plan.last) != shown {
            return Err(RecoverError::Unchanged(
                "the data has changed in the meantime: look again".to_owned(),
            ));
        }
    }
    let answer = plan.perform(INVITE)?;
    survivor.start(paused)?;
    Ok(answer)
}

fn recover_directory(path: &Path, arguments: &RecoverArguments) -> Result<String, RecoverError> {
    // A broken file must not prevent a recovery elsewhere.
    let file = config_file::current().inspect_err(|why| complain(format_args!("warning: {why}")));
    let own = file.unwrap_or_default().filter(|file| file.is_data_dir(path));
    if let Some(file) = own.filter(|_| !arguments.ignore_running) {
        renewal::check_others_stopped(file, &[])?;
    }
    let plan = examine(path)?;
    say(&plan.report)?;
    ask(arguments.yes)?;
    plan.perform(START_IT)
}

fn examine(path: &Path) -> Result<Plan<'_>, RecoverError> {
    // The stored capacity replaces this one.
    let mut store = machine(&BigInt::ZERO, STANDARD_CAPACITY);
    let meter = Meter::for_directory(path);
    meter.follow(&mut store);
    let recovery = meter.during("reading the data", || Recovery::read(path, store));
    // Read second, so that a change between the two reads aborts the recovery. Its errors are more
    // detailed.
    let (stored, report) = look(path, &meter).map_err(|why| {
        let is_address = !path.exists() && path.to_string_lossy().contains(':');
        RecoverError::Explained(if is_address {
            format!("{why}. A running node takes --server")
        } else {
            why
        })
    })?;
    let recovery = recovery.map_err(|failure| RecoverError::Unchanged(failure.why()))?;
    let (Some(Identity { id, .. }), Some(hard)) = (stored.identity, stored.hard) else {
        return Err(RecoverError::Unchanged("the directory holds no state".to_owned()));
    };
    let report = format!("{report}\n\n{}", warning(id, &stored)?);
    Ok(Plan { path, id, epoch: hard.epoch, last: stored.last, report, recovery, meter })
}

impl Plan<'_> {
    fn perform(self, advice: &str) -> Result<String, RecoverError> {
        let Self { path, id, recovery, meter, .. } = self;
        meter.during("recovering", || os::recover(recovery)).map_err(|failure| match failure {
            Failure::Refused(why) => RecoverError::Unchanged(why.to_string()),
            Failure::Unknown(why) => RecoverError::Unknown(why.to_string()),
        })?;
        let (_, report) = look(path, &meter).map_err(RecoverError::Unknown)?;
        Ok(format!("{report}\n\nrecovered: node {id} is now a cluster of its own. {advice}"))
    }
}

fn look(path: &Path, meter: &Meter) -> Result<(Recovered, inspect::Inspection), String> {
    meter.during("checking the data", || inspect::look(path, false))
}

/// Explains what may be lost, and what the operator must do.
fn warning(id: NodeId, stored: &Recovered) -> Result<String, RecoverError> {
    let mut text = format!(
        "This starts a new cluster that consists of node {id} alone, with the data shown above:"
    );
    let applied =
        stored.snapshot.as_ref().map_or(Index::ZERO, |Kept { applied, .. }| applied.index);
    let EntryId { index: last, .. } = stored.last;
    let count = last.since(applied);
    if count > 0 {
        let first = applied.next();
        // Writing to a string cannot fail.
        let _written = write!(
            text,
            "\n- All entries from {first} to {last} take effect. Which of them were committed is not \
             stored, so there\n  may be commands among them that no client was told are done."
        );
    }
    let _written = write!(text, "\n{LOSS_WARNING}");
    let others: Vec<String> = others(id, stored)?.iter().map(ToString::to_string).collect();
    if !others.is_empty() {
        let _written = write!(
            text,
            "\n- The other members were: {}. {OLD_MEMBERS_WARNING}",
            others.join(", ")
        );
    }
    Ok(text)
}

/// The other members. Without this list, the operator would not be warned to stop them.
fn others(id: NodeId, stored: &Recovered) -> Result<Vec<NodeId>, RecoverError> {
    let Some((_, Some(members))) = coracle_server::internal::members(stored) else {
        return Err(RecoverError::Unchanged(
            "the directory holds no readable list of members".to_owned(),
        ));
    };
    let mut others: Vec<NodeId> = members.iter().map(|member| member.member.id).collect();
    others.dedup();
    others.retain(|other| *other != id);
    Ok(others)
}

fn recover_live(name: &str, arguments: &RecoverArguments) -> Result<String, RecoverError> {
    let address = look_up_one("--server", name);
    let session = address.and_then(|address| key::session(&[server(address)]));
    let mut session = session.map_err(|why| RecoverError::Unchanged(why.to_string()))?;
    session.limit(arguments.timeout);
    let status = session.status(0).map_err(|failure| RecoverError::Unchanged(failure.why()))?;
    let Status { member, epoch, role, term, commit, last, .. } = status;
    let id = member.id;
    say(&format_args!(
        "node          {id}, incarnation {}\nepoch         {epoch}\nrole          {role}\nterm          \
         {term}\nlog           up to index {} (term {}), known to be committed up to {commit}\n\n\
         This starts a new cluster that consists of node {id} alone, with the data it holds:\n\
         - Entries after index {commit} take effect too, even if no client was told that they are \
         done.\n{LOSS_WARNING}\n- {STOP_OTHERS}",
        member.incarnation, last.index, last.term
    ))?;
    ask(arguments.yes)?;
    let (epoch, first) = session.found_alone(epoch).map_err(RecoverError::Failure)?;
    Ok(format!(
        "recovered: node {id} is now a cluster of its own, in epoch {epoch}, with all entries\n\
         before index {}. {RESTART_OTHERS}",
        first.index
    ))
}

fn say(what: &dyn std::fmt::Display) -> Result<(), RecoverError> {
    print(what).map_err(|error| write_error(&error))
}

fn write_error(error: &io::Error) -> RecoverError {
    RecoverError::Unchanged(format!("the report cannot be written: {error}"))
}

/// Asks for confirmation unless `--yes` was given.
fn ask(is_confirmed: bool) -> Result<(), RecoverError> {
    (is_confirmed || confirmation::ask().map_err(|error| write_error(&error))?)
        .ok_or(RecoverError::NotConfirmed)
}

const LOSS_WARNING: &str =
    "- Entries that this node lacks are lost, even if a client was told that they are done.
- Client sessions end: a command in progress may have taken effect or not.";
const OLD_MEMBERS_WARNING: &str = "Never start them again with their
  old data: they could keep running as a second cluster beside this one. Stop them now, and keep them
  from starting.";
const STOP_OTHERS: &str =
    "Stop all other nodes of the old cluster first, also those that this node cannot reach:
  they could keep running as a second cluster beside this one.";
const START_IT: &str = "Start it as before.
Other machines enter it with `coracle join`. Nodes that are started with flags need new directories,
and `--join` or `coracle member add`";
const INVITE: &str = "Run `coracle invite` here,
and `coracle join` on the other machines, which sets their old data aside";
const RESTART_OTHERS: &str = "Restart the other nodes with the same arguments:
they join, and get their votes when they have the log";

const UNKNOWN: u8 = 3;
