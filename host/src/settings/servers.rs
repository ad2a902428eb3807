//! Chooses and resolves the servers that a client contacts.

use std::io::{self, Error, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use coracle::{Condition, Server, Status};
use coracle_server::Session;
use coracle_server::address::any_address;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::{local_servers, look_up_servers};

use crate::os::env;
use crate::settings::config_file::{self, ConfigFile, Machine};
use crate::settings::key;

/// The `--servers` option.
#[derive(Args, Clone, Debug, Default)]
pub struct ServersArguments {
    /// Nodes to contact, by address or machine name; one running node is enough [default:
    /// CORACLE_SERVERS, those of the configuration file, or local ports 50051 to 50055]
    #[arg(long, visible_alias = "server", value_name = "HOST:PORT,...")]
    pub servers: Option<String>,
}

impl ServersArguments {
    /// Resolves the servers. If they are those of the configuration file, its key is loaded.
    ///
    /// # Errors
    /// If an entry is empty, malformed, unresolvable or repeated, if that file is invalid, or if the
    /// local ports belong to several clusters.
    pub fn look_up(&self) -> io::Result<Vec<Server<SocketAddr>>> {
        match &self.servers {
            Some(names) => look_up_given(names, |names| look_up_servers("--servers", names)),
            None => look_up_default(ConfigFile::contacts),
        }
    }

    /// The option as text, for suggesting a command to run.
    pub fn repeated(&self) -> String {
        self.servers.as_ref().map_or_default(|it| format!(" --servers {}", normalized(it)))
    }
}

/// Resolves the servers in the environment, or else those that `choose` takes from the
/// configuration file, or else the local ports.
///
/// # Errors
/// As [`ServersArguments::look_up`].
pub fn look_up_default(
    choose: fn(&ConfigFile) -> Vec<String>,
) -> io::Result<Vec<Server<SocketAddr>>> {
    match env::var(VARIABLE) {
        Ok(names) => look_up_given(&names, |names| look_up_servers(VARIABLE, names)),
        Err(env::VarError::NotPresent) => {
            let Some(file) = config_file::current()? else { return local_cluster() };
            file.adopt()?;
            look_up_servers(&file.path.display().to_string(), &file.list_from_here(&choose(file)))
        }
        Err(error) => Err(Error::other(format!("{VARIABLE}: {error}"))),
    }
}

/// The local ports, unless more than one cluster answers there.
fn local_cluster() -> io::Result<Vec<Server<SocketAddr>>> {
    let servers = local_servers(PORTS);
    let addresses = servers.iter().map(|server| server.address);
    let mut statuses = key::session(&servers)?.statuses_at(addresses, LOCAL_LIMIT);
    // Nodes in any other condition cannot serve clients.
    statuses.retain(|(_, it)| matches!(it.condition, Condition::Ready | Condition::CatchingUp));
    statuses.sort_by_key(|(address, status)| (status.epoch.0, *address));
    let option = |nodes: &[(SocketAddr, Status)]| {
        let addresses: Vec<_> = nodes.iter().map(|(address, _)| address.to_string()).collect();
        format!("--servers {}", addresses.join(","))
    };
    let mut options: Vec<_> =
        statuses.chunk_by(|a, b| a.1.epoch == b.1.epoch).map(option).collect();
    if options.len() <= 1 {
        return Ok(servers);
    }
    options.sort();
    Err(Error::other(format!(
        "{} clusters run on this machine: choose one with {}, or set {VARIABLE}",
        options.len(),
        options.join(" or ")
    )))
}

/// Resolves a list in which machines may be given by name. The configuration file's key is used
/// only for its own machines, so that other clusters stay reachable from this one.
///
/// # Errors
/// Those of `resolve`, or if the file is needed and invalid.
pub fn look_up_given(
    names: &str,
    resolve: impl FnOnce(&str) -> io::Result<Vec<Server<SocketAddr>>>,
) -> io::Result<Vec<Server<SocketAddr>>> {
    let entries = normalized(names);
    // With a key and addresses, a command works even if the file is broken.
    let is_complete = key::keys().is_some() && entries.split(',').all(|entry| entry.contains(':'));
    let file = if is_complete { None } else { config_file::current()? };
    let Some(file) = file else { return resolve(names) };
    let machines = [file.machines(), file.listed.clone()].concat();
    let find = |entry: &str| machines.iter().find(|it| it.has_name() && it.name == entry);
    let expanded: Vec<&str> =
        entries.split(',').map(|entry| find(entry).map_or(entry, |it| &it.address)).collect();
    let list = expanded.iter().map(|it| file.reached_here(it)).collect::<Vec<_>>().join(",");
    let servers = resolve(if list == entries { names } else { &list })?;
    let is_given = |machine: &Machine| {
        expanded.contains(&machine.address.as_str())
            || servers.iter().any(|server| machine.address.parse() == Ok(server.address))
    };
    if machines.iter().any(is_given) {
        file.adopt()?;
    }
    Ok(servers)
}

/// Resolves a single address. `origin` names its option or operand in errors.
///
/// # Errors
/// If it is empty (as from an unset variable), malformed or unresolvable.
pub fn look_up_one(origin: &str, name: &str) -> io::Result<SocketAddr> {
    let why = match normalized(name).split(',').count() {
        _ if normalized(name).is_empty() => "is empty: it must have the form HOST:PORT",
        1 => return any_address(&normalized(name)),
        _ => "must be one address, HOST:PORT, and not several",
    };
    Err(Error::new(ErrorKind::InvalidInput, format!("{origin} {why}")))
}

/// Sets the session's timeout. It fails early if every server's port is closed, unless the timeout
/// is longer than the default, which means waiting for servers to start.
pub fn limit(session: &mut Session, timeout: Option<Duration>) {
    if let Some(timeout) = timeout {
        session.limit(timeout);
    }
    if timeout.is_none_or(|timeout| timeout <= DEFAULT_LIMIT) {
        session.limit_refusals(REFUSAL_LIMIT);
    }
}

/// Normalizes a list of names to one comma-separated word.
fn normalized(names: &str) -> String {
    let is_separator = |character: char| character.is_whitespace() || ",;\"'".contains(character);
    names.split(is_separator).filter(|name| !name.is_empty()).collect::<Vec<_>>().join(",")
}

const DEFAULT_LIMIT: Duration = Duration::from_secs(5);
/// How long all ports may stay closed. A node that is just starting listens by then.
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);
/// How long a local port that is not known to be closed may take to answer.
const LOCAL_LIMIT: Duration = Duration::from_millis(250);
const VARIABLE: &str = "CORACLE_SERVERS";
const PORTS: std::ops::RangeInclusive<u16> = 50051..=50055;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_one_address_is_known_by_where_it_came_from() {
        for name in ["", " ", "''", "\"\""] {
            let error = look_up_one("--server", name).unwrap_err().to_string();
            assert_eq!(error, "--server is empty: it must have the form HOST:PORT", "{name:?}");
        }
        let error = look_up_one("--server", "a:1, b:2").unwrap_err().to_string();
        assert_eq!(error, "--server must be one address, HOST:PORT, and not several");
        let error = look_up_one("--server", "9000").unwrap_err().to_string();
        assert_eq!(error, "9000: it must have the form HOST:PORT");
        assert!(look_up_one("--server", "127.0.0.1:1").is_ok());
    }

    #[test]
    fn names_can_be_typed_again() {
        for names in ["a:1, b:2", "a:1; b:2", "\"a:1 b:2\"", " a:1,b:2\n"] {
            assert_eq!(normalized(names), "a:1,b:2");
        }
    }
}
