//! `coracle.toml`: this machine's name, its key, its node's options, and the cluster's machines.

pub mod options;
mod parse;
pub mod reach;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use coracle::NodeId;
use coracle_server::internal::address::{from_here, normalize};
use coracle_server::internal::duration;
use coracle_server::internal::limits::MAX_NODES;

use crate::os::env;
use crate::os::sync::OnceLock;
use crate::settings::key;
pub use crate::settings::machines::Machine;
use crate::settings::machines::{cache, with_host_name};
use crate::settings::toml_file::{self, Source, suggest};
use crate::system::systemd::SYSTEM_FILE;
use crate::system::{files, platform};
use options::NodeOption;

/// A configuration file. All its paths are absolute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    pub path: PathBuf,
    /// This machine's name; `None` on a machine that runs no node.
    pub name: Option<String>,
    pub key_file: Option<PathBuf>,
    pub data_dir: PathBuf,
    /// The table `[node]`, without `data-dir`.
    pub options: Vec<NodeOption>,
    /// The table `[machines]`, by ascending id. The cluster may have changed since.
    pub listed: Vec<Machine>,
}

impl ConfigFile {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// They name the file and the line.
    pub fn read(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        Self::parse(&Source { path: &path, text: &toml_file::read(&path)? })
    }

    /// Validates a file's text.
    ///
    /// # Errors
    /// They name the file and the line.
    pub fn parse(source: &Source<'_>) -> io::Result<Self> {
        parse::parse(source)
    }

    /// The file's text with another id for this machine.
    ///
    /// # Errors
    /// If the file can no longer be read.
    pub fn renumbered(&self, id: u32) -> io::Result<String> {
        let mut text = toml_file::read(&self.path)?;
        let span = parse::own_id(&Source { path: &self.path, text: &text })?;
        text.replace_range(span, &id.to_string());
        Ok(text)
    }

    /// The directory that holds the file.
    pub fn directory(&self) -> &Path {
        files::parent(&self.path)
    }

    /// Whether a path leads to this machine's data directory.
    pub fn is_data_dir(&self, path: &Path) -> bool {
        let resolve = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
        resolve(path).is_some_and(|it| Some(it) == resolve(&self.data_dir))
    }

    /// This machine.
    pub fn own(&self) -> Option<&Machine> {
        self.listed.iter().find(|machine| Some(&machine.name) == self.name.as_ref())
    }

    /// The value of an option in `[node]`.
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options.iter().find(|option| option.key == key)?.value()
    }

    /// The timing of this machine's node.
    ///
    /// # Errors
    /// If its options contradict each other.
    pub fn timing(&self) -> Result<coracle::Timing, String> {
        let profile = self.option("profile").map(|text| clap::ValueEnum::from_str(text, false));
        let arguments = crate::text::timing::TimingArguments {
            profile: profile.transpose()?.unwrap_or_default(),
            heartbeat: self.option("heartbeat").map(duration::parse).transpose()?,
            election: self.option("election").map(str::parse).transpose()?,
        };
        arguments.timing()
    }

    /// Warnings about paths that name a folder `~`, which the operator probably took for a home.
    pub fn tilde_warnings(&self) -> impl Iterator<Item = String> {
        let folder = self.directory().join("~");
        let options = self.options.iter().filter_map(|option| option.value().map(Path::new));
        let paths = options.chain(self.key_file.as_deref()).chain([&*self.data_dir]);
        paths.filter(move |path| path.starts_with(&folder)).map(|path| {
            format!("{} is in a folder named ~, not in a home directory", path.display())
        })
    }

    /// The cluster's machines as this machine's node last saw them, or else as the file lists them.
    /// This machine is always among them.
    pub fn machines(&self) -> Vec<Machine> {
        let Some(mut machines) = cache::read(&self.data_dir) else { return self.listed.clone() };
        machines.retain(|machine| self.own().is_none_or(|own| own.id != machine.id));
        machines.extend(self.own().cloned());
        for machine in machines.iter_mut().filter(|machine| !machine.has_name()) {
            if let Some(listed) = self.listed.iter().find(|listed| listed.id == machine.id) {
                machine.name.clone_from(&listed.name);
            }
        }
        machines.sort_by_key(|machine| machine.id);
        machines
    }

    /// Looks up a machine by its name.
    ///
    /// # Errors
    /// A message with the names that exist.
    pub fn machine(&self, name: &str) -> Result<Machine, String> {
        let machines = self.machines();
        let found = machines.iter().find(|machine| machine.name == name).cloned();
        found.ok_or_else(|| unknown_machine(name, &machines))
    }

    /// What a suggested command needs to find this file: nothing, or a space and `--config-file`.
    pub fn flag(&self) -> String {
        let named = named().filter(|path| !path.as_os_str().is_empty());
        named.map(|_| format!(" --config-file {}", for_shell(&self.path))).unwrap_or_default()
    }

    /// The names of the machines, by id.
    pub fn names(&self) -> BTreeMap<NodeId, String> {
        let named = self.machines().into_iter().filter(Machine::has_name);
        named.map(|machine| (NodeId(machine.id), machine.name)).collect()
    }

    /// The addresses of the servers, this machine's first. Those in the file come last but are
    /// kept, since an operator may have corrected them.
    pub fn servers(&self) -> Vec<String> {
        let all = self.own().cloned().into_iter().chain(self.machines()).chain(self.listed.clone());
        let mut servers = Vec::new();
        for machine in all.filter(|machine| !machine.witness) {
            if !servers.contains(&machine.address) && servers.len() < MAX_NODES {
                servers.push(machine.address);
            }
        }
        servers
    }

    /// The addresses for clients: the servers, and then this machine's witness. That knows the leader
    /// even if the cache does not.
    pub fn contacts(&self) -> Vec<String> {
        let witness = self.own().filter(|own| own.witness).map(|own| own.address.clone());
        let mut contacts = self.servers();
        contacts.extend(witness.filter(|it| !contacts.contains(it) && contacts.len() < MAX_NODES));
        contacts
    }

    /// The addresses at which this machine's node looks for its cluster, as `--join` takes them.
    /// `None` if it knows no other server.
    ///
    /// Host names are among them, since those still work when all addresses have changed.
    pub fn joined(&self) -> Option<String> {
        let is_other = |address: &String| self.own().is_none_or(|own| own.address != *address);
        let servers: Vec<_> = self.servers().into_iter().filter(is_other).collect();
        if servers.is_empty() {
            return None;
        }
        let machines = self.machines();
        let names = |witness| {
            let kind = machines.iter().filter(move |it| it.witness == witness);
            kind.filter_map(|it| with_host_name(&it.as_typed().address)).filter(is_other)
        };
        Some(list(names(false).chain(servers).chain(names(true))))
    }

    /// The address at which this machine reaches a node. Its own may be behind a router that does not
    /// translate datagrams from the inside.
    pub fn reached_here(&self, address: &str) -> String {
        let is_own = self.own().is_some_and(|own| own.address == address);
        let listen = self.option("listen").filter(|_| is_own).and_then(|it| normalize(it).ok());
        match listen {
            Some(port) if port.starts_with(':') => format!("{}{port}", Ipv4Addr::LOCALHOST),
            Some(listen) => listen.parse().map_or(listen, |it| from_here(it).to_string()),
            None => address.to_owned(),
        }
    }

    /// These nodes as a list of servers for a client on this machine.
    pub fn list_from_here(&self, addresses: &[String]) -> String {
        list(addresses.iter().map(|address| self.reached_here(address)))
    }

    /// Notes that this process talks to the file's cluster, and loads its key unless a flag or the
    /// environment names another.
    ///
    /// # Errors
    /// If the key is unusable.
    pub fn adopt(&'static self) -> io::Result<()> {
        let _first = ADOPTED.set(self);
        self.key_file.as_deref().map_or(Ok(()), key::load_default)
    }
}

/// Joins addresses with commas, without repetitions, and no more than a cluster has.
fn list(addresses: impl Iterator<Item = String>) -> String {
    let mut all = Vec::new();
    for address in addresses {
        if !all.contains(&address) && all.len() < MAX_NODES {
            all.push(address);
        }
    }
    all.join(",")
}

fn unknown_machine(name: &str, machines: &[Machine]) -> String {
    let names: Vec<&str> = machines.iter().map(|machine| machine.name.as_str()).collect();
    match suggest(name, names.iter().copied()) {
        Some(suggestion) => format!("no machine is named `{name}`; did you mean `{suggestion}`?"),
        None => format!("no machine is named `{name}`; the machines are {}", names.join(", ")),
    }
}

/// Takes the value of `--config-file`. Only the first call counts.
pub fn choose(flag: Option<PathBuf>) {
    let _first = FLAG.set(flag);
}

/// This process's configuration file, if there is one. It is read once.
///
/// # Errors
/// If it is invalid, or was named but is missing.
pub fn current() -> io::Result<Option<&'static ConfigFile>> {
    if let Some(file) = CURRENT.get() {
        return Ok(file.as_ref());
    }
    let file = find().map(|path| ConfigFile::read(&path)).transpose()?;
    Ok(CURRENT.get_or_init(|| file).as_ref())
}

/// Like [`current`], for commands that need a file.
///
/// # Errors
/// Also if there is none.
pub fn require() -> io::Result<&'static ConfigFile> {
    current()?.ok_or_else(|| {
        let why = format!(
            "there is no {SYSTEM_FILE}: run `coracle init` or `coracle join` on this machine"
        );
        io::Error::new(ErrorKind::NotFound, why)
    })
}

/// The file of the cluster that this process talks to, if it is that of a file.
pub fn adopted() -> Option<&'static ConfigFile> {
    ADOPTED.get().copied()
}

/// The machines' names in the cluster that this process talks to.
pub fn adopted_names() -> BTreeMap<NodeId, String> {
    adopted().map(ConfigFile::names).unwrap_or_default()
}

fn for_shell(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The file that the flag or the environment names. An empty path means no file.
pub fn named() -> Option<PathBuf> {
    FLAG.get().cloned().flatten().or_else(|| env::var_os(VARIABLE).map(PathBuf::from))
}

fn find() -> Option<PathBuf> {
    if let Some(path) = named() {
        return Some(path).filter(|path| !path.as_os_str().is_empty());
    }
    // A home that this user cannot enter is not its own, as after `su` without `--login`.
    let own = user_file().filter(|path| !platform::is_root() && path.exists());
    own.or_else(|| Some(PathBuf::from(SYSTEM_FILE)).filter(|path| path.exists()))
}

/// The file of a user who is not root.
pub fn user_file() -> Option<PathBuf> {
    Some(user_directory("XDG_CONFIG_HOME", ".config")?.join("coracle.toml"))
}

/// The data directory of a file that names none.
pub fn default_data_dir(file: &Path) -> PathBuf {
    if file == Path::new(SYSTEM_FILE) {
        return SYSTEM_DATA.into();
    }
    let state = user_directory("XDG_STATE_HOME", ".local/state");
    let state = state.filter(|_| user_file().is_some_and(|own| own == file));
    state.map_or_else(|| files::parent(file).join("data"), |state| state.join("node"))
}

/// This program's directory under an XDG base directory.
fn user_directory(variable: &str, in_home: &str) -> Option<PathBuf> {
    let base = env::var_os(variable).map(PathBuf::from).filter(|base| base.is_absolute());
    Some(base.or_else(|| Some(env::home_dir()?.join(in_home)))?.join("coracle"))
}

/// Its default data directory.
pub const SYSTEM_DATA: &str = "/var/lib/coracle/node";
/// The version of the format. Later programs read all earlier versions.
pub const VERSION: i64 = 1;
const VARIABLE: &str = "CORACLE_CONFIG";

static FLAG: OnceLock<Option<PathBuf>> = OnceLock::new();
static CURRENT: OnceLock<Option<ConfigFile>> = OnceLock::new();
static ADOPTED: OnceLock<&'static ConfigFile> = OnceLock::new();
