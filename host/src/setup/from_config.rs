//! `coracle init --from-config`: forms the cluster that a configuration file describes, or joins it.
//!
//! One server forms it alone, as in `init`, and the waiting nodes of the others join. Any server may do
//! so, but never two: each first silences its own node, and then needs all others to answer as blank.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use coracle_server::internal::address::look_up_servers;
use coracle_store::Client;

use super::address::Bound;
use super::aside::{FORMING, holds_cluster};
use super::site::{self, Site};
use super::survey::{Finding, Survey, Surveyor, Verdict};
use super::unit::{self, Paused, Restart};
use super::{MachineArguments, address, config, init, own_node};
use crate::os::{Instant, thread};
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::settings::machines::Registry;
use crate::system::files::{self, named};
use crate::text::print::complain;

/// Makes sure that the file's cluster exists and, with systemd, that this machine's node is a member.
///
/// # Errors
/// They say what to do. The command can always be repeated.
pub fn run(site: &Site, arguments: &MachineArguments, force: bool) -> io::Result<()> {
    let file = site.existing()?.ok_or_else(|| {
        let path = site.path.display();
        io::Error::other(format!("there is no {path}: write it, or leave out --from-config"))
    })?;
    let own = arguments.check_same(&file)?;
    site.account()?;
    unit::check_reachable(site, &file.data_dir)?;
    if let Some(given) = key::file().filter(|it| Some(*it) != file.key_file.as_deref())
        && site.systemd.is_some()
    {
        return Err(io::Error::other(format!(
            "the node's unit would not use the key in {}: name it as `key-file` in {}, or leave out \
             --key-file and CORACLE_KEY_FILE",
            given.display(),
            file.path.display()
        )));
    }
    config::check(&file)?;
    file.key_file.as_deref().map_or(Ok(()), key::load_default)?;
    let founder = Founder { site, file: &file, own, force };
    let node = own_node::prepare(site, &file)?;
    if founder.is_unfinished()? || !node.holds_data {
        site::hand_over(&file.data_dir, site.account()?)?;
    }
    if node.holds_data {
        founder.resume(arguments, node.is_answering)
    } else {
        founder.enter(arguments)
    }
}

struct Founder<'a> {
    site: &'a Site,
    file: &'a ConfigFile,
    own: &'a Machine,
    force: bool,
}

impl Founder<'_> {
    /// Makes sure that a node with data runs.
    fn resume(&self, arguments: &MachineArguments, is_answering: bool) -> io::Result<()> {
        let Self { site, file, own, .. } = *self;
        complain(ALREADY_A_MEMBER);
        let starts_unit = site.systemd.is_some() && !arguments.no_start;
        if self.is_unfinished()? && !starts_unit && !is_answering {
            self.register_alone(address::bind_own(file, own)?, false)?;
        }
        if starts_unit || !is_answering {
            unit::start(site, file, arguments, Restart::Never)?;
        } else {
            unit::launch(site, file, arguments, Restart::Never)?;
        }
        if self.is_unfinished()? {
            self.register_running(arguments.timeout())?;
        }
        Ok(())
    }

    /// Has a node without data form the cluster, or join it.
    fn enter(&self, arguments: &MachineArguments) -> io::Result<()> {
        let Self { site, file, .. } = *self;
        let diagnose = |error| own_node::diagnose(file, error);
        // The others need its answer, also after this command has given up.
        let is_launched =
            unit::launch(site, file, arguments, Restart::IfBlank).map_err(diagnose)?.is_some();
        let is_running = self.await_cluster(arguments.timeout())?;
        if self.is_unfinished()? {
            self.register_running(arguments.timeout())?;
        }
        if is_launched || !is_running {
            return unit::start(site, file, arguments, Restart::Never).map_err(diagnose);
        }
        if !self.holds_data()? {
            complain("If the file has changed since the node started, restart the node.");
        }
        Ok(())
    }

    /// Returns once a cluster exists, which this machine may have formed, and says whether its node runs.
    fn await_cluster(&self, timeout: Duration) -> io::Result<bool> {
        let (started, mut blank_since, mut reported) = (Instant::now(), None, String::new());
        loop {
            let survey = Surveyor::of_listed(self.file).ask()?;
            if self.holds_data()? {
                complain(ALREADY_A_MEMBER);
                return Ok(survey.own.is_some());
            }
            if let Some(server) = survey.server() {
                own_node::check_vacant(self.file, &survey)?;
                complain(format_args!(
                    "Found the cluster of {}. This machine is a member once its node has joined.",
                    server.machine.name
                ));
                return Ok(survey.own.is_some());
            }
            if survey.witness_advice().is_none() {
                self.check_list()?;
            }
            blank_since =
                survey.are_others_blank().then(|| blank_since.unwrap_or_else(Instant::now));
            let is_late = started.elapsed() >= timeout;
            let is_turn =
                blank_since.is_some_and(|since| is_late || since.elapsed() >= self.delay());
            if is_turn && !self.own.witness {
                if self.form()? {
                    return Ok(false);
                }
                blank_since = None;
            }
            let state = survey.to_string();
            if is_late {
                return Err(unformed(&survey));
            }
            if state != reported {
                complain(format_args!("Waiting for a cluster: {state}."));
                reported = state;
            }
            thread::sleep(PAUSE);
        }
    }

    fn holds_data(&self) -> io::Result<bool> {
        holds_cluster(&self.file.data_dir).map_err(io::Error::other)
    }

    /// With fewer machines, too few lost disks would look like a new cluster.
    fn check_list(&self) -> io::Result<()> {
        let (path, listed) = (self.file.path.display(), &self.file.listed);
        let why = if listed.len() < MIN_MACHINES {
            format!("at least {MIN_MACHINES} machines")
        } else if 2 * listed.iter().filter(|it| it.witness).count() > listed.len() {
            "at least as many servers as witnesses".to_owned()
        } else {
            return Ok(());
        };
        Err(io::Error::other(format!(
            "no listed machine answers from a cluster, and to form one, {path} must list {why}"
        )))
    }

    /// How long this server lets those with lower ids go first. Two at once would block each other.
    fn delay(&self) -> Duration {
        let earlier = self.file.listed.iter().filter(|it| !it.witness && it.id < self.own.id);
        earlier.map(|_| HEAD_START).sum()
    }

    /// Forms the cluster, unless a machine is no longer blank or no longer answers.
    fn form(&self) -> io::Result<bool> {
        let Self { site, file, own, force } = *self;
        let paused = Paused::new(site)?;
        let bound = address::bind_own(file, own).map_err(|error| match error.kind() {
            ErrorKind::AddrInUse => io::Error::other(format!(
                "all other machines are ready for a new cluster, but the port of {} is in use: stop \
                 this machine's node, repeat this command, and start the node again",
                own.address
            )),
            _ => error,
        })?;
        let surveyor = Surveyor::of_listed(file);
        let survey = if force { surveyor.ask()? } else { surveyor.listen(&bound.socket)? };
        // A listed server may have formed the cluster meanwhile.
        let is_foreign = |other: &&Finding| {
            let is_listed = file.listed.contains(&other.machine);
            other.verdict == Verdict::UnknownKey || other.holds_data() && !is_listed
        };
        if let Some(foreign) = survey.others.iter().find(is_foreign) {
            return Err(io::Error::other(format!(
                "{} sends to this address, so this machine seems to belong to a cluster; nothing was \
                 changed. To go back into it, list one of its servers under [machines]. To create a second \
                 cluster, pass --force",
                foreign.machine.address
            )));
        }
        if self.holds_data()? || !survey.are_others_blank() {
            return Ok(false);
        }
        files::replace(&self.marker(), "", 0o644, None)?;
        self.register_alone(bound, true)?;
        paused.keep();
        complain(format_args!("Created a cluster with {} at {}.", own.name, own.address));
        Ok(true)
    }

    /// A file that exists from before the cluster is formed until its machines are registered.
    fn marker(&self) -> PathBuf {
        self.file.data_dir.join(FORMING)
    }

    fn is_unfinished(&self) -> io::Result<bool> {
        self.marker().try_exists().map_err(named(&self.marker()))
    }

    /// Registers the machines while this machine's node is stopped.
    fn register_alone(&self, bound: Bound, is_first_start: bool) -> io::Result<()> {
        let Self { site, file, own, .. } = *self;
        let machines = file.listed.clone();
        let prepare = move |client: &mut Client| register(client, &machines);
        let registered = init::run_alone(file, bound, own.id, key::keys(), is_first_start, prepare);
        // Even after a failure, the node's user must own what was written.
        site::hand_over(&file.data_dir, site.account()?)?;
        registered?;
        fs::remove_file(self.marker()).map_err(named(&self.marker()))
    }

    /// Registers the machines in a cluster that runs.
    fn register_running(&self, timeout: Duration) -> io::Result<()> {
        let servers = look_up_servers("servers", &self.file.list_from_here(&self.file.servers()))?;
        let mut client = Client::new(key::session(&servers)?);
        client.session().limit(timeout);
        register(&mut client, &self.file.listed)?;
        fs::remove_file(self.marker()).map_err(named(&self.marker()))
    }
}

fn unformed(survey: &Survey) -> io::Error {
    if let Some(advice) = survey.witness_advice() {
        return io::Error::other(format!("there is no cluster to join: {survey}. {advice}"));
    }
    let remedy = if survey.are_others_blank() {
        "Run this command on a server, and then repeat it here"
    } else {
        "A new one forms only when all listed machines answer: check their addresses, that their nodes \
         run with the same key, and that firewalls let UDP through. Then repeat this command"
    };
    io::Error::other(format!("there is no cluster yet: {survey}. {remedy}"))
}

/// Registers the machines whose names and ids are free.
///
/// Unlike `init`, this leaves the locks closed: the key is not new, so a holder from a lost cluster may
/// still be running.
fn register(client: &mut Client, machines: &[Machine]) -> io::Result<()> {
    loop {
        let mut registry = Registry::read(client)?;
        for machine in machines {
            if registry.machines.iter().all(|it| it.id != machine.id && it.name != machine.name) {
                registry.machines.push(machine.clone());
            }
        }
        if registry.write(client)? {
            return Ok(());
        }
    }
}

/// The minimum number of machines from which this command forms a cluster.
pub const MIN_MACHINES: usize = 3;
const ALREADY_A_MEMBER: &str = "This machine already belongs to a cluster.";
/// Enough for another server to finish a survey and to stop its node.
const HEAD_START: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);
