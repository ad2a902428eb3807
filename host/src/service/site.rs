//! This machine's files for a service: its definition, and the agent's runtime files.

use std::fs::{self, File, TryLockError};
use std::io::{self, Error, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use coracle_service::Definition;
use rustix::process::geteuid;

use crate::hold;
use crate::settings::config_file::{self, ConfigFile};
use crate::settings::toml_file::{self, Source};
use crate::system::files;
use crate::text::print::complain;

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
        let definition: Definition =
            Source { path: &path, text: &toml_file::read(&path)? }.parse()?;
        let named = |why| Error::other(format!("{}: {why}", path.display()));
        definition.validate().map_err(named)?;
        Ok(Some(definition))
    }

    /// Reads the definition of a service that must exist.
    ///
    /// # Errors
    /// Those of [`load`](Self::load), or when there is none.
    pub fn require(&self) -> io::Result<Definition> {
        self.load()?.ok_or_else(|| {
            let path = self.path();
            Error::other(format!("there is no {}: see `coracle service add`", path.display()))
        })
    }

    /// Reads a definition that is replaced or removed. A damaged one must not prevent that.
    ///
    /// # Errors
    /// When this user may not read it.
    pub fn load_to_replace(&self) -> io::Result<Option<Definition>> {
        match self.load() {
            Err(why) if why.kind() != ErrorKind::PermissionDenied => {
                complain(format_args!("warning: {why}"));
                Ok(None)
            }
            loaded => loaded,
        }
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

    /// Notes that an agent runs this definition, until its stop is confirmed. Only a watchdog depends
    /// on that: a guard ends everything else.
    ///
    /// # Errors
    /// When that fails.
    pub fn set_unconfirmed(&self, definition: Option<&Definition>) -> io::Result<()> {
        let path = self.runtime_file("unconfirmed");
        match definition.filter(|definition| definition.watchdog.is_some()) {
            Some(definition) => files::replace(
                &path,
                &toml::to_string(definition).map_err(Error::other)?,
                0o600,
                None,
            )
            .map(drop),
            None => delete(&path),
        }
    }

    /// The definition of an agent that runs, or has died before it confirmed the stop.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn unconfirmed(&self) -> io::Result<Option<Definition>> {
        let path = self.runtime_file("unconfirmed");
        match files::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => Source { path: &path, text: &text? }.parse().map(Some),
        }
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

    /// The socket of its agent. A socket's path is short, so the name is a checksum.
    pub fn socket(&self) -> PathBuf {
        let service = crc32fast::hash(self.service.as_bytes());
        hold::own_directory().join(format!(".{service:08x}.{:08x}.socket", self.config_checksum()))
    }

    /// The file that exists while the stop of a unit, or of the command, is not confirmed.
    pub fn record(&self, part: &str) -> PathBuf {
        self.runtime_file(&format!("{:08x}.record", crc32fast::hash(part.as_bytes())))
    }

    /// The path, without an extension, of the files about its containers. Their restart policies stay
    /// off after a `remove`, so the files stay too.
    pub fn container_notes(&self) -> PathBuf {
        Path::new("/var/lib/coracle-service").join(&self.service)
    }

    /// A name that no other service on this machine has, which may have several configurations.
    pub fn unique_name(&self) -> String {
        format!("{}.{:08x}", self.service, self.config_checksum())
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

    /// Checks that no agent runs.
    ///
    /// # Errors
    /// When one does.
    pub fn require_no_agent(&self) -> io::Result<()> {
        let name = &self.service;
        let why =
            || Error::other(format!("`coracle service run {name}` is running: stop it first"));
        self.lock_agent()?.map(drop).ok_or_else(why)
    }

    fn directory(&self) -> PathBuf {
        self.config.directory().join("services")
    }

    /// No claim of `hold` starts with a dot.
    fn runtime_file(&self, kind: &str) -> PathBuf {
        hold::own_directory().join(format!(".{}.{kind}", self.unique_name()))
    }

    fn config_checksum(&self) -> u32 {
        crc32fast::hash(self.config.path.as_os_str().as_bytes())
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A definition as it is stored on users' machines. Never edit it.
    const STORED: &str = r#"ready-check = 'true "x"'
start-timeout = "1800s"
ttl = "2.5s"
prefer = "a"
failback = "0us"
restarts = 2
on-change = "true"

[[resources]]
command = ["/bin/sleep", "100"]

[check]
probe = "tcp://127.0.0.1:47312"
interval = "500us"
timeout = "1.001ms"
start-period = "90s"
failures = 3
"#;

    fn parse(text: &str) -> io::Result<Definition> {
        Source { path: Path::new("shop.toml"), text }.parse()
    }

    #[test]
    fn a_stored_definition_keeps_its_text_and_its_digest() {
        let definition = parse(STORED).unwrap();
        assert_eq!(definition.digest(), "6b927e7c");
        assert_eq!(toml::to_string(&definition).unwrap(), STORED);
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (right, wrong, why) in [
            ("1800s", "soon", "shop.toml:2: \"soon\" is not a duration"),
            ("ready-check", "ready_check", "shop.toml:1: unknown key `ready_check`; did you mean"),
        ] {
            let error = parse(&STORED.replace(right, wrong)).unwrap_err().to_string();
            assert!(error.starts_with(why), "{error}");
        }
    }
}
