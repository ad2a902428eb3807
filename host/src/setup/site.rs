//! The files of the machine that is being set up.

use std::fmt::Write as _;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use coracle::Key;

use super::{MachineArguments, unit};
use crate::settings::config_file::{self, ConfigFile, Machine, SYSTEM_DATA, VERSION};
use crate::settings::key;
use crate::settings::node_list::Config;
use crate::settings::toml_file::Source;
use crate::system::files::{self, Owner, PUBLIC_DIRECTORY, named};
use crate::system::platform::{is_root, lchown};
use crate::system::systemd::{SYSTEM_FILE, Systemd};
use crate::text::print::complain;

/// The location of the configuration file, locked against another `init` or `join`.
pub struct Site {
    pub path: PathBuf,
    pub systemd: Option<Systemd>,
    _lock: File,
}

/// A configuration file that is valid, but not written yet.
pub struct Draft {
    pub text: String,
    pub file: ConfigFile,
}

impl Site {
    /// Finds the location: the named file, or else root's or the user's own.
    pub fn open() -> io::Result<Self> {
        let path = match config_file::named().filter(|path| !path.as_os_str().is_empty()) {
            Some(path) => std::path::absolute(path)?,
            None if is_root() => SYSTEM_FILE.into(),
            None => config_file::user_file().ok_or_else(|| {
                io::Error::other("this user has no home: pass --config-file FILE")
            })?,
        };
        #[cfg(test)]
        assert!(path.starts_with(std::env::temp_dir()), "simulated processes write real files");
        let directory = files::parent(&path);
        files::make_directory(directory, PUBLIC_DIRECTORY)?;
        let lock = File::open(directory).map_err(named(directory))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                complain("Waiting for another `coracle init` or `coracle join` to finish.");
                lock.lock().map_err(named(directory))?;
            }
            Err(TryLockError::Error(error)) => return Err(named(directory)(error)),
        }
        Ok(Self { systemd: Systemd::find(&path), path, _lock: lock })
    }

    /// The file, if this machine is set up already.
    pub fn existing(&self) -> io::Result<Option<ConfigFile>> {
        match ConfigFile::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            file => file.map(Some),
        }
    }

    /// Whether this is the system-wide file, whose node runs as the user `coracle`.
    pub fn is_system(&self) -> bool {
        self.path == Path::new(SYSTEM_FILE)
    }

    /// Refuses a machine whose node was set up without this file: it would lose its key.
    pub fn check_unused(&self) -> io::Result<()> {
        let (nodes, state) = (self.beside("nodes"), files::parent(Path::new(SYSTEM_DATA)));
        let mut evidence = Config::read(&nodes).is_ok().then_some(nodes);
        if self.is_system() {
            let is_node = |name: &String| name == "state" || name.parse::<u32>().is_ok();
            evidence = evidence
                .or(names_in(state)?.into_iter().find(is_node).map(|name| state.join(name)));
        }
        evidence.map_or(Ok(()), |evidence| {
            Err(io::Error::other(format!(
                "{} belongs to a node that was set up by hand, which keeps working as it is; nothing \
                 was changed. To start over, stop that node and move its files away",
                evidence.display()
            )))
        })
    }

    /// The data directory for a new file.
    pub fn data_dir(&self, arguments: &MachineArguments) -> io::Result<PathBuf> {
        let default = || Ok(config_file::default_data_dir(&self.path));
        let directory = arguments.data_dir.as_ref().map_or_else(default, std::path::absolute)?;
        unit::check_reachable(self, &directory)?;
        Ok(directory)
    }

    /// Composes the file of `name`, one of `machines`.
    pub fn draft(
        &self,
        name: &str,
        data_dir: &Path,
        options: &[(String, String)],
        machines: &[Machine],
    ) -> io::Result<Draft> {
        // A JSON string is also a valid TOML string.
        let mut text = format!(
            "# After a change, run `coracle config check` and restart the node.\n\
             version = {VERSION}\nname = \"{name}\"\nkey-file = \"{KEY_FILE}\"\n\n\
             # Options of `coracle node`, without their leading dashes.\n[node]\ndata-dir = {}\n",
            serde_json::to_string(data_dir)?
        );
        for (key, value) in options {
            writeln!(text, "{key} = {}", serde_json::to_string(value)?)
                .map_err(io::Error::other)?;
        }
        text.push_str("\n# Machines that join or leave later need no change here.\n[machines]\n");
        for machine @ Machine { name, id, address, witness, .. } in machines {
            let name = if machine.has_name() { name.clone() } else { format!("node-{id}") };
            let (address, witness) =
                (serde_json::to_string(address)?, if *witness { ", witness = true" } else { "" });
            writeln!(text, "{name} = {{ id = {id}, address = {address}{witness} }}")
                .map_err(io::Error::other)?;
        }
        let file = ConfigFile::parse(&Source { path: &self.path, text: &text })?;
        Ok(Draft { text, file })
    }

    /// The user that runs the node, if that is not this one. With systemd it is created.
    pub fn account(&self) -> io::Result<Option<Owner>> {
        if !self.is_system() || !is_root() {
            return Ok(None);
        }
        if self.systemd.is_some() && find_account()?.is_none() {
            unit::create_account()?;
        }
        find_account()
    }

    /// The key file that a new configuration names.
    pub fn key_file(&self) -> PathBuf {
        self.beside(KEY_FILE)
    }

    fn beside(&self, name: &str) -> PathBuf {
        files::parent(&self.path).join(name)
    }
}

/// Writes the key for root and the node's group. Another key, such as the one that the package
/// generates, is kept under a new name.
pub fn write_key(path: &Path, key: &Key, account: Option<Owner>) -> io::Result<()> {
    let line = key::line(key) + "\n";
    let owner = account.map(|account| Owner { user: 0, ..account });
    let mode = if owner.is_some() { 0o640 } else { 0o600 };
    // The file is never missing, even if the disk is full.
    let draft = files::unused(|number| path.with_added_extension(format!("new{number}")))?;
    files::replace(&draft, &line, mode, owner)?;
    let install = || {
        if path.exists() && files::read(path)? != line {
            let free = files::unused(|number| path.with_added_extension(format!("old{number}")))?;
            fs::hard_link(path, &free).map_err(named(path))?;
            complain(format_args!("The previous key is in {}.", free.display()));
        }
        files::rename(&draft, path).map_err(named(path))
    };
    install().inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Whether a directory holds anything that a node would not ignore.
pub fn has_files(directory: &Path) -> io::Result<bool> {
    Ok(names_in(directory)?.iter().any(|name| is_data(name)))
}

/// Whether a node would not ignore a file of this name.
pub fn is_data(name: &str) -> bool {
    !coracle_disk::internal::is_ignored(name) && name != "lock"
}

/// Creates a data directory if necessary, and gives it and its files to the node's user.
pub fn hand_over(directory: &Path, account: Option<Owner>) -> io::Result<()> {
    let Some(Owner { user, group }) = account else {
        return files::make_directory(directory, 0o700);
    };
    // The group has the key, so it can read the data anyway. Its commands need the cache.
    files::make_directory(directory, 0o750)?;
    let names = names_in(directory)?.into_iter().filter(|name| name != "lost+found");
    let mut paths = names.map(|name| directory.join(name)).chain([directory.canonicalize()?]);
    paths.try_for_each(|path| lchown(&path, Some(user), Some(group)).map_err(named(&path)))
}

/// If root is about to create a directory within another user's, creates it for that user.
///
/// # Errors
/// If that fails.
pub fn make_for_owner(directory: &Path) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let Some(parent) = directory.parent().filter(|_| !directory.exists()) else { return Ok(()) };
    make_for_owner(parent)?;
    let owner = parent.metadata().ok().as_ref().and_then(Owner::of);
    let Some(Owner { user, group }) = owner.filter(|it| it.user != 0 && is_root()) else {
        return Ok(());
    };
    files::make_directory(&directory, 0o700)?;
    lchown(&directory, Some(user), Some(group)).map_err(named(&directory))
}

/// Gives what root has written into another user's directory to that user.
///
/// # Errors
/// If that fails.
pub fn leave_to_owner(directory: &Path) -> io::Result<()> {
    match Owner::of(&directory.metadata().map_err(named(directory))?) {
        Some(owner) if owner.user != 0 && is_root() => hand_over(directory, Some(owner)),
        _ => Ok(()),
    }
}

/// The entries of a directory; none if it is missing.
pub fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(directory).and_then(|entries| {
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    });
    match names {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(named(directory)),
    }
}

#[cfg(linux)]
pub fn find_account() -> io::Result<Option<Owner>> {
    let user = nix::unistd::User::from_name("coracle")?;
    Ok(user.map(|user| Owner { user: user.uid.as_raw(), group: user.gid.as_raw() }))
}

#[cfg(not(linux))]
fn find_account() -> io::Result<Option<Owner>> {
    Ok(None)
}

const KEY_FILE: &str = "cluster.key";
