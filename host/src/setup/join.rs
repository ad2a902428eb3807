//! `coracle join`: makes this machine a member of the cluster that invited it.

mod again;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use coracle::{Change, NodeId};
use coracle_machines::store::Capacity;
use coracle_server::address::server;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::address_like;
use coracle_store::internal::resources;
use coracle_store::{Client, StoreError};

use super::address::{self, Bound};
use super::invitation::Invitation;
use super::site::{self, Site};
use super::survey::{Finding, Membership, PROBE, Surveyor};
use super::unit::{self, Restart};
use super::{MachineArguments, aside, own_node};
use crate::os;
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::machines::cache;
use crate::settings::memory;
use crate::settings::sizes::{STORE_BYTES, STORE_KEYS, store_options};
use crate::system::files;
use crate::text::print::complain;
use again::Changed;

/// Arguments of `coracle join`.
#[derive(Args)]
pub struct JoinArguments {
    /// Join as a witness, which votes but holds no data
    #[arg(long)]
    witness: bool,
    /// Read the invitation from this file [default: standard input]
    #[arg(long, value_name = "FILE")]
    invitation_file: Option<PathBuf>,
    #[command(flatten)]
    machine: MachineArguments,
    /// Take the name or address of a machine that is gone, and remove that one from the cluster
    #[arg(long)]
    replace: bool,
    /// Override a refusal to leave this machine's cluster, to set its data aside, or to take the invitation's
    /// key
    #[arg(long)]
    force: bool,
    /// Catches an invitation on the command line, which clap's error would repeat.
    #[arg(hide = true)]
    misplaced: Vec<String>,
}

impl JoinArguments {
    /// Refuses an invitation on the command line.
    pub fn check(&self) -> Result<(), String> {
        let is_invitation = |path: &PathBuf| path.to_string_lossy().starts_with("coracle1-");
        if self.misplaced.is_empty() && !self.invitation_file.as_ref().is_some_and(is_invitation) {
            return Ok(());
        }
        Err("an invitation is secret, and every user can see a command line: run `coracle join` and \
             paste it, or pass it on standard input or in --invitation-file FILE"
            .to_owned())
    }
}

/// Sets this machine up, unless it is already, and starts its node.
///
/// # Errors
/// They say what to do. The command can always be repeated.
pub fn run(arguments: &JoinArguments) -> io::Result<()> {
    let site = Site::open()?;
    let Some(file) = site.existing()? else {
        return unit::start(
            &site,
            &first_join(arguments, &site)?,
            &arguments.machine,
            Restart::IfBlank,
        );
    };
    let change = again::run(arguments, &site, &file)?;
    // The machine may have another id now.
    let file = ConfigFile::read(&file.path)?;
    let restart = if change == Changed::Nothing { Restart::IfBlank } else { Restart::Always };
    own_node::resume(&site, &file, &arguments.machine, restart)?;
    if change == Changed::Cluster { unit::restart_agents(&site) } else { Ok(()) }
}

fn first_join(arguments: &JoinArguments, site: &Site) -> io::Result<ConfigFile> {
    site.check_unused()?;
    let (name, data_dir) = (arguments.machine.name()?, site.data_dir(&arguments.machine)?);
    aside::check_blank(&data_dir)?;
    let invitation = Invitation::read(arguments.invitation_file.as_deref())?.ok_or_else(|| {
        io::Error::other("no invitation was given: `coracle invite` prints one on any member")
    })?;
    let mut client = connect(arguments, &invitation.servers, &invitation)?;
    let Enrolled { own, others: mut machines, mut options } =
        enroll(arguments, &name, &invitation, &mut client)?;
    options.extend(invitation.options.iter().cloned());
    if !own.witness {
        let (capacity, keys) = store_limits(&mut client)?;
        memory::check(capacity.bytes, keys);
        options.extend(store_options(capacity));
    }
    machines.iter_mut().for_each(forget_misleading_name);
    machines.push(own.clone());
    machines.sort_by_key(|machine| machine.id);
    let listed: Vec<_> = machines.iter().map(Machine::as_typed).collect();
    let draft = site.draft(&name, &data_dir, &options, &listed)?;

    let account = site.account()?;
    aside::clear_blank(&data_dir, account)?;
    site::hand_over(&data_dir, account)?;
    cache::write(&data_dir, &machines, account)?;
    site::write_key(&site.key_file(), &invitation.key(), account)?;
    files::replace(&site.path, &draft.text, 0o644, None)?;
    let kind = if own.witness { "the witness " } else { "" };
    let (address, path) = (own.as_typed().address, site.path.display());
    complain(format_args!("Joining as {kind}{name} at {address}, configured in {path}."));
    Ok(draft.file)
}

/// Drops a host name that does not resolve to the member's address here.
fn forget_misleading_name(machine: &mut Machine) {
    let resolves_to_it = |typed: &String| {
        machine.address.parse().is_ok_and(|at| address_like(typed, at).is_ok_and(|it| it == at))
    };
    machine.typed = machine.typed.take().filter(resolves_to_it);
}

/// The store limits for a new server, and the number of keys in the store.
///
/// Agreed limits below the default may be due to the first level or to a microcontroller, so then
/// those of the server that answers count.
fn store_limits(client: &mut Client) -> io::Result<(Capacity, u64)> {
    let fail = |why| io::Error::other(format!("cannot read the cluster's store limits: {why}"));
    let usage = client.usage().map_err(fail)?;
    let own = match resources(client) {
        // A microcontroller has no such options.
        Err(StoreError::Unsupported) => Capacity { keys: STORE_KEYS, bytes: STORE_BYTES },
        resources => resources.map_err(fail)?.configured,
    };
    let keys = if usage.max_keys > STORE_KEYS { usage.max_keys } else { own.keys };
    let bytes = if usage.max_bytes > STORE_BYTES { usage.max_bytes } else { own.bytes };
    Ok((Capacity { keys, bytes }, usage.keys))
}

fn connect(
    arguments: &JoinArguments,
    servers: &[SocketAddr],
    invitation: &Invitation,
) -> io::Result<Client> {
    let servers: Vec<_> = servers.iter().copied().map(server).collect();
    let mut session = os::session(&servers, Some(&invitation.keys()))?;
    session.limit(arguments.machine.timeout());
    // An explicit timeout also waits for servers that are yet to start.
    if arguments.machine.timeout.is_none() {
        session.limit_refusals(PROBE);
    }
    Ok(Client::new(session))
}

/// A machine that the cluster expects.
struct Enrolled {
    own: Machine,
    others: Vec<Machine>,
    /// The options for `[node]` that its address needs.
    options: Vec<(String, String)>,
}

/// Gets this machine an id and registers its name.
fn enroll(
    arguments: &JoinArguments,
    name: &str,
    invitation: &Invitation,
    client: &mut Client,
) -> io::Result<Enrolled> {
    for _ in 0..MAX_ATTEMPTS {
        let Membership { mut registry, mut members } = Membership::read(client)?;
        let bound = choose_address(arguments, name, &members, client)?;
        let (mut own, options) =
            (bound.machine(name.to_owned(), 0, arguments.witness), bound.options());
        // A closed port shows at once that no conflicting node runs at this address.
        drop(bound);
        let conflicts;
        (own.id, conflicts) = admit(&own, &registry.machines, &members)?;
        for conflict in &conflicts {
            check_gone(conflict, &own, &members, invitation, arguments.replace)?;
        }
        for conflict in conflicts.iter().filter(|conflict| members.contains(conflict)) {
            remove(client, conflict)?;
        }
        let is_other =
            |it: &Machine| it.id != own.id && conflicts.iter().all(|conflict| conflict.id != it.id);
        registry.machines.retain(|it| is_other(it) && it.name != name);
        registry.machines.push(own.as_typed());
        if registry.write(client)? {
            members.retain(is_other);
            return Ok(Enrolled { own, others: members, options });
        }
    }
    Err(io::Error::other("other machines kept joining at the same time: try again"))
}

/// The address that was given, or else this name's previous one, or else the source address towards
/// the cluster.
fn choose_address(
    arguments: &JoinArguments,
    name: &str,
    members: &[Machine],
    client: &mut Client,
) -> io::Result<Bound> {
    let wanted = arguments.machine.address.clone().unwrap_or_default();
    let same_name =
        members.iter().filter(|it| it.name == name && arguments.machine.listen.is_none());
    let earlier = same_name.flat_map(|it| it.typed.iter().chain([&it.address]));
    // A name that Debian maps to loopback needs all interfaces, and the machine may have listened
    // on only one.
    let earlier = earlier.filter(|it| wanted.has_host() || !address::is_own_name(it));
    let other = client.session().servers().first().map(|server| server.address);
    if let Some(bound) =
        earlier.filter(|it| wanted.is(it)).find_map(|it| address::bind(it, None, other).ok())
    {
        return Ok(bound);
    }
    let other = other.ok_or_else(|| io::Error::other("the invitation names no server"))?;
    let bound = arguments.machine.bind(Some(other))?;
    let kind = |it: SocketAddr| (it.is_ipv4(), it.ip().is_loopback());
    if kind(bound.address) != kind(other) {
        return Err(io::Error::other(format!(
            "the server at {other} could not reach {}: pass another --address",
            bound.address
        )));
    }
    Ok(bound)
}

/// Chooses the id of `own`, and lists the machines that must be gone for it to join.
///
/// A member with the same name, address and kind is this machine before it was wiped, and passes
/// on its id. Other ids are never used twice.
fn admit(
    own: &Machine,
    registered: &[Machine],
    members: &[Machine],
) -> io::Result<(u32, Vec<Machine>)> {
    let is_wiped = |it: &&Machine| {
        (&it.name, &it.address, it.witness) == (&own.name, &own.address, own.witness)
    };
    if let Some(earlier) = members.iter().find(is_wiped) {
        return Ok((earlier.id, Vec::new()));
    }
    let conflicts = members.iter().filter(|it| it.name == own.name || it.address == own.address);
    // At this address, it would be an earlier attempt of this machine.
    let joining = registered.iter().filter(|it| {
        let is_here = it.address == own.address || Some(&it.address) == own.typed.as_ref();
        it.name == own.name && !is_here && members.iter().all(|m| m.id != it.id)
    });
    let last = registered.iter().chain(members).map(|it| it.id).max().unwrap_or(0);
    let id = last.checked_add(1).ok_or_else(|| io::Error::other("the ids are used up"))?;
    Ok((id, conflicts.chain(joining).cloned().collect()))
}

/// Refuses to take the place of a machine that runs, or of any without `--replace`.
fn check_gone(
    conflict: &Machine,
    own: &Machine,
    members: &[Machine],
    invitation: &Invitation,
    replace: bool,
) -> io::Result<()> {
    let Machine { name, address, witness, .. } = conflict;
    let survey = Surveyor::with_key(vec![conflict.clone()], invitation.keys()).ask_twice()?;
    let kind = if *witness { "witness" } else { "server" };
    let remedy = if survey.others.iter().any(Finding::has_listed_id) {
        "It is running, so pass another --name"
    } else if replace {
        return Ok(());
    } else if *address == own.address {
        "To join in its place, pass --replace"
    } else {
        "Pass another --name, or --replace if that machine is gone for good"
    };
    let state =
        if members.contains(conflict) { "" } else { ", which was removed or has yet to start" };
    Err(io::Error::other(format!(
        "the cluster already knows a {kind} {name} at {address}{state}; nothing was changed. {remedy}"
    )))
}

fn remove(client: &mut Client, conflict: &Machine) -> io::Result<()> {
    let removed = client.session().change_members(Change::Remove(NodeId(conflict.id)));
    removed.map_err(|why| io::Error::other(format!("removing {}: {why}", conflict.name)))?;
    complain(format_args!("Removed {} at {}.", conflict.name, conflict.address));
    Ok(())
}

/// Each failed attempt means that another machine has registered.
const MAX_ATTEMPTS: usize = coracle_server::internal::limits::MAX_NODES;

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str, id: u32, port: u16) -> Machine {
        Machine {
            name: name.to_owned(),
            id,
            address: format!("10.0.0.1:{port}"),
            witness: false,
            typed: None,
        }
    }

    #[test]
    fn only_a_wiped_member_gets_an_id_that_was_used() {
        let members = [machine("a", 1, 1), machine("b", 2, 2)];
        let registered = [machine("a", 1, 1), machine("b", 2, 2), machine("left", 7, 7)];
        let admit = |own| {
            let (id, conflicts) = admit(&own, &registered, &members).unwrap();
            (id, conflicts.iter().map(|conflict| conflict.id).collect::<Vec<_>>())
        };
        assert_eq!(admit(machine("b", 0, 2)), (2, vec![]));
        assert_eq!(admit(machine("new", 0, 3)), (8, vec![]));
        assert_eq!(admit(machine("left", 0, 7)), (8, vec![]));
        assert_eq!(admit(machine("new", 0, 7)), (8, vec![]));
        assert_eq!(admit(machine("left", 0, 3)), (8, vec![7]));
        assert_eq!(admit(machine("b", 0, 3)), (8, vec![2]));
        assert_eq!(admit(machine("b", 0, 1)), (8, vec![1, 2]));
        assert_eq!(admit(Machine { witness: true, ..machine("b", 0, 2) }), (8, vec![2]));
    }
}
