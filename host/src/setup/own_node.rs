//! Compares this machine's file with its disk and with the survey, before a command changes its data or
//! starts its node.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use coracle::{Epoch, NodeId, Status};
use coracle_disk::internal::Label;
use coracle_server::address::{any_address, listen_address};
use coracle_server::internal::address::place;

use super::aside::{clear_blank, holds_cluster, is_in_use, read_label};
use super::site::Site;
use super::survey::{PROBE, Survey, Surveyor};
use super::unit::{self, Paused, Restart, access};
use super::{MachineArguments, address};
use crate::os::thread;
use crate::settings::config_file::reach::is_absent;
use crate::settings::config_file::{ConfigFile, Machine};
use crate::text::print::complain;

/// What [`prepare`] has found.
pub struct OwnNode {
    pub holds_data: bool,
    pub is_answering: bool,
}

/// Starts the node of a machine that was set up before, unless [`prepare`] refuses.
pub fn resume(
    site: &Site,
    file: &ConfigFile,
    arguments: &MachineArguments,
    restart: Restart,
) -> io::Result<()> {
    prepare(site, file)?;
    unit::start(site, file, arguments, restart).map_err(|error| diagnose(file, error))
}

/// Refuses to start a node with another machine's file. It waits for no other machine.
pub fn prepare(site: &Site, file: &ConfigFile) -> io::Result<OwnNode> {
    check_owner(file)?;
    check_left_behind(file)?;
    let status = check_own_address(file)?;
    let label = read_label(&file.data_dir);
    let holds_data = match (status, &label) {
        (Some(status), _) if status.epoch != Epoch(0) => true,
        (_, Ok(label)) => label.is_some_and(|label| label.hard.epoch != Epoch(0)),
        (_, Err(error)) => return Err(io::Error::other(error.to_string())),
    };
    if !holds_data
        && let Ok(Some(label)) = label
        && !file.own().is_some_and(|own| belongs_to(&label, own))
    {
        // The node would refuse the state that it has stored under its earlier id.
        let paused = Paused::new(site)?;
        clear_blank(&file.data_dir, site.account()?)?;
        paused.keep();
    }
    Ok(OwnNode { holds_data, is_answering: status.is_some() })
}

/// Refuses a file that describes another node than the one whose data this machine holds.
pub fn check_owner(file: &ConfigFile) -> io::Result<()> {
    // Commands that need unreadable data report it themselves.
    let (Some(own), Ok(Some(label))) = (file.own(), read_label(&file.data_dir)) else {
        return Ok(());
    };
    if label.hard.epoch == Epoch(0) || belongs_to(&label, own) {
        return Ok(());
    }
    let kind = |is_witness| if is_witness { "witness" } else { "server" };
    Err(io::Error::other(format!(
        "{} holds the data of the {} with id {}, but {} calls this machine {}, a {} with id {}; nothing was \
         changed. {COPIED_FILE_HINT}. If this machine is a clone of that one, move the directory \
         away. Otherwise correct that line under [machines]",
        file.data_dir.display(),
        kind(label.is_witness),
        label.identity.id,
        file.path.display(),
        own.name,
        kind(own.witness),
        own.id
    )))
}

/// Refuses a new data directory to which the data has not moved. The machine would pass for a blank one, so
/// its node would be restarted, or help to form an empty cluster.
pub fn check_left_behind(file: &ConfigFile) -> io::Result<()> {
    let Some(earlier) = access::earlier_directory(file)? else { return Ok(()) };
    if !matches!((holds_cluster(&earlier), holds_cluster(&file.data_dir)), (Ok(true), Ok(false))) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} still holds this machine's data, but {} names {}, which has none; nothing was changed. Stop the \
         node, and move the data to the new directory. If it is out of date or damaged, move it away or \
         unmount it instead",
        earlier.display(),
        file.path.display(),
        file.data_dir.display()
    )))
}

/// Refuses a file whose own address is another machine's. Returns the status of this machine's node, if
/// that answers.
pub fn check_own_address(file: &ConfigFile) -> io::Result<Option<Status>> {
    let Some(own) = file.own() else { return Ok(None) };
    let (name, path) = (&own.name, file.path.display());
    let surveyor = Surveyor::of_cluster(file, &[])?;
    // The node waits for a name that does not resolve yet.
    let Some(local) = surveyor.own_address() else { return Ok(None) };
    if is_absent(local) {
        let why = format!(
            "{path} calls this machine {name}, but this machine does not have the address {}",
            local.ip()
        );
        if !matches!(holds_cluster(&file.data_dir), Ok(true)) || check_owner(file).is_err() {
            return Err(io::Error::other(format!(
                "{why}; nothing was changed. {COPIED_FILE_HINT}. Otherwise correct the address \
                 under [machines] or, behind NAT, set listen = \":{}\" under [node]",
                local.port()
            )));
        }
        // The file fits the data, and the network may not be up yet. But a clone's original answers.
        if let Some(other) = surveyor.status_at(local, PROBE)? {
            let remedy = match other.member.id == NodeId(own.id) {
                true => "A clone needs a `name` and an id of its own, and no copy of the data",
                false => "Correct the address under [machines]",
            };
            return Err(io::Error::other(format!(
                "{why}, and another machine's node answers there; nothing was changed. {remedy}"
            )));
        }
        complain(format_args!("warning: {why}. If that has changed, correct it under [machines]."));
        return Ok(None);
    }
    let status = surveyor.status_at(local, PROBE)?;
    // With `listen`, also probe the address at which the others look for this machine.
    let public =
        any_address(&own.address).ok().filter(|public| *public != local && is_absent(*public));
    let elsewhere =
        public.map(|public| surveyor.status_at(public, SHORT_WAIT)).transpose()?.flatten();
    let earlier = access::earlier_directory(file)?;
    let is_own = |status: &Status| {
        // A blank node has nothing to move, so a restart is all that a new `data-dir` takes.
        let earlier = earlier.as_deref().filter(|_| status.epoch == Epoch(0));
        earlier.is_some_and(|earlier| runs_in(earlier, status)) || runs_in(&file.data_dir, status)
    };
    if status.iter().chain(&elsewhere).all(is_own) {
        return Ok(status);
    }
    Err(io::Error::other(format!(
        "{path} calls this machine {name}, but the node that answers at {} does not use {}; nothing was \
         changed. {COPIED_FILE_HINT}. If that node is this machine's own, stop it, and move its \
         data to that directory",
        own.address,
        file.data_dir.display()
    )))
}

/// Whether the node with this status is the one that keeps its state in a directory. A copy of that has the
/// same label, but is not in use.
fn runs_in(directory: &Path, status: &Status) -> bool {
    let is_stored = || {
        is_in_use(directory)
            && match read_label(directory) {
                Ok(Some(label)) => label.hard.incarnation == status.member.incarnation,
                // A blank node may have stored nothing.
                Ok(None) | Err(_) => true,
            }
    };
    // A node answers before its first write is complete.
    is_stored() || {
        thread::sleep(SHORT_WAIT);
        is_stored()
    }
}

/// Refuses a machine without data whose id the cluster has at another address. Its node could never join.
pub fn check_vacant(file: &ConfigFile, survey: &Survey) -> io::Result<()> {
    let (Some(own), Some(Ok(server))) = (file.own(), survey.server().map(|server| &server.address))
    else {
        return Ok(());
    };
    let surveyor = Surveyor::of_cluster(file, &[])?;
    let mut session = surveyor.session(*server)?;
    session.limit(PROBE);
    let members = match session.members() {
        Ok(list) => list.members,
        Err(failure) => {
            complain(format_args!("warning: cannot read the cluster's members: {}", failure.why()));
            return Ok(());
        }
    };
    let same_id = members.iter().filter(|listed| listed.member.id == NodeId(own.id));
    let mut addresses = same_id.filter_map(|listed| place(&listed.address));
    let Some(other) = addresses.find(|address| !is_own_address(file, *address)) else {
        return Ok(());
    };
    let Machine { name, id, address, witness, .. } = own;
    let remedy = if surveyor
        .status_at(other, PROBE)?
        .is_some_and(|status| status.member.id.0 == *id)
    {
        format!(
            "That node is running. {COPIED_FILE_HINT}. A further machine needs a name and an id of \
             its own"
        )
    } else {
        format!(
            "If that machine is gone for good, run `coracle member remove {name}` and repeat this command, or \
             run `coracle join --replace{}` with an invitation",
            if *witness { " --witness" } else { "" }
        )
    };
    Err(io::Error::other(format!(
        "this machine cannot join as {name} at {address}, because the cluster has node {id} at {other}. {remedy}"
    )))
}

/// Replaces the error of a start by its cause, if [`check_vacant`] finds that.
pub fn diagnose(file: &ConfigFile, error: io::Error) -> io::Error {
    if !matches!(holds_cluster(&file.data_dir), Ok(false)) {
        return error;
    }
    match Surveyor::of_cluster(file, &[]).and_then(|surveyor| surveyor.ask()) {
        Ok(survey) => check_vacant(file, &survey).err().unwrap_or(error),
        Err(_) => error,
    }
}

/// Whether this machine's node may tell the others this address.
pub fn is_own_address(file: &ConfigFile, address: SocketAddr) -> bool {
    let Some(own) = file.own() else { return false };
    let named = [Some(own.address.as_str()), file.option("advertise"), file.option("listen")];
    named.into_iter().flatten().any(|text| match listen_address(text) {
        Ok(found) if found.ip().is_unspecified() || address::is_own_name(text) => {
            found.port() == address.port() && !is_absent(address)
        }
        Ok(found) => found == address,
        // It may be the same, and the node finds that out once the name resolves.
        Err(error) => error.kind() == ErrorKind::AddrNotAvailable,
    })
}

fn belongs_to(label: &Label, machine: &Machine) -> bool {
    label.identity.id == NodeId(machine.id) && label.is_witness == machine.witness
}

const COPIED_FILE_HINT: &str = "If the file was copied from another machine, correct its `name`";
const SHORT_WAIT: Duration = Duration::from_millis(500);
