//! `coracle service`: units, commands and addresses that run on one machine at a time.
//!
//! `coracle-service` makes the decisions. These modules connect it to the machine.

mod add;
mod addresses;
mod check;
mod clients;
mod containers;
mod control;
mod first_start;
mod flaws;
mod handover;
mod install;
mod interfaces;
mod jobs;
mod list;
mod maintenance;
mod mounts;
mod moving;
mod netlink;
mod options;
mod properties;
mod remove;
mod run;
mod shell;
mod site;
mod stops;
mod suitable;
mod unit_files;
mod units;
mod unkillable;
mod wait;
mod watchdog;

use std::io;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use coracle_service::{Address, check_name};
use coracle_store::{Change, Client};

use crate::settings::key;
use crate::settings::servers::{self, ServersArguments};
use crate::text::print::{complain, failed};
use control::Request;
use maintenance::MaintenanceArguments;
use options::AddArguments;
use site::Site;

/// `coracle service`.
#[derive(Args)]
pub struct ServiceArguments {
    #[command(subcommand)]
    verb: Verb,
}

/// The subcommands. Their doc comments are the help text.
#[derive(Subcommand)]
enum Verb {
    /// Define a service on this machine, and start its agent
    ///
    ///   coracle service add shop --address 10.0.0.100/24 --unit shop.service
    ///   coracle service add worker -- /usr/local/bin/worker --verbose
    ///
    /// Run the same command on each machine that may run the service. Units, addresses and the
    /// command start in the order given, and stop in reverse. Put addresses first, so that open
    /// requests can finish during a stop. From then on only coracle starts the units. Repeating the
    /// command changes nothing. Other checks, hooks and policies are applied while the service runs.
    /// With other resources, --ttl or --watchdog, it first hands the service over.
    #[command(verbatim_doc_comment)]
    Add(Box<AddArguments>),
    /// Hand a service over, and delete its definition on this machine
    Remove {
        /// Name of the service
        #[arg(value_parser = parse_name)]
        name: String,
        /// Only take this machine off the service's list, because it is gone for good
        #[arg(long, value_name = "NAME")]
        machine: Option<String>,
    },
    /// Show where each service runs, its health, and why it last moved
    List {
        /// Show only this service
        name: Option<String>,
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        servers: ServersArguments,
    },
    /// Move a service to another machine, if that is ready
    ///
    /// Exit status: 0 it runs there; 1 it does not; 3 the move may still happen.
    Move {
        /// Name of the service
        name: String,
        /// Target machine [default: the next one that is ready]
        machine: Option<String>,
        /// Move it even if the standby fails its check, as when that needs the address
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        servers: ServersArguments,
    },
    /// Tell by the exit status whether a service is running on this machine
    ///
    /// It asks only this machine's agent. Use it in ExecCondition= or in a --ready-check.
    ///
    /// Exit status: 0 it is; 1 it is not; 255 an error, such as an unknown service.
    Active {
        /// Name of the service
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Begin or end the maintenance of a machine or a service
    ///
    /// A machine in maintenance hands its services over, and takes none. A service in maintenance
    /// is not restarted, moved or started anywhere, so you can stop and start its units by hand on
    /// the machine that has it. It is still stopped if that machine loses the lock.
    ///
    /// Exit status: 0 done; 1 nothing happened; 3 outcome unknown; 5 the machine is in maintenance,
    /// but keeps a service until another machine is ready.
    Maintenance(MaintenanceArguments),
    /// Run the agent of a service in the foreground, as its systemd unit does
    ///
    /// On SIGTERM or SIGINT it stops the service, releases the lock and exits.
    Run {
        /// Name of the service
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        servers: ServersArguments,
    },
    /// Remove addresses from all interfaces
    #[command(hide = true)]
    Clear { addresses: Vec<Address> },
}

/// Runs a subcommand.
pub fn run(arguments: &ServiceArguments) -> ExitCode {
    let done = match &arguments.verb {
        Verb::Add(arguments) => add::run(arguments),
        Verb::Remove { name, machine: None } => remove::from_this_machine(name),
        Verb::Remove { name, machine: Some(machine) } => remove::from_lost_machine(name, machine),
        Verb::List { name, json, servers } => list::run(name.as_deref(), *json, servers),
        Verb::Move { name, machine, force, servers } => {
            moving::run(name, machine.as_deref(), *force, servers)
        }
        Verb::Active { name } => Ok(active(name)),
        Verb::Maintenance(arguments) => maintenance::run(arguments),
        Verb::Run { name, servers } => run::run(name, servers),
        Verb::Clear { addresses } => {
            // One failure must not leave the other addresses in place.
            let cleared: Vec<_> = addresses.iter().copied().map(addresses::clear).collect();
            cleared.into_iter().collect::<io::Result<()>>().map(|()| ExitCode::SUCCESS)
        }
    };
    done.unwrap_or_else(|why| failed(format_args!("error: {why}")))
}

/// systemd skips a unit if its `ExecCondition=` exits with 1, and fails it with 255.
fn active(name: &str) -> ExitCode {
    let asked = Site::new(name).and_then(|site| {
        site.require()?;
        Ok(control::ask(&site, Request::IsActive)? == Some(true))
    });
    match asked {
        Ok(is_active) => ExitCode::from(u8::from(!is_active)),
        Err(why) => {
            complain(format_args!("error: {why}"));
            ExitCode::from(u8::MAX)
        }
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned())
}

fn connect(servers: &ServersArguments) -> io::Result<Client> {
    let mut session = key::session(&servers.look_up()?)?;
    servers::limit(&mut session, None);
    Ok(Client::new(session))
}

/// Commits an operator's change. A failure is reported, and becomes the exit status.
fn commit(client: &mut Client, change: &Change) -> Result<(), ExitCode> {
    client.change(change).map(drop).map_err(|why| {
        complain(format_args!("error: {why}"));
        ExitCode::from(if why.is_unknown() { UNKNOWN } else { 1 })
    })
}

/// The exit status when the outcome is unknown.
const UNKNOWN: u8 = 3;
