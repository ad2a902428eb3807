//! Finds the nodes of a cluster that is about to be given up, which could go on beside its successor.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Epoch, RoleName, Status};
use coracle_disk::DiskError;
use coracle_server::address::{any_address, server};
use coracle_server::is_of_member;

use super::aside::Position;
use super::{address, init};
use crate::os;
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::text::print::complain;

/// The machines of this one's cluster, and the nodes that answer to its key.
pub struct OldCluster<'a> {
    file: &'a ConfigFile,
    /// All but this one.
    pub others: Vec<Machine>,
    /// This one's too.
    running: Vec<(Machine, Status)>,
}

impl<'a> OldCluster<'a> {
    /// Asks the machines that this one knows, and those of `more` that it does not.
    pub fn survey(file: &'a ConfigFile, more: &[Machine]) -> io::Result<Self> {
        let mut machines = file.machines();
        for machine in more {
            if machines.iter().all(|it| it.name != machine.name && it.address != machine.address) {
                machines.push(machine.clone());
            }
        }
        let keys = file.key_file.as_deref().map(key::open_default).transpose()?;
        let found: Vec<_> =
            machines.iter().filter_map(|it| Some((it, look_up(file, it)?))).collect();
        let mut running = Vec::new();
        for is_ipv4 in [true, false] {
            let addresses = found.iter().map(|(_, at)| *at).filter(|at| at.is_ipv4() == is_ipv4);
            let Some(first) = addresses.clone().next() else { continue };
            let told = os::session(&[server(first)], keys.as_ref())?.statuses_at(addresses, PROBE);
            for (at, status) in told {
                let machine = found.iter().find(|(_, address)| *address == at);
                running.extend(machine.map(|(machine, _)| ((*machine).clone(), status)));
            }
        }
        machines.retain(|it| Some(it) != file.own());
        Ok(Self { file, others: machines, running })
    }

    /// The statuses of those that hold data.
    pub fn statuses(&self) -> impl Iterator<Item = &Status> {
        self.members().map(|(_, status)| status)
    }

    fn members(&self) -> impl Iterator<Item = &(Machine, Status)> {
        self.running.iter().filter(|(_, it)| it.role != RoleName::Blank)
    }

    /// The other machines, except those that answer as blank: they join by themselves.
    pub fn others_with_data(&self) -> Vec<Machine> {
        let is_blank = |machine: &Machine| {
            self.running.iter().any(|(it, status)| it == machine && status.role == RoleName::Blank)
        };
        self.others.iter().filter(|it| !is_blank(it)).cloned().collect()
    }

    pub fn own_status(&self) -> Option<&Status> {
        self.running.iter().find(|(it, _)| Some(it) == self.file.own()).map(|(_, status)| status)
    }

    /// How far this machine's node has come, whether it runs or not. `None` if it is blank.
    pub fn own_position(&self) -> Result<Option<Position>, DiskError> {
        match self.own_status() {
            Some(status) => Ok((status.epoch != Epoch(0)).then(|| status.into())),
            None => Position::read(&self.file.data_dir),
        }
    }

    /// The epochs in which a node knows a leader.
    pub fn working(&self) -> impl Iterator<Item = Epoch> {
        self.statuses().filter(|it| it.leader.is_some()).map(|it| it.epoch)
    }

    /// Refuses if another node answers that could help the old cluster to a majority.
    pub fn check_stopped(&self) -> io::Result<()> {
        let running = self.members().map(|(machine, _)| machine);
        let running: Vec<_> =
            running.filter(|it| self.others.contains(it) && self.counts(it)).collect();
        if running.is_empty() {
            return Ok(());
        }
        let mut leaders = self.members().filter(|(_, it)| it.role == RoleName::Leader);
        // Data that cannot be read is reported later, and only costs this hint.
        let is_successor = |status: &Status| matches!(self.own_position(), Ok(Some(own)) if own.epoch != status.epoch && own.last < status.last.index);
        if let Some((Machine { name, .. }, _)) = leaders.find(|(_, status)| is_successor(status)) {
            return Err(io::Error::other(format!(
                "{name} already leads a restored or recovered cluster; nothing was changed. Run `coracle \
                 invite` there, and `coracle join` here. To give that one up too, stop its nodes first"
            )));
        }
        Err(io::Error::other(format!(
            "the node still runs on these machines, which could go on as a second cluster; nothing was \
             changed.{}\nRun `{DISABLE}` on each, so that a reboot does not start it again. \
             --ignore-running goes on regardless",
            list(running)
        )))
    }

    /// Refuses if a node sends to this machine, whose own node is stopped. One with another key does not
    /// answer, but its cluster may well be working.
    pub fn check_silent(&self) -> io::Result<()> {
        let Some(own) = self.file.own() else { return Ok(()) };
        let bound = match address::bind_own(self.file, own) {
            Ok(bound) => bound,
            Err(why) => {
                complain(format_args!("warning: cannot listen for other nodes: {why}"));
                return Ok(());
            }
        };
        let found: Vec<_> =
            self.others.iter().filter_map(|it| Some((it, look_up(self.file, it)?))).collect();
        let sender = |from| found.iter().find(|(_, at)| *at == from).map(|(machine, _)| *machine);
        // The leader may have joined while this machine was off.
        let counts =
            |from, start: &[u8]| sender(from).map_or(is_of_member(start), |it| self.counts(it));
        // A sender greets again after two silent heartbeats.
        let heartbeat = self.file.timing().map_err(io::Error::other)?.heartbeat;
        let duration = Duration::from_micros(heartbeat.times(3).0).max(init::LISTENING);
        let Some(from) = init::listen(&bound.socket, duration, counts)? else { return Ok(()) };
        let name = sender(from).map_or("a node", |it| &it.name);
        Err(io::Error::other(format!(
            "{name} at {from} is running: it sends to this machine, perhaps with another key; nothing was \
             changed. If `coracle health` finds a leader there, run `coracle invite` there and `coracle \
             join` here. To give that cluster up, run `{DISABLE}` there. Such datagrams are not \
             authenticated, and --ignore-running goes on regardless"
        )))
    }

    /// Witnesses are harmless without a server.
    fn counts(&self, machine: &Machine) -> bool {
        !machine.witness || self.others.iter().any(|it| !it.witness)
    }
}

/// Says which machines must not start again.
pub fn name_others(others: &[Machine]) {
    if !others.is_empty() {
        complain(format_args!(
            "These machines of the old cluster have not joined yet:{}\nIf enough of their nodes start, as \
             after a reboot, they are a second cluster. Unless this is a drill, run `{DISABLE}` on each \
             now. `coracle join` then sets its data aside, and enables it again. On a machine that is new, \
             also repeat `coracle service add`.",
            list(others)
        ));
    }
}

fn list<'a>(machines: impl IntoIterator<Item = &'a Machine>) -> String {
    let line = |Machine { name, address, witness, .. }: &Machine| {
        format!("\n  {name} at {address}{}", if *witness { ", a witness" } else { "" })
    };
    machines.into_iter().map(line).collect::<Vec<_>>().concat()
}

/// A machine that is gone may have lost its name too.
fn look_up(file: &ConfigFile, machine: &Machine) -> Option<SocketAddr> {
    any_address(&file.reached_here(&machine.address)).inspect_err(|why| log::warn!("{why}")).ok()
}

const DISABLE: &str = "systemctl disable --now coracle";
/// How long a node that runs may take to answer.
const PROBE: Duration = Duration::from_secs(2);
