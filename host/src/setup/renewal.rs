//! Starts a new cluster on a machine after a disaster, from a backup or from its own data.

mod guards;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use coracle::{Epoch, Index};
use coracle_disk::internal::ReadOnly;
use coracle_machines::store::Capacity;
use coracle_server::Keyring;
use coracle_server::address::{any_address, listen_address};
use coracle_store::Client;

use super::aside::{Locked, Position, holds_data};
use super::invitation::Invitation;
use super::site::{self, Site};
use super::survey::{Survey, Surveyor};
use super::unit::{self, Paused, Restart};
use super::{MachineArguments, address, init, lineage, own_node};
use crate::os::UdpSocket;
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::settings::machines::{Registry, with_host_name};
use crate::settings::sizes::store_capacity;
use crate::system::files;
use crate::text::print::complain;
use crate::text::progress::Meter;
use guards::{
    check_address_unused, check_silent, check_stopped, non_blank_machines, warn_of_others,
};

/// How a backup is restored on this machine.
pub struct Restoration<'a> {
    pub machine: &'a MachineArguments,
    /// The machines that the backup knows.
    pub registry: Registry,
    /// The epoch of the backup.
    pub epoch: Epoch,
    /// The keys and bytes that its store holds.
    pub used: Capacity,
    /// Options for the configuration file, if there is none yet.
    pub options: Vec<(String, String)>,
    pub force: bool,
    pub ignores_running: bool,
    pub shows_invitation: bool,
}

/// Where a backup is to be written.
pub struct Target<'a> {
    /// An empty directory.
    pub path: &'a Path,
    /// The directory that its files end up in.
    pub data_dir: &'a Path,
    pub id: u32,
    /// The highest index that an earlier cluster is known to have reached.
    pub after: Index,
    /// The machines that may have been restored too, with the same key.
    pub machines: &'a [Machine],
}

/// Writes a backup, and returns the first index and a description.
pub trait Write: FnOnce(&Target<'_>) -> io::Result<(Index, String)> {}

impl<F: FnOnce(&Target<'_>) -> io::Result<(Index, String)>> Write for F {}

impl Restoration<'_> {
    /// Sets this machine up as the only member of a new cluster, and starts it.
    ///
    /// # Errors
    /// They say what to do.
    pub fn run(self, write: impl Write) -> io::Result<()> {
        let site = Site::open()?;
        let (file, others) = match site.existing()? {
            Some(file) => self.keep_setup(&site, &file, write).map(|others| (file, others))?,
            None => self.set_up(&site, write)?,
        };
        record_former_machines(&file, &others);
        unit::start(&site, &file, self.machine, Restart::Always)?;
        unit::restart_agents(&site)?;
        if self.shows_invitation { invite(&file) } else { Ok(()) }
    }

    /// Returns the other machines of the old cluster.
    fn keep_setup(
        &self,
        site: &Site,
        file: &ConfigFile,
        write: impl Write,
    ) -> io::Result<Vec<Machine>> {
        self.machine.check_same(file)?;
        let own = own_server(file)?;
        own_node::check_own_address(file)?;
        self.check_data(&file.data_dir)?;
        let needs_name = !self.registry.knows(own);
        if needs_name {
            self.check_capacity(file)?;
        }
        let surveyor =
            Surveyor::of_all_clusters(file, &self.registry.machines)?.restoring(self.epoch);
        let old = surveyor.ask_twice()?;
        if !self.ignores_running {
            check_stopped(&old)?;
        }
        let paused = Paused::new(site)?;
        let locked = Locked::new(&file.data_dir, site.account()?)?;
        // A blank node may have joined a cluster since.
        self.check_data(&file.data_dir)?;
        if !self.ignores_running {
            check_silent(file, &surveyor)?;
        }
        self.fill(site, &locked, own.id, Some(&old), write, |staged| match needs_name {
            true => register(file, staged, listen_address(&own.address)?, own),
            false => Ok(()),
        })?;
        paused.keep();
        Ok(non_blank_machines(&old))
    }

    /// Refuses a store that would be too full to register this machine.
    fn check_capacity(&self, file: &ConfigFile) -> io::Result<()> {
        let (used, allowed) = (self.used, store_capacity(file)?);
        let (option, used, allowed) = if used.bytes >= allowed.bytes {
            ("store-bytes", used.bytes, allowed.bytes)
        } else if used.keys >= allowed.keys {
            ("store-keys", used.keys, allowed.keys)
        } else {
            return Ok(());
        };
        Err(io::Error::other(format!(
            "the backup needs `{option}` above {used}, and {} allows {allowed}; nothing was changed. Raise \
             it under [node] on every server, and repeat this command",
            file.path.display()
        )))
    }

    /// Replaces the data by the backup. Whatever may fail comes before the old data moves.
    fn fill(
        &self,
        site: &Site,
        locked: &Locked<'_>,
        id: u32,
        old: Option<&Survey>,
        write: impl Write,
        prepare: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (data_dir, account) = (locked.path(), site.account()?);
        let mut reached: Vec<_> =
            old.into_iter().flat_map(Survey::statuses).map(Position::from).collect();
        let mut machines = Vec::new();
        if let Some(old) = old {
            machines.extend(old.others.iter().map(|other| other.machine.clone()));
            machines.extend(lineage::former_machines(data_dir)?);
        }
        match locked.position() {
            Ok(position) => reached.extend(position),
            Err(_) => complain(
                "warning: the old data cannot be read, so its version is unknown. If another machine was \
                 restored or recovered after this backup, restore again with --after-version",
            ),
        }
        let after = reached.iter().map(|it| it.last).max().unwrap_or_default();
        let after = lineage::floor(data_dir, after)?;
        complain(locked.replace(|path| {
            let (first, result) =
                write(&Target { path, data_dir, id, after, machines: &machines })?;
            lineage::reach(data_dir, first)?;
            prepare(path)?;
            site::hand_over(path, account)?;
            Ok(result)
        })?);
        site::hand_over(data_dir, account)
    }

    fn set_up(&self, site: &Site, write: impl Write) -> io::Result<(ConfigFile, Vec<Machine>)> {
        site.check_unused()?;
        let (name, data_dir) = (self.machine.name()?, site.data_dir(self.machine)?);
        self.check_data(&data_dir)?;
        let bound = self.bind(&name)?;
        let (known, address) = (&self.registry.machines, bound.address);
        if !self.ignores_running {
            check_address_unused(&bound, known)?;
        }
        // Surviving machines keep their ids.
        let next_id = known.iter().map(|it| it.id).max().unwrap_or(0).saturating_add(1);
        let id = known.iter().find(|it| it.name == name).map_or(next_id, |it| it.id);
        let own = bound.machine(name, id, false).as_typed();
        let options = [bound.options(), self.options.clone()].concat();
        let draft = site.draft(&own.name, &data_dir, &options, std::slice::from_ref(&own))?;

        let (account, key) = (site.account()?, key::new()?);
        self.fill(site, &Locked::new(&data_dir, account)?, id, None, write, |staged| {
            register(&draft.file, staged, address, &own)
        })?;
        site::write_key(&site.key_file(), &key, account)?;
        files::replace(&site.path, &draft.text, 0o644, None)?;
        let is_here =
            |machine: &Machine| any_address(&machine.address).is_ok_and(|at| at == address);
        let others =
            known.iter().filter(|machine| machine.id != id && !is_here(machine)).cloned().collect();
        let (name, path) = (own.name, site.path.display());
        complain(format_args!(
            "Set up as {name} at {} with a new key, configured in {path}.",
            own.address
        ));
        Ok((draft.file, others))
    }

    /// Binds the host name that the backup has for this machine, unless another address is asked for.
    fn bind(&self, name: &str) -> io::Result<address::Bound> {
        let known = self.registry.machines.iter().find(|it| it.name == name);
        let typed = known.and_then(|it| with_host_name(&it.address));
        if let Some(typed) = typed.filter(|_| self.machine.address.is_none()) {
            match address::bind(&typed, None, None) {
                Ok(bound) => return Ok(bound),
                Err(_) => complain(format_args!(
                    "warning: the backup knows {name} as {typed}, which cannot be bound here, so this \
                     machine uses its IP address"
                )),
            }
        }
        self.machine.bind(None)
    }

    fn check_data(&self, directory: &Path) -> io::Result<()> {
        if self.force || !holds_data(directory)? {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} holds data, which may be newer than the backup; nothing was changed. To continue from \
             it, use `coracle recover`. To set it aside, pass --force",
            directory.display()
        )))
    }
}

/// The recovery of this machine from its own data.
pub struct Survivor {
    site: Site,
    file: ConfigFile,
    ignores_running: bool,
}

/// A survivor's stopped node, which starts again if this is dropped.
pub struct Pause<'a> {
    paused: Paused<'a>,
    /// The machines that may hold data of the old cluster.
    others: Vec<Machine>,
}

impl Survivor {
    /// Finds this machine's files.
    ///
    /// # Errors
    /// If it is not set up as a server.
    pub fn open(ignores_running: bool) -> io::Result<Self> {
        let site = Site::open()?;
        let file = site.existing()?.ok_or_else(|| {
            let path = site.path.display();
            io::Error::other(format!("there is no {path}: name a data directory, or pass --server"))
        })?;
        own_server(&file)?;
        Ok(Self { site, file, ignores_running })
    }

    pub fn data_dir(&self) -> &Path {
        &self.file.data_dir
    }

    /// Stops the node until the result is dropped.
    ///
    /// # Errors
    /// If the old cluster may still run, or the node cannot be stopped.
    pub fn pause(&self) -> io::Result<Pause<'_>> {
        own_node::check_owner(&self.file)?;
        own_node::check_own_address(&self.file)?;
        let surveyor = Surveyor::of_all_clusters(&self.file, &[])?;
        let old = surveyor.ask_twice()?;
        // A contradicted node may have better data than a cluster that works.
        let is_served = |epoch| match Position::of_own(old.own.as_ref(), self.data_dir()) {
            Ok(Some(own)) => own.epoch == epoch && !own.is_contradicted,
            Ok(None) | Err(_) => true,
        };
        if old.own.is_some_and(|own| own.leader.is_some())
            || !self.ignores_running && old.working().any(is_served)
        {
            return Err(io::Error::other(HAS_LEADER));
        }
        if !self.ignores_running {
            check_stopped(&old)?;
        }
        let paused = Paused::new(&self.site)?;
        // Without systemd the node may still run, which reading its directory reports.
        if !self.ignores_running && ReadOnly::look(self.data_dir()).is_ok() {
            check_silent(&self.file, &surveyor)?;
        }
        Ok(Pause { paused, others: non_blank_machines(&old) })
    }

    /// Starts the recovered node.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start(&self, Pause { paused, others }: Pause<'_>) -> io::Result<()> {
        paused.keep();
        record_former_machines(&self.file, &others);
        unit::start(&self.site, &self.file, &MachineArguments::default(), Restart::Always)?;
        unit::restart_agents(&self.site)
    }
}

/// Guards a command that names this machine's own data directory, and leaves its node to the operator.
/// `more` are machines that the file may not know.
///
/// # Errors
/// If another node of the old cluster runs.
pub fn check_others_stopped(file: &ConfigFile, more: &[Machine]) -> io::Result<()> {
    let surveyor = Surveyor::of_all_clusters(file, more)?;
    let old = surveyor.ask_twice()?;
    check_stopped(&old)?;
    // Its own node may still run, which the command then reports.
    if old.own.is_some() { Ok(()) } else { check_silent(file, &surveyor) }
}

/// Names the machines of the old cluster, and remembers them for the next restore or recovery.
fn record_former_machines(file: &ConfigFile, others: &[Machine]) {
    warn_of_others(others);
    // The new data is in place, so its node must start.
    if let Err(why) = lineage::add_former_machines(&file.data_dir, others) {
        complain(format_args!("warning: a later recovery will not ask these machines: {why}"));
    }
}

fn own_server(file: &ConfigFile) -> io::Result<&Machine> {
    let own = file.own().filter(|own| !own.witness);
    own.ok_or_else(|| io::Error::other("this machine holds no data: run this command on a server"))
}

/// Runs the restored node until it has stored this machine's name and `address`.
///
/// The restore may still fail, so no waiting node must join it. It therefore runs on a loopback port of
/// its own, with a key that is used only here.
fn register(
    file: &ConfigFile,
    staged: &Path,
    address: SocketAddr,
    own: &Machine,
) -> io::Result<()> {
    let loopback: IpAddr =
        if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    let socket = UdpSocket::bind((loopback, 0))?;
    let bound = address::Bound { text: own.address.clone(), address, listen: None, socket };
    let keys = Keyring::new(&[key::new()?]);
    let (file, machine) =
        (&ConfigFile { data_dir: staged.to_owned(), ..file.clone() }, own.clone());
    let prepare = move |client: &mut Client| Registry::enter(client, &machine);
    let run = || init::run_alone(file, bound, own.id, Some(&keys), false, prepare);
    Meter::for_directory(&file.data_dir).during("registering this machine", run)
}

fn invite(file: &ConfigFile) -> io::Result<()> {
    match file.key_file.as_deref().map(key::open_default).transpose()? {
        Some(keys) => Invitation::of(file, Some(&keys))?.show(),
        None => Ok(()),
    }
}

const HAS_LEADER: &str = "the cluster has a leader, so it needs no recovery; nothing was changed. To repair \
    or replace a machine, run `coracle invite` on a healthy one and `coracle join` on that one";
