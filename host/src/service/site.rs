//! This machine's files for a service: its definition, and the agent's runtime files.

use std::fs::{self, File, TryLockError};
use std::io::{self, Error, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use coracle_service::Definition;
use rustix::process::geteuid;

use crate::config_file::{self, ConfigFile};
use crate::toml_file::Source;
use crate::{files, hold};

/// A service on this machine.
#[derive(Clone)]
pub struct Site {
    pub service: String,
    pub machine: String,
    pub config: &'static ConfigFile,
}

impl Site {
    /// Finds this machine's name in its configuration.
    ///
    /// # Errors
    /// When there is none.
    pub fn new(service: &str) -> io::Result<Self> {
        let config = config_file::require()?;
        Ok(Self { service: service.to_owned(), machine: own_name()?, config })
    }

    /// The file of its definition.
    pub fn path(&self) -> PathBuf {
        self.directory().join(format!("{}.toml", self.service))
    }

    /// Reads and validates its definition, if it has one.
    ///
    /// # Errors
    /// When it is invalid, or another user could have written it.
    pub fn load(&self) -> io::Result<Option<Definition>> {
        let path = self.path();
        if !fs::exists(&path).map_err(|error| about(&path, &error))? {
            return Ok(None);
        }
        [self.config.directory(), &self.directory(), &path]
            .into_iter()
            .try_for_each(check_trust)?;
        let definition: Definition = Source { path: &path, text: &files::read(&path)? }.parse()?;
        definition.validate().map_err(|why| Error::other(format!("{}: {why}", path.display())))?;
        Ok(Some(definition))
    }

    /// Writes its definition, which may contain secrets.
    ///
    /// # Errors
    /// When that fails.
    pub fn save(&self, definition: &Definition) -> io::Result<()> {
        let text = toml::to_string(definition).map_err(Error::other)?;
        hold::prepare(&self.directory()).map_err(|error| about(&self.directory(), &error))?;
        files::replace(&self.path(), &text, 0o600, None).map(drop)
    }

    /// The other services of this machine.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn others(&self) -> io::Result<Vec<Self>> {
        let entries = match fs::read_dir(self.directory()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(|error| about(&self.directory(), &error))?,
        };
        let mut others = Vec::new();
        for entry in entries {
            let file = entry?.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(".toml"));
            let name = name.filter(|name| *name != self.service);
            others.extend(name.map(|name| Self { service: name.to_owned(), ..self.clone() }));
        }
        Ok(others)
    }

    /// The FIFO of the units' guard. It exists only while they may run.
    pub fn fifo(&self) -> PathBuf {
        self.runtime_file("held")
    }

    /// Opens and locks the file that admits one agent, or returns `None` if one runs.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn lock_agent(&self) -> io::Result<Option<File>> {
        let (directory, path) = (hold::own_directory(), self.runtime_file("agent"));
        hold::prepare(&directory).map_err(|error| about(&directory, &error))?;
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(&path).map_err(|error| about(&path, &error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(about(&path, &error)),
        }
    }

    fn directory(&self) -> PathBuf {
        self.config.directory().join("services")
    }

    /// One machine may have several configurations. No claim of `hold` starts with a dot.
    fn runtime_file(&self, kind: &str) -> PathBuf {
        let config = crc32fast::hash(self.config.path.as_os_str().as_bytes());
        hold::own_directory().join(format!(".{}.{config:08x}.{kind}", self.service))
    }
}

/// The name of this machine.
///
/// # Errors
/// When its configuration has none.
pub fn own_name() -> io::Result<String> {
    let config = config_file::require()?;
    config.name.clone().ok_or_else(|| {
        Error::other(format!("{} does not name this machine: set `name`", config.path.display()))
    })
}

/// Deletes a file, if it exists.
///
/// # Errors
/// When it is still there.
pub fn delete(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(about(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Adds the path to an error.
pub fn about(path: &Path, error: &Error) -> Error {
    let hint = if error.kind() == ErrorKind::PermissionDenied && !geteuid().is_root() {
        "; try sudo"
    } else {
        ""
    };
    Error::new(error.kind(), format!("{}: {error}{hint}", path.display()))
}

/// Whoever can write a definition can run commands as the agent's user.
fn check_trust(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path).map_err(|error| about(path, &error))?;
    if [0, geteuid().as_raw()].contains(&found.uid()) && found.mode() & 0o022 == 0 {
        return Ok(());
    }
    Err(Error::other(format!(
        "{}: other users may write to it, so its commands are not trusted: fix that with chown \
         and chmod go-w",
        path.display()
    )))
}
