//! `coracle member` and `coracle transfer`: the members of a cluster, and its leader.

pub mod adding;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use coracle::{Change, NodeId, RoleName};
use coracle_server::internal::{SessionInternals, duration};
use coracle_server::{Failure, Listing, MemberList, Session};
use coracle_store::Client;

use crate::cli::refuse;
use crate::settings::config_file::{adopted, adopted_names};
use crate::settings::key;
use crate::settings::machines::Registry;
use crate::settings::node_list::parse_number;
use crate::settings::servers::{ServersArguments, limit};
use crate::text::print::{complain, failed, give, give_done};

pub use adding::Newcomer;
use adding::Unfinished;

/// `coracle member`.
#[derive(Args)]
pub struct MemberArguments {
    /// What to do.
    #[command(subcommand)]
    action: MemberAction,
}

#[derive(Subcommand)]
enum MemberAction {
    /// List the members and the version of the list
    List {
        /// Print one JSON object on one line
        #[arg(long)]
        json: bool,
        /// Which servers to ask.
        #[command(flatten)]
        cluster: ClusterOptions,
    },
    /// Add a blank node that was started with --wait-to-be-added
    Add {
        /// Address at which the members can reach it; the node reports its own id
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Add it without a vote; otherwise it votes once it has caught up
        #[arg(long, conflicts_with = "witness")]
        learner: bool,
        /// Add a witness; the node must also have been started with --witness
        #[arg(long)]
        witness: bool,
        /// Which servers to ask.
        #[command(flatten)]
        cluster: ClusterOptions,
    },
    /// Replace a member with a blank node
    ///
    /// Adds the new node, which must have been started with --wait-to-be-added. Once it has caught
    /// up and taken the old member's role, removes the old member. Each step is printed. If one
    /// fails, run the same command again to continue.
    Replace {
        /// Id or machine name of the member to remove
        #[arg(value_name = "OLD")]
        old: String,
        /// Address at which the members can reach the new node
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Time allowed for the new node to catch up
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration::parse_seconds)]
        catch_up: Duration,
        /// Which servers to ask.
        #[command(flatten)]
        cluster: ClusterOptions,
    },
    /// Remove a member
    Remove(Named),
    /// Make a learner a voter, once it has caught up
    Promote(Named),
    /// Make a voter a learner
    Demote(Named),
}

#[derive(Args)]
struct Named {
    /// Id or machine name of the member
    id: String,
    /// Which servers to ask.
    #[command(flatten)]
    cluster: ClusterOptions,
}

/// `coracle transfer`.
#[derive(Args)]
pub struct TransferArguments {
    /// Id or machine name of the next leader [default: the most up-to-date voter]
    #[arg(long, value_name = "ID")]
    to: Option<String>,
    /// Which servers to ask.
    #[command(flatten)]
    cluster: ClusterOptions,
}

#[derive(Args)]
pub(super) struct ClusterOptions {
    /// Which servers to ask.
    #[command(flatten)]
    servers: ServersArguments,
    /// Timeout for each request; a change makes several
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

/// Shows or changes the members.
pub fn run(arguments: &MemberArguments) -> ExitCode {
    let (named, change, done): (_, fn(NodeId) -> Change, _) = match &arguments.action {
        MemberAction::List { json, cluster } => {
            return show(cluster, *json);
        }
        MemberAction::Add { address, learner, witness, cluster } => {
            return add(cluster, address, (*learner, *witness));
        }
        MemberAction::Replace { old, address, catch_up, cluster } => {
            return replace(cluster, (old, address), *catch_up);
        }
        MemberAction::Remove(named) => (named, Change::Remove, "removed"),
        MemberAction::Promote(named) => (named, Change::Promote, "promoted"),
        MemberAction::Demote(named) => (named, Change::Demote, "demoted"),
    };
    report(&named.cluster, |session| {
        let id = id_of("member", &named.id, session);
        let change = change(id);
        let version = session.change_members(change)?;
        let is_vote_pending = matches!(change, Change::Promote(id) if session.waits_for_vote(id));
        let note = if is_vote_pending { PENDING_VOTE_NOTE } else { "" };
        Ok(format!("{done}: node {id} (version {version}){note}"))
    })
}

/// Prints the members. A read has no outcome to report on failure.
fn show(cluster: &ClusterOptions, json: bool) -> ExitCode {
    let session = cluster.session().map_err(|error| error.to_string());
    let listing = session.and_then(|mut session| {
        limit(&mut session, Some(cluster.timeout));
        let listing = session.listing(cluster.timeout).map_err(Failure::why)?;
        check_source(&listing.list, &session).map(|()| listing)
    });
    match listing {
        Ok(mut listing) => {
            listing.names = adopted_names();
            if !listing.is_current && !listing.list.members.is_empty() {
                complain(STALE_LIST_WARNING);
            }
            give(&shown(&listing, json))
        }
        Err(why) => failed(format_args!("error: {why}")),
    }
}

/// Refuses an empty list that comes from a witness of a cluster, since it does not mean that there is
/// no cluster.
///
/// # Errors
/// A message with the remedy.
pub fn check_source(list: &MemberList, session: &Session) -> Result<(), String> {
    let is_witness =
        |(_, status): &(_, coracle::Status)| status.role != RoleName::Blank && status.is_witness;
    let addresses = session.servers().iter().map(|server| server.address);
    if list.members.is_empty()
        && session.statuses_at(addresses, LOOKUP_LIMIT).iter().any(is_witness)
    {
        return Err(
            "only a witness answers, and it has no member list: start or name a server".into()
        );
    }
    Ok(())
}

/// Transfers leadership.
pub fn transfer(arguments: &TransferArguments) -> ExitCode {
    report(&arguments.cluster, |session| {
        let to = arguments.to.as_deref().map(|to| id_of("transfer", to, session));
        Ok(format!("node {} leads", session.transfer(to)?))
    })
}

/// The id that a number or a machine's name stands for, once the servers are chosen. Exits on wrong
/// usage.
fn id_of(subcommand: &str, text: &str, session: &Session) -> NodeId {
    // A machine may well be named `node1` and have another id.
    let id = match adopted().filter(|_| text.parse::<u32>().is_err()) {
        Some(file) => {
            // This machine's own name never means its successor.
            let is_other = file.name.as_deref() != Some(text);
            let registered = is_other.then(|| registered_id(text, session)).flatten();
            registered.map_or_else(|| file.machine(text).map(|machine| machine.id), Ok)
        }
        None => parse_number(text),
    };
    NodeId(id.unwrap_or_else(|why| refuse(subcommand, why)))
}

/// Looks a name up in the cluster, because the cache lags behind, especially on a witness.
fn registered_id(name: &str, session: &Session) -> Option<u32> {
    let read = session.with_servers(session.servers()).and_then(|mut session| {
        session.limit(LOOKUP_LIMIT);
        Registry::read(&mut Client::new(session))
    });
    let registry = read.inspect_err(|why| log::info!("using the cached names: {why}")).ok()?;
    registry.machines.iter().find(|machine| machine.name == name).map(|machine| machine.id)
}

fn add(
    cluster: &ClusterOptions,
    address: &str,
    (is_learner, is_witness): (bool, bool),
) -> ExitCode {
    // The session comes first, since its servers determine the key.
    let found = (cluster.session())
        .and_then(|session| Ok((Newcomer::meet(address, cluster.timeout)?, session)));
    let (newcomer, mut session) = match found {
        Ok(found) => found,
        Err(why) => return nothing_happened(&why),
    };
    let checked = newcomer.check_kind(is_witness).map_err(Failure::refused);
    checked.and_then(|()| newcomer.add(&mut session, !is_learner)).map_or_else(
        report_failure,
        |version| {
            let note = match (is_learner, is_witness) {
                (true, _) => "",
                (false, true) => WITNESS_VOTE_NOTE,
                (false, false) => PENDING_VOTE_NOTE,
            };
            give_done(&format!("added: node {} (version {version}){note}", newcomer.member.id))
        },
    )
}

fn replace(cluster: &ClusterOptions, (old, address): (&str, &str), catch_up: Duration) -> ExitCode {
    let found = cluster.session().and_then(|session| {
        let old = id_of("member", old, &session);
        Ok((old, Newcomer::meet(address, cluster.timeout)?, session))
    });
    let (old, newcomer, mut session) = match found {
        Ok(found) => found,
        Err(why) => return nothing_happened(&why),
    };
    match adding::replace(&mut session, old, &newcomer, catch_up) {
        Ok(answer) => give_done(&answer),
        Err(Unfinished::Failed(failure)) => report_failure(failure),
        Err(Unfinished::InPart(why)) => {
            complain(format_args!("done in part: {why}"));
            ExitCode::from(IN_PART)
        }
    }
}

/// Runs a change and prints its result.
fn report(
    cluster: &ClusterOptions,
    ask: impl FnOnce(&mut Session) -> Result<String, Failure>,
) -> ExitCode {
    let mut session = match cluster.session() {
        Ok(session) => session,
        Err(why) => return nothing_happened(&why),
    };
    ask(&mut session).map_or_else(report_failure, |answer| give_done(&answer))
}

impl ClusterOptions {
    pub(super) fn session(&self) -> io::Result<Session> {
        let mut session = key::session(&self.servers.look_up()?)?;
        session.limit(self.timeout);
        Ok(session)
    }
}

pub(super) fn nothing_happened(why: &io::Error) -> ExitCode {
    failed(format_args!("error: {why}; nothing happened"))
}

pub(super) fn report_failure(failure: Failure) -> ExitCode {
    let status = ExitCode::from(failure.status());
    complain(failure);
    status
}

/// The exit status of an incomplete replacement: as for an unknown outcome, check the members.
const IN_PART: u8 = 3;

/// Formats the members as text or JSON.
pub fn list(list: &MemberList, json: bool) -> String {
    shown(&Listing::new(list.clone()), json)
}

fn shown(listing: &Listing, json: bool) -> String {
    if json {
        return serde_json::to_string(listing).unwrap_or_else(|error| error.to_string());
    }
    listing.to_string()
}

/// The time for a lookup that a command can do without.
const LOOKUP_LIMIT: Duration = Duration::from_secs(1);
const STALE_LIST_WARNING: &str = "this list may be old: none of its members knows a leader, so \
    either a majority is down or the node that answered was removed";
/// Appended to the result for a future voter.
pub const PENDING_VOTE_NOTE: &str = "; it gets its vote when it has the log";
/// Appended to the result for a witness.
const WITNESS_VOTE_NOTE: &str = "; it gets its vote when it has answered the leader";
