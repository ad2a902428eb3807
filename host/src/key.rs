//! `coracle key`, and the keys that this process uses.

mod rotation;

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use coracle::{Key, Server};
use coracle_server::{Keyring, Session};

use crate::config_file::{self, ConfigFile};
use crate::os::sync::OnceLock;
use crate::os::{self, env};
use crate::print::{hex, print};

/// Arguments of `coracle key`.
#[derive(Args)]
pub struct KeyArguments {
    #[command(subcommand)]
    kind: Kind,
}

impl KeyArguments {
    /// Whether a new key is requested. `--key-file` is not read then, since it may be the output.
    pub const fn is_new(&self) -> bool {
        matches!(self.kind, Kind::New { .. })
    }
}

#[derive(Subcommand)]
enum Kind {
    /// Create a key for the nodes of a cluster
    New {
        /// The key file whose key is being rotated
        ///
        /// The new key gets a name that no key in FILE has. Without this option, one key in 63
        /// has the same name as the old one, and cannot be used beside it.
        #[arg(long, value_name = "FILE")]
        replacing: Option<PathBuf>,
    },
    /// Accept another key beside the current one: step 1 of a rotation
    ///
    /// Run it with --new on one machine, and paste the key that it prints on all others.
    Add {
        /// Create the key and print it [default: read it from standard input]
        #[arg(long)]
        new: bool,
    },
    /// Seal with the key of this name, once all members accept it: step 2 of a rotation
    Switch(rotation::Step),
    /// Stop accepting the key of this name, once no member seals with it: step 3 of a rotation
    Retire(rotation::Step),
    /// Derive an operator key from --key-file
    Operator,
    /// Derive a client key from --key-file
    Client,
    /// Show the names of the keys in --key-file, as `coracle status` does
    Name,
    /// Derive the HTTP bearer token from --key-file
    #[cfg(feature = "http")]
    Http,
    /// Derive the HTTP bearer token that may also download backups
    #[cfg(feature = "http")]
    HttpOperator,
}

/// Loads this process's keys from `file`, or from the file named in the environment.
///
/// # Errors
/// If a file is named but unusable.
pub fn take(file: Option<PathBuf>, allow_readable: bool) -> io::Result<()> {
    set_readable(allow_readable)?;
    let file =
        file.or_else(|| env::var_os(VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from));
    file.map_or(Ok(()), load)
}

/// Takes the value of `--allow-readable-secrets`.
///
/// # Errors
/// If its variable is invalid.
pub fn set_readable(is_allowed: bool) -> io::Result<()> {
    let _first = ALLOWS_READABLE.set(is_allowed || is_enabled(READABLE_VARIABLE)?);
    Ok(())
}

/// Loads the configuration file's key, unless this process has keys already.
///
/// # Errors
/// If the file is unusable.
pub fn take_default(file: &Path) -> io::Result<()> {
    if keys().is_none() {
        let _first = KEYS.set(open_default(file)?);
        let _first = FILE.set(file.to_owned());
    }
    Ok(())
}

/// Opens the configuration file's key.
///
/// # Errors
/// If the file is unusable.
pub fn open_default(file: &Path) -> io::Result<Keyring> {
    open(file).map_err(|error| match fs::File::open(file) {
        Err(denied) if denied.kind() == io::ErrorKind::PermissionDenied => io::Error::new(
            denied.kind(),
            format!("{error}; use sudo, or pass --key-file with a key that you can read"),
        ),
        Ok(_) | Err(_) => error,
    })
}

/// Whether files with secrets may be readable by all users.
pub fn allows_readable_secrets() -> bool {
    ALLOWS_READABLE.get() == Some(&true)
}

fn is_enabled(variable: &str) -> io::Result<bool> {
    let value = env::var_os(variable).unwrap_or_default();
    match value.to_string_lossy().trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(io::Error::other(format!("{variable} is {value:?}: set it to 1 or 0"))),
    }
}

fn load(file: PathBuf) -> io::Result<()> {
    let _first = KEYS.set(open(&file)?);
    let _first = FILE.set(file);
    Ok(())
}

fn open(file: &Path) -> io::Result<Keyring> {
    if allows_readable_secrets() {
        return Keyring::open_readable(file);
    }
    Keyring::open(file).map_err(|error| {
        let hint = ", or in a container pass --allow-readable-secrets";
        let is_mode = error.kind() == io::ErrorKind::PermissionDenied && is_only_readable(file);
        io::Error::new(error.kind(), format!("{error}{}", if is_mode { hint } else { "" }))
    })
}

/// Whether all users can read this file, but not write it.
fn is_only_readable(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|metadata| metadata.is_file() && metadata.mode() & 0o006 == 0o004)
}

/// Loads the key in `file`, creating one if the file is empty or missing.
///
/// # Errors
/// If the file cannot be written or is not a key file.
pub fn take_or_make(file: &Path) -> io::Result<()> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", file.display()));
    let is_empty = match fs::metadata(file) {
        Ok(data) => data.len() == 0,
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(named(error)),
    };
    if is_empty {
        let mut options = fs::OpenOptions::new();
        let mut open = options.write(true).create(true).mode(0o600).open(file).map_err(named)?;
        writeln!(open, "{}", line(&new()?)).map_err(named)?;
    }
    load(file.to_owned())
}

/// The path of this process's key file.
pub fn file() -> Option<&'static Path> {
    FILE.get().map(PathBuf::as_path)
}

/// The keys of this process, if it has any.
pub fn keys() -> Option<&'static Keyring> {
    KEYS.get()
}

/// The environment variables that make a child process use the same keys.
pub fn variables() -> impl Iterator<Item = (&'static str, &'static OsStr)> {
    let readable = allows_readable_secrets().then(|| (READABLE_VARIABLE, OsStr::new("1")));
    file().map(|file| (VARIABLE, file.as_os_str())).into_iter().chain(readable)
}

/// A session with these servers, sealed if this process has keys.
///
/// # Errors
/// As [`Session::new`], and when the keys cannot be used together.
pub fn session(servers: &[Server<SocketAddr>]) -> io::Result<Session> {
    os::session(servers, keys())
}

/// Prints a key, or the names of the loaded keys.
///
/// # Errors
/// If there is no key to derive from, or the output fails.
pub fn run(arguments: &KeyArguments) -> io::Result<()> {
    if !arguments.is_new() && keys().is_none() {
        config_file::current()?.map_or(Ok(()), ConfigFile::adopt)?;
    }
    let key = match &arguments.kind {
        Kind::New { replacing: None } => Some(new()?),
        Kind::New { replacing: Some(file) } => Some(successor(&open(file)?.keys(), new)?),
        Kind::Add { new } => return rotation::add(*new),
        Kind::Switch(step) => return rotation::switch(step),
        Kind::Retire(step) => return rotation::retire(step),
        Kind::Operator => first()?.operator(),
        Kind::Client => first()?.client(),
        Kind::Name => {
            let keys = keys().ok_or_else(missing)?.keys();
            let names: Vec<String> = keys.iter().map(name).collect();
            return print(&names.join("\n"));
        }
        #[cfg(feature = "http")]
        Kind::Http | Kind::HttpOperator => {
            let is_operator = matches!(arguments.kind, Kind::HttpOperator);
            let derive =
                if is_operator { coracle_http::operator_token } else { coracle_http::token };
            let token = derive(&first()?);
            let token =
                token.ok_or_else(|| io::Error::other("no token can be derived from this key"))?;
            os::protect_stdout()?;
            return print(&token);
        }
    };
    let key = key
        .ok_or_else(|| io::Error::other("the first key in the file has fewer rights than that"))?;
    os::protect_stdout()?;
    print(&line(&key))
}

/// Formats a key as a line of a key file.
pub fn line(key: &Key) -> String {
    let (kind, secret) = parts(key);
    secret.map_or_else(|| kind.to_owned(), |secret| format!("{kind} {}", hex(&secret)))
}

/// Draws a member key.
pub fn new() -> io::Result<Key> {
    let mut secret = [0; 32];
    os::fill_random(&mut secret)?;
    Ok(Key::Member(secret))
}

/// Draws keys until one has a name that none of the `old` ones has.
fn successor(old: &[Key], mut draw: impl FnMut() -> io::Result<Key>) -> io::Result<Key> {
    loop {
        let key = draw()?;
        if old.iter().all(|other| other.name() != key.name()) {
            return Ok(key);
        }
    }
}

/// The file's first key, from which others are derived.
fn first() -> io::Result<Key> {
    let keys = keys().ok_or_else(missing)?.keys();
    let key = keys.into_iter().find(|key| *key != Key::Plain);
    key.ok_or_else(|| io::Error::other("the file has no key but `plain`"))
}

fn missing() -> io::Error {
    io::Error::other(format!(
        "name the file with the cluster's key: --key-file FILE, or {VARIABLE}"
    ))
}

/// A key as `coracle status` names it.
fn name(key: &Key) -> String {
    match key.name() {
        0 => "plain".to_owned(),
        name => format!("{} {name}", parts(key).0),
    }
}

fn parts(key: &Key) -> (&'static str, Option<[u8; 32]>) {
    match *key {
        Key::Member(secret) => ("member", Some(secret)),
        Key::Operator(secret) => ("operator", Some(secret)),
        Key::Client(secret) => ("client", Some(secret)),
        _ => ("plain", None),
    }
}

const VARIABLE: &str = "CORACLE_KEY_FILE";
const READABLE_VARIABLE: &str = "CORACLE_ALLOW_READABLE_SECRETS";

/// Set once, from the command line.
static KEYS: OnceLock<Keyring> = OnceLock::new();
static ALLOWS_READABLE: OnceLock<bool> = OnceLock::new();
static FILE: OnceLock<PathBuf> = OnceLock::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_skips_keys_with_the_name_of_an_old_one() {
        let keys = || (0..=u8::MAX).map(|byte| Key::Member([byte; 32]));
        let old = keys().next().unwrap();
        let twin = keys().skip(1).find(|key| key.name() == old.name()).unwrap();
        let other = keys().find(|key| key.name() != old.name()).unwrap();
        let mut drawn = [twin, other].into_iter();
        let new = successor(&[Key::Plain, old], || Ok(drawn.next().unwrap())).unwrap();
        assert_eq!(new, other);
    }
}
