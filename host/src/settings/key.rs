//! The keys that this process uses.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use coracle::{Key, Server};
use coracle_server::{Keyring, Session};
use data_encoding::HEXLOWER;

use crate::os::sync::OnceLock;
use crate::os::{self, env};
use crate::settings::variables;
use crate::system::platform;

/// Loads this process's keys from `file`, or from the file named in the environment.
///
/// # Errors
/// If a file is named but unusable.
pub fn init(file: Option<PathBuf>, allow_readable: bool) -> io::Result<()> {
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
    let _first = ALLOWS_READABLE
        .set(is_allowed || variables::is_enabled(READABLE_VARIABLE, &variables::own)?);
    Ok(())
}

/// Loads the configuration file's key, unless this process has keys already.
///
/// # Errors
/// If the file is unusable.
pub fn load_default(file: &Path) -> io::Result<()> {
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

fn load(file: PathBuf) -> io::Result<()> {
    let _first = KEYS.set(open(&file)?);
    let _first = FILE.set(file);
    Ok(())
}

/// Opens a key file.
///
/// # Errors
/// If the file is unusable, or all users can read it and that was not allowed.
pub fn open(file: &Path) -> io::Result<Keyring> {
    if allows_readable_secrets() {
        return Keyring::open_readable(file);
    }
    Keyring::open(file).map_err(|error| {
        let hint = ", or in a container pass --allow-readable-secrets";
        let is_world_readable =
            error.kind() == io::ErrorKind::PermissionDenied && is_only_readable(file);
        io::Error::new(
            error.kind(),
            format!("{error}{}", if is_world_readable { hint } else { "" }),
        )
    })
}

/// Whether all users can read this file, but not write it.
fn is_only_readable(file: &Path) -> bool {
    fs::metadata(file)
        .is_ok_and(|metadata| metadata.is_file() && platform::mode(&metadata) & 0o006 == 0o004)
}

/// Loads the key in `file`, creating one if the file is empty or missing.
///
/// # Errors
/// If the file cannot be written or is not a key file.
pub fn load_or_create(file: &Path) -> io::Result<()> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", file.display()));
    let is_empty = match fs::metadata(file) {
        Ok(data) => data.len() == 0,
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(named(error)),
    };
    if is_empty {
        let mut options = coracle_disk::internal::private_file();
        let mut open = options.write(true).create(true).open(file).map_err(named)?;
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

/// Formats a key as a line of a key file.
pub fn line(key: &Key) -> String {
    let (kind, secret) = parts(key);
    secret.map_or_else(|| kind.to_owned(), |secret| format!("{kind} {}", HEXLOWER.encode(&secret)))
}

/// Draws a member key.
pub fn new() -> io::Result<Key> {
    let mut secret = [0; 32];
    os::fill_random(&mut secret)?;
    Ok(Key::Member(secret))
}

/// The kind of a key, and its secret.
pub fn parts(key: &Key) -> (&'static str, Option<[u8; 32]>) {
    match *key {
        Key::Member(secret) => ("member", Some(secret)),
        Key::Operator(secret) => ("operator", Some(secret)),
        Key::Client(secret) => ("client", Some(secret)),
        _ => ("plain", None),
    }
}

/// Names the key file if no flag does.
pub const VARIABLE: &str = "CORACLE_KEY_FILE";
const READABLE_VARIABLE: &str = "CORACLE_ALLOW_READABLE_SECRETS";

/// Set once, from the command line.
static KEYS: OnceLock<Keyring> = OnceLock::new();
static ALLOWS_READABLE: OnceLock<bool> = OnceLock::new();
static FILE: OnceLock<PathBuf> = OnceLock::new();
