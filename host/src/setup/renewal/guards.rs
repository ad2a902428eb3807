//! Keeps a restore or a recovery from starting a new cluster beside nodes of the old one.

use std::io;

use crate::settings::config_file::{ConfigFile, Machine};
use crate::setup::address::{self, Bound};
use crate::setup::survey::{Finding, Survey, Surveyor, Verdict};
use crate::text::print::complain;

/// Refuses if another node runs that could help the old cluster to a majority.
pub fn check_stopped(survey: &Survey) -> io::Result<()> {
    if let Some(successor) = survey.successor() {
        return Err(io::Error::other(format!(
            "{} already leads a restored or recovered cluster; nothing was changed. Run `coracle \
             invite` there, and `coracle join` here. To give that one up too, stop its nodes first",
            successor.machine.name
        )));
    }
    let others = || survey.others.iter().filter(|other| counts(survey, &other.machine));
    let running: Vec<_> = others().filter(|other| other.holds_data()).collect();
    if !running.is_empty() {
        return Err(io::Error::other(format!(
            "the node still runs on these machines, which could go on as a second cluster; nothing was \
             changed.{}\nRun `{DISABLE}` on each, so that a reboot does not start it again. \
             --ignore-running goes on regardless",
            list(running.iter().map(|other| &other.machine))
        )));
    }
    let Some(sender) = others().find(|other| other.verdict == Verdict::UnknownKey) else {
        return Ok(());
    };
    let Machine { name, address, .. } = &sender.machine;
    let name = if sender.machine.has_name() { name } else { "a node" };
    Err(io::Error::other(format!(
        "{name} at {address} is running: it sends to this machine, perhaps with another key; nothing was \
         changed. If `coracle health` finds a leader there, run `coracle invite` there and `coracle \
         join` here. To give that cluster up, run `{DISABLE}` there. Such datagrams are not \
         authenticated, and --ignore-running goes on regardless"
    )))
}

/// Like [`check_stopped`], but also listens in place of this machine's node, which is stopped. A node with
/// another key does not answer, but its cluster may well be working.
pub fn check_silent(file: &ConfigFile, surveyor: &Surveyor<'_>) -> io::Result<()> {
    let Some(own) = file.own() else { return Ok(()) };
    match address::bind_own(file, own) {
        Ok(bound) => check_stopped(&surveyor.listen(&bound.socket)?),
        Err(why) => {
            complain(format_args!("warning: cannot listen for other nodes: {why}"));
            Ok(())
        }
    }
}

/// Like [`check_silent`], for a machine that is not set up. `known` are the machines of the backup.
pub fn check_address_unused(bound: &Bound, known: &[Machine]) -> io::Result<()> {
    let survey = Surveyor::without_key(known.to_vec()).listen(&bound.socket)?;
    let is_server = |other: &&Finding| other.has_sent && !other.machine.witness;
    let Some(sender) = survey.others.iter().find(is_server) else { return Ok(()) };
    Err(io::Error::other(format!(
        "a server of the old cluster at {} sends to this address; nothing was changed. Stop \
         it, or use `coracle recover` there, which keeps newer data. --ignore-running goes on regardless",
        sender.machine.address
    )))
}

/// Witnesses are harmless without a server.
fn counts(survey: &Survey, machine: &Machine) -> bool {
    !machine.witness || survey.others.iter().any(|other| !other.machine.witness)
}

/// The other machines, except those that answer as blank: they join by themselves.
pub fn non_blank_machines(survey: &Survey) -> Vec<Machine> {
    let others = survey.others.iter().filter(|other| other.verdict != Verdict::Blank);
    others.map(|other| other.machine.clone()).collect()
}

/// Says which machines must not start again.
pub fn warn_of_others(others: &[Machine]) {
    if !others.is_empty() {
        complain(format_args!(
            "These machines of the old cluster have not joined yet:{}\nIf one of them has been restored \
             already, keep that one: run `coracle invite` there, and `coracle join --force` here. Otherwise, \
             unless this is a drill, run `{DISABLE}` on each now, or they could start as a second cluster. \
             `coracle join` then sets its data aside, and enables it again. On a machine that is new, also \
             repeat `coracle service add`.",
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

const DISABLE: &str = "systemctl disable --now coracle";
