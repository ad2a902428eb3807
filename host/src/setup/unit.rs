//! Starts the node as a systemd unit, and waits until it is a member.

pub mod access;
pub mod launch;

use std::path::Path;
use std::time::Duration;
use std::{env, io};

use coracle::{Condition, Part, Status};
use coracle_server::address::{any_address, server};
use coracle_server::internal::address::look_up_servers;
use coracle_server::internal::{Lineage, SessionInternals};
use coracle_server::{MemberList, Session};

use super::aside::holds_cluster;
use super::site::{self, Site};
use super::{MachineArguments, address, start_over};
use crate::os::{self, Instant, thread};
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::system::systemd::{self, SYSTEM_FILE, Systemd, quote};
use crate::text::print::complain;

/// Checks that the unit, which cannot see homes and temporary directories, finds its files.
pub fn check_reachable(site: &Site, data_dir: &Path) -> io::Result<()> {
    if site.systemd.is_none() || !site.is_system() {
        return Ok(());
    }
    let program = env::current_exe()?;
    let (path, remedy) = if !is_packaged(site) && is_hidden(&program) {
        (program.as_path(), "copy it to /usr/local/bin, and run it from there")
    } else if is_hidden(data_dir) {
        (data_dir, "choose another --data-dir")
    } else {
        return Ok(());
    };
    let path = path.display();
    Err(io::Error::other(format!(
        "the unit could not access {path}: {remedy}; nothing was changed"
    )))
}

fn is_hidden(path: &Path) -> bool {
    HIDDEN.iter().any(|hidden| path.starts_with(hidden))
}

/// Creates the user and group `coracle`, as the package does.
pub fn create_account() -> io::Result<()> {
    systemd::run("systemd-sysusers", &["--inline", ACCOUNT.trim_end()]).map(drop)
}

/// What happens to a node that is already running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    Never,
    /// A node without data may be waiting with an earlier version of the file, and serves nobody.
    IfBlank,
    Always,
}

/// Makes sure that the node runs and is a member. Without systemd it says how to start it.
pub fn start(
    site: &Site,
    file: &ConfigFile,
    arguments: &MachineArguments,
    restart: Restart,
) -> io::Result<()> {
    let Some(systemd) = launch(site, file, arguments, restart)? else {
        complain(match site.systemd {
            Some(_) => format!("Start the node with: systemctl enable --now {UNIT}"),
            None => {
                format!("Start the node, and keep it running, with: coracle node{}", file.flag())
            }
        });
        return Ok(());
    };
    let list = await_membership(systemd, file, arguments.timeout())?;
    let voters = list.members.iter().filter(|member| member.part == Part::Voter).count();
    complain(format_args!(
        "The node runs as {UNIT}. {}",
        match voters {
            ..=1 => "It takes three voters to survive a failure.".to_owned(),
            2 => "Two voters survive no failure: add a witness or a third server.".to_owned(),
            _ => format!("The cluster has {voters} voters."),
        }
    ));
    Ok(())
}

/// Installs the unit and starts it, without waiting. Returns its manager if it was started.
pub fn launch<'a>(
    site: &'a Site,
    file: &ConfigFile,
    arguments: &MachineArguments,
    restart: Restart,
) -> io::Result<Option<&'a Systemd>> {
    let Some(systemd) = &site.systemd else { return Ok(None) };
    site.account()?;
    install(site, systemd, file)?;
    if arguments.no_start {
        return Ok(None);
    }
    systemd.control(&["enable", UNIT])?;
    let restarts = match restart {
        Restart::Never => false,
        Restart::IfBlank => is_blank(file),
        Restart::Always => true,
    };
    systemd
        .control(&[if restarts { "restart" } else { "start" }, UNIT])
        .map_err(|_| stopped(file))?;
    Ok(Some(systemd))
}

/// A node that was stopped for a change. Dropping this starts it again, unless the change was made.
pub struct Paused<'a>(Option<&'a Systemd>);

impl<'a> Paused<'a> {
    /// Stops the node if systemd runs it.
    pub fn new(site: &'a Site) -> io::Result<Self> {
        let Some(systemd) = &site.systemd else { return Ok(Self(None)) };
        let state = systemd.control(&["show", "--value", "--property=ActiveState", UNIT])?;
        if state == "inactive" || state == "failed" {
            return Ok(Self(None));
        }
        complain(
            "Stopping the node. If you interrupt this command, run `systemctl start coracle`.",
        );
        systemd.control(&["stop", UNIT]).map(|_| Self(Some(systemd)))
    }

    /// Leaves the next start to the caller.
    pub fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        if let Some(Err(why)) = self.0.map(|systemd| systemd.control(&["start", UNIT])) {
            complain(format_args!("warning: the node has not started again: {why}"));
        }
    }
}

/// Restarts the agents of services, whose sessions and servers are those of an earlier cluster.
pub fn restart_agents(site: &Site) -> io::Result<()> {
    let words = ["try-restart", "coracle-service@*.service"];
    site.systemd.iter().try_for_each(|systemd| systemd.control(&words).map(drop))
}

fn is_blank(file: &ConfigFile) -> bool {
    matches!(holds_cluster(&file.data_dir), Ok(false))
}

fn is_packaged(site: &Site) -> bool {
    site.is_system() && Path::new(PACKAGED).exists()
}

fn install(site: &Site, systemd: &Systemd, file: &ConfigFile) -> io::Result<()> {
    // An operator may have edited or masked the unit.
    if !is_packaged(site) && !systemd.has(UNIT) {
        let text = TEXT
            .replace("/usr/bin/coracle", &quote(&env::current_exe()?))
            .replace(SYSTEM_FILE, &quote(&file.path));
        // Another file's node runs as the user who set it up.
        let (unconfined, _) = text.split_once(CONFINED).unwrap_or_default();
        systemd.install(UNIT, if site.is_system() { &text } else { unconfined })?;
    }
    // The unit does not start without a directory that it is to write to.
    if !file.data_dir.exists() {
        site::hand_over(&file.data_dir, site.account()?)?;
    }
    access::grant(systemd, file)?;
    systemd.control(&["daemon-reload"]).map(drop)
}

fn await_membership(
    systemd: &Systemd,
    file: &ConfigFile,
    timeout: Duration,
) -> io::Result<MemberList> {
    let Some(Machine { address, .. }) = file.own() else { return Err(stopped(file)) };
    let own = [server(any_address(&file.reached_here(address))?)];
    let keys = file.key_file.as_deref().map(key::open_default).transpose()?;
    let mut own = os::session(&own, keys.as_ref().or_else(|| key::keys()))?;
    own.limit(ATTEMPT_LIMIT);
    let servers = look_up_servers("servers", &file.list_from_here(&file.servers()))?;
    let mut all = own.with_servers(&servers)?;
    let (started, mut is_reported) = (Instant::now(), false);
    loop {
        let status = own.status(0).ok();
        // A node without a leader may be about to stop for its successor.
        let is_settled = status.is_some_and(|it| it.leader.is_some())
            || started.elapsed() >= SETTLE_TIME.min(timeout);
        let why = match status.as_ref().map(|status| membership(status, &mut all)) {
            Some(Ok(list)) if is_settled => return Ok(list),
            Some(Ok(_)) => "it knows no leader".to_owned(),
            Some(Err(why)) => why,
            None => "it does not answer".to_owned(),
        };
        let state = systemd.control(&["show", "--value", "--property=ActiveState", UNIT])?;
        if state == "failed" || state == "inactive" {
            return Err(stopped(file));
        }
        if started.elapsed() >= timeout && is_settled {
            let is_routed = servers.iter().any(|it| address::is_remote(it.address));
            let hint = if status.is_some() && is_routed && file.option("listen").is_none() {
                format!(
                    ". If this machine is behind NAT, the others cannot reach that address: set it up anew \
                     with `coracle join --replace` and its public --address. {}",
                    start_over(file)
                )
            } else if status.is_none() {
                ". If the file has changed since the node started, run `systemctl restart coracle`"
                    .to_owned()
            } else {
                String::new()
            };
            return Err(io::Error::other(format!(
                "the node is not a member yet: {why}. It keeps trying, and this command can be \
                 repeated. Check that a majority is up, that firewalls let UDP reach {address}, and \
                 `journalctl -u {UNIT}`{hint}"
            )));
        }
        if started.elapsed() >= NOTICE_DELAY && !std::mem::replace(&mut is_reported, true) {
            complain(format_args!("Waiting for the node to become a member: {why}."));
        }
        thread::sleep(PAUSE);
    }
}

/// The member list once the node has its final role in it, or else what is missing.
fn membership(status: &Status, all: &mut Session) -> Result<MemberList, String> {
    // A restarted member cannot catch up without a leader.
    let lacks_leader = status.condition == Condition::CatchingUp && status.leader.is_none();
    if status.condition != Condition::Ready && !lacks_leader {
        return Err(format!("it is {}", status.condition));
    }
    let list = all.members().map_err(|_| "no server answers")?;
    let has_role = list.find(status.member).is_some_and(|member| member.part != Part::Recruit);
    (has_role && list.is_settled()).then_some(list).ok_or_else(|| "it has no vote".to_owned())
}

fn stopped(file: &ConfigFile) -> io::Error {
    // If the note is unreadable, the node has logged that.
    if let Ok(Lineage { superseded: Some(why), .. }) = Lineage::read(&file.data_dir) {
        return io::Error::other(why);
    }
    let why = format!("the node has stopped, and `journalctl -u {UNIT}` says why");
    if is_blank(file) {
        return io::Error::other(why);
    }
    io::Error::other(format!(
        "{why}. If it was removed from its cluster, `coracle join --force{}` with an invitation brings it back",
        file.flag()
    ))
}

/// The unit of a machine that has a configuration file.
pub const UNIT: &str = "coracle.service";
const PACKAGED: &str = "/usr/lib/systemd/system/coracle.service";
const TEXT: &str = include_str!("../../package/coracle.service");
/// The first of the unit's last lines, which confine the node.
const CONFINED: &str = "User=coracle\n";
const ACCOUNT: &str = include_str!("../../package/sysusers.conf");
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
const ATTEMPT_LIMIT: Duration = Duration::from_secs(1);
/// Longer than a node takes to ask the other members, and to check their answer.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);
/// A shorter wait is not worth a message.
const NOTICE_DELAY: Duration = Duration::from_secs(10);
