//! `coracle init`: creates a cluster with this machine as its only member.
//!
//! The cluster is formed here, once, and never by the node. So a node that loses its data cannot
//! form a second one.

use std::io::{self, ErrorKind};
use std::time::Duration;

use clap::Args;
use coracle_machines::store::Capacity;
use coracle_server::address::server;
use coracle_server::internal::ServerInternals;
use coracle_server::internal::address::from_here;
use coracle_server::{Keyring, Server};
use coracle_store::Client;
use coracle_store::internal::memory::suitable_limit;
use coracle_store::internal::open_locks;
use num_bigint::BigInt;

use super::address::Bound;
use super::invitation::Invitation;
use super::site::{self, Site};
use super::survey::Surveyor;
use super::unit::{self, Restart};
use super::{MachineArguments, aside, differs, from_config, own_node, start_over};
use crate::faults::SharedFaults;
use crate::os;
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::machines::Registry;
use crate::settings::sizes::{STORE_BYTES, STORE_KEYS, store_capacity, store_options};
use crate::settings::state_machine::machine;
use crate::settings::{key, memory};
use crate::system::{files, threads};
use crate::text::print::complain;
use crate::text::timing::Profile;

/// Arguments of `coracle init`.
#[derive(Args)]
pub struct InitArguments {
    #[command(flatten)]
    machine: MachineArguments,
    /// Timing preset for the network, which joining machines adopt [default: lan]
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// Do not print the invitation, as when the output is logged
    #[arg(long)]
    no_invitation: bool,
    /// Use the existing configuration file and key, which list all machines; for scripts
    ///
    /// Run it on every machine. It forms a cluster only when all of at least three listed machines
    /// answer and hold no data. Otherwise the node joins theirs, or the command waits for --timeout
    /// and exits with status 1. It is safe to repeat, and prints no invitation.
    ///
    /// It refuses a file that is another machine's, and data whose cluster a listed server has replaced
    /// by a restore or recovery. It restarts a node without data, so that changes of the file take
    /// effect, and never one with data.
    ///
    /// With systemd it starts the node, and waits until that is a member. Without, it succeeds once a
    /// cluster exists, and can form one only while this machine's node is stopped.
    #[arg(long, conflicts_with_all = ["name", "address", "listen", "data_dir", "profile"])]
    pub from_config: bool,
    /// Create a cluster even if other machines still send to this address
    #[arg(long)]
    force: bool,
}

/// Sets this machine up, unless it is already, and prints an invitation.
///
/// # Errors
/// They say what to do. The command can always be repeated.
pub fn run(arguments: &InitArguments) -> io::Result<()> {
    let site = Site::open()?;
    if arguments.from_config {
        return from_config::run(&site, &arguments.machine, arguments.force);
    }
    let file = if let Some(file) = site.existing()? {
        check_repeat(arguments, &file)?;
        own_node::resume(&site, &file, &arguments.machine, Restart::IfBlank)?;
        file
    } else {
        let file = create(arguments, &site)?;
        unit::start(&site, &file, &arguments.machine, Restart::Never)?;
        file
    };
    if arguments.no_invitation {
        return Ok(());
    }
    let keys = file.key_file.as_deref().map(key::open_default).transpose()?;
    Invitation::of(&file, keys.as_ref())?.show()
}

fn check_repeat(arguments: &InitArguments, file: &ConfigFile) -> io::Result<()> {
    let own = arguments.machine.check_same(file)?;
    let profile = file.option("profile").unwrap_or("lan");
    if arguments.profile.is_some_and(|wanted| wanted.to_string() != profile) {
        return Err(differs(file, &format!("the profile {profile}"), "Leave out --profile"));
    }
    complain(format_args!("This machine is already set up as {} at {}.", own.name, own.address));
    if !aside::holds_data(&file.data_dir)? {
        if file.listed.len() >= from_config::MIN_MACHINES {
            complain("If the file describes a new cluster, `coracle init --from-config` forms it.");
        }
        complain(format_args!(
            "warning: its data is gone, so its node forms no cluster. To go back into the old one, run \
             `coracle invite` on another member and `coracle join` here. If there is none, see `coracle restore`. {}",
            start_over(file)
        ));
    }
    Ok(())
}

fn create(arguments: &InitArguments, site: &Site) -> io::Result<ConfigFile> {
    site.check_unused()?;
    let (name, data_dir) = (arguments.machine.name()?, site.data_dir(&arguments.machine)?);
    // This file shows that the data is from an interrupted attempt, which no other machine has
    // seen.
    let pending = site.path.with_added_extension("init");
    let is_resumed = match ConfigFile::read(&pending) {
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        earlier => earlier?.data_dir == data_dir,
    };
    if !is_resumed {
        aside::check_blank(&data_dir)?;
    }
    let bound = arguments.machine.bind(None)?;
    if !arguments.force
        && let Some(sender) =
            Surveyor::without_key(Vec::new()).listen(&bound.socket)?.others.first()
    {
        // A machine that was reinstalled has no other trace of its cluster.
        let from = &sender.machine.address;
        return Err(io::Error::other(format!(
            "{from} sends to this address, so this machine seems to belong to a cluster; nothing was \
             changed. To go back into it, run `coracle invite` there and `coracle join` here. To \
             create a second cluster, pass --force"
        )));
    }
    let own = bound.machine(name, 1, false).as_typed();
    let profile = arguments.profile.map(|profile| ("profile".to_owned(), profile.to_string()));
    let bytes = memory::available().map_or(STORE_BYTES, suitable_limit);
    let capacity = Capacity { keys: STORE_KEYS, bytes };
    let options: Vec<_> =
        bound.options().into_iter().chain(profile).chain(store_options(capacity)).collect();
    let draft = site.draft(&own.name, &data_dir, &options, std::slice::from_ref(&own))?;
    memory::check(bytes, 0);

    let (account, key) = (site.account()?, key::new()?);
    if !is_resumed {
        aside::clear_blank(&data_dir, account)?;
    }
    files::replace(&pending, &draft.text, 0o644, None)?;
    site::hand_over(&data_dir, account)?;
    let (keys, first) = (Keyring::new(&[key]), vec![own.clone()]);
    let prepare = move |client: &mut Client| prepare_store(client, first);
    run_alone(&draft.file, bound, own.id, Some(&keys), !is_resumed, prepare)?;
    site::hand_over(&data_dir, account)?;
    site::write_key(&site.key_file(), &key, account)?;
    files::rename(&pending, &site.path).map_err(files::named(&site.path))?;
    complain(format_args!(
        "Created a cluster with {} at {}, configured in {}.",
        own.name,
        own.address,
        site.path.display()
    ));
    Ok(draft.file)
}

/// Runs a cluster's only node until `prepare` has returned.
pub(super) fn run_alone(
    file: &ConfigFile,
    bound: Bound,
    id: u32,
    keys: Option<&Keyring>,
    is_first_start: bool,
    prepare: impl FnOnce(&mut Client) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let store = machine(&BigInt::ZERO, store_capacity(file)?);
    let listen = bound.socket.local_addr()?;
    let node = Server::new(store).id(id).listen(listen.to_string()).data_dir(&file.data_dir);
    let node = node.advertise(bound.address.to_string());
    // As in `coracle node`: checking a snapshot would take as much memory again.
    let node = node.trust_snapshots().private();
    // Only `--from-config` may have no key, and it has checked that the file's node may run without.
    let node = keys.into_iter().fold(node.plain(), |node, keys| node.keys(keys.clone()));
    let node = if is_first_start { node.first_start() } else { node };
    let mut steps = os::open_member(node, bound.socket, None::<SharedFaults>)?;
    let mut client = Client::new(os::session(&[server(from_here(listen))], keys)?);
    client.session().limit(FORMING_LIMIT);
    let member = steps.handle();
    let preparing = threads::spawn("client", move || {
        let prepared = prepare(&mut client);
        member.leave("the cluster is formed");
        prepared
    })?;
    steps.run()?;
    preparing.join().unwrap_or_else(|_| Err(io::Error::other("the client has panicked")))
}

/// Opens the locks of a cluster with a new key, and registers its first machines.
fn prepare_store(client: &mut Client, machines: Vec<Machine>) -> io::Result<()> {
    open_locks(client, os::date()).map_err(io::Error::other)?;
    let mut registry = Registry::read(client)?;
    registry.machines = machines;
    // No invitation exists yet, so nobody else can have changed it.
    registry.write(client).map(drop)
}

const FORMING_LIMIT: Duration = Duration::from_secs(30);
