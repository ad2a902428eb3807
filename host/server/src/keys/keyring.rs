//! The keys that seal a program's datagrams, from a file that may change while the program runs.

use std::io::{self, Error, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use coracle::Key;
use data_encoding::HEXLOWER_PERMISSIVE;
use log::{info, warn};
use zeroize::Zeroizing;

use crate::keys::reload::FileWatch;
use crate::text::unicode;

/// Keys that encrypt and authenticate datagrams. The first one seals, and all of them open.
///
/// A key file has one key per line: `member`, `operator` or `client` and 64 hexadecimal digits, or
/// `plain` to allow unsealed datagrams. `#` starts a comment. Clones share the keys.
#[derive(Clone, Debug)]
pub struct Keyring(Arc<Shared>);

/// Keys that are wiped when dropped.
type Secrets = Zeroizing<Vec<Key>>;

#[derive(Debug)]
struct Shared {
    /// The source of the keys.
    file: Option<(KeyFile, Mutex<FileWatch>)>,
    /// Whether the file has changed and cannot be loaded.
    is_stale: AtomicBool,
    keys: Mutex<Secrets>,
    /// The number of replacements so far.
    version: AtomicU32,
    /// Whether a thread watches the file.
    is_watched: AtomicBool,
}

#[derive(Debug)]
struct KeyFile {
    path: PathBuf,
    /// Whether all users may be able to read it.
    allows_readable: bool,
}

impl Keyring {
    /// Creates a keyring without a file.
    #[must_use]
    pub fn new(keys: &[Key]) -> Self {
        Self::with(None, keys.to_vec().into())
    }

    /// Loads a key file. Members and sessions reload it when it changes, and retry every second
    /// while that fails.
    ///
    /// # Errors
    /// If it is unreadable, malformed, or readable by all users.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Self> {
        Self::from_file(KeyFile { path: path.into(), allows_readable: false })
    }

    /// Like [`open`](Self::open), but accepts a file that all users can read. Docker and Kubernetes
    /// mount secrets that way.
    ///
    /// # Errors
    /// If it is unreadable, malformed, or writable by all users.
    pub fn open_readable(path: impl Into<PathBuf>) -> io::Result<Self> {
        Self::from_file(KeyFile { path: path.into(), allows_readable: true })
    }

    fn from_file(file: KeyFile) -> io::Result<Self> {
        let watch = FileWatch::new(vec![file.path.clone()]);
        let keys = read(&file, false)?;
        Ok(Self::with(Some((file, Mutex::new(watch))), keys))
    }

    fn with(file: Option<(KeyFile, Mutex<FileWatch>)>, keys: Secrets) -> Self {
        let (version, is_watched) = (AtomicU32::new(0), AtomicBool::new(false));
        let is_stale = AtomicBool::new(false);
        Self(Arc::new(Shared { file, is_stale, keys: Mutex::new(keys), version, is_watched }))
    }

    /// Copies the current keys. The keyring wipes its own, but not these.
    #[must_use]
    pub fn keys(&self) -> Vec<Key> {
        self.secrets().to_vec()
    }

    /// The [fingerprint](Key::fingerprint) of the key that seals.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.secrets().first().map_or(0, Key::fingerprint)
    }

    pub(crate) fn secrets(&self) -> Secrets {
        self.0.keys.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the keys for all members and sessions that share this keyring.
    ///
    /// # Errors
    /// If the keys cannot be used together. The old ones stay in use.
    pub fn replace(&self, keys: &[Key]) -> io::Result<()> {
        Key::check_all(keys, false).map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
        self.0.set(keys.to_vec().into());
        Ok(())
    }

    /// How often the keys have been replaced. Read it before [`keys`](Self::keys) to cache what is
    /// derived from them.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Whether the file has changed and cannot be loaded, so that the old keys are still valid.
    pub(crate) fn is_stale(&self) -> bool {
        self.0.is_stale.load(Ordering::Relaxed)
    }

    /// Reloads a client's file if it has changed, unless a member's thread does that.
    pub(crate) fn reload(&self) {
        if !self.0.is_watched.load(Ordering::Acquire) {
            self.0.update(false);
        }
    }

    /// Starts a thread that reloads a member's file until the keyring is dropped.
    pub(crate) fn watch(&self) -> io::Result<()> {
        if self.0.file.is_none() || self.0.is_watched.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let shared = Arc::downgrade(&self.0);
        let watch = move || {
            loop {
                thread::sleep(INTERVAL);
                let Some(shared) = shared.upgrade() else { return };
                shared.update(true);
            }
        };
        thread::Builder::new().name("keys".to_owned()).spawn(watch).map(drop)
    }
}

impl Shared {
    fn set(&self, keys: Secrets) {
        *self.keys.lock().unwrap_or_else(PoisonError::into_inner) = keys;
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Reloads the file if it has changed. An invalid one leaves the old keys in use.
    fn update(&self, is_member: bool) {
        let Some((file, watch)) = &self.file else { return };
        let mut watch = watch.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(result) = watch.reload(|_| read(file, is_member)) else { return };
        let is_stale = result.is_err();
        match result {
            Ok(keys) => {
                let names: Vec<String> = keys.iter().map(|key| key.name().to_string()).collect();
                info!("{}: the keys are {} now", file.path.display(), names.join(", "));
                self.set(keys);
            }
            Err(error) => warn!("the keys are unchanged: {error}"),
        }
        self.is_stale.store(is_stale, Ordering::Relaxed);
    }
}

fn read(KeyFile { path, allows_readable }: &KeyFile, is_member: bool) -> io::Result<Secrets> {
    let named = |error: Error| Error::new(error.kind(), format!("{}: {error}", path.display()));
    check_is_private(path, *allows_readable).map_err(named)?;
    let bytes = Zeroizing::new(read_bounded(path).map_err(named)?);
    let keys = parse(&bytes).and_then(|keys| {
        Key::check_all(&keys, is_member).map_err(|error| error.to_string())?;
        Ok(keys)
    });
    keys.map_err(|why| named(Error::new(ErrorKind::InvalidData, why)))
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    // Growing would leave copies of the keys behind.
    let mut bytes = Vec::with_capacity(MAX_FILE_BYTES + 1);
    fs::File::open(path)?.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_FILE_BYTES {
        let why = format!("a key file has at most {MAX_FILE_BYTES} bytes, and this one has more");
        return Err(Error::new(ErrorKind::InvalidData, why));
    }
    Ok(bytes)
}

#[cfg(unix)]
fn check_is_private(path: &Path, allows_readable: bool) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let data = fs::metadata(path)?;
    let forbidden = if allows_readable { 0o002 } else { 0o007 };
    if data.is_file() && data.permissions().mode() & forbidden != 0 {
        let why = "every user on this machine can access it: protect it with `chmod 600`";
        return Err(Error::new(ErrorKind::PermissionDenied, why));
    }
    Ok(())
}

#[cfg(not(unix))]
fn check_is_private(_: &Path, _: bool) -> io::Result<()> {
    Ok(())
}

/// Parses a key file, skipping blank lines and comments.
fn parse(bytes: &[u8]) -> Result<Secrets, String> {
    let text = Zeroizing::new(unicode::decode(bytes).map_err(|error| error.to_string())?);
    // Growing would leave copies behind.
    let mut keys = Zeroizing::new(Vec::with_capacity(text.lines().count()));
    for (line, number) in text.lines().zip(1..) {
        let line = line.split_once('#').map_or(line, |(key, _)| key).trim();
        if !line.is_empty() {
            // The line itself is a secret.
            let key = parse_key(line).map_err(|why| format!("line {number}: {why}"))?;
            keys.push(key);
        }
    }
    Ok(keys)
}

fn parse_key(line: &str) -> Result<Key, &'static str> {
    let mut words = line.split_whitespace();
    let (Some(kind), digits, None) = (words.next(), words.next(), words.next()) else {
        return Err(FORM);
    };
    if kind.eq_ignore_ascii_case("plain") && digits.is_none() {
        return Ok(Key::Plain);
    }
    let make = match kind.to_ascii_lowercase().as_str() {
        "member" => Key::Member,
        "operator" => Key::Operator,
        "client" => Key::Client,
        _ => return Err(FORM),
    };
    let secret = digits.and_then(decode).ok_or("the key must have 64 hexadecimal digits")?;
    Ok(make(secret))
}

fn decode(digits: &str) -> Option<[u8; 32]> {
    let mut secret = [0; 32];
    if digits.len() != 2 * secret.len() {
        return None;
    }
    HEXLOWER_PERMISSIVE.decode_mut(digits.as_bytes(), &mut secret).ok()?;
    Some(secret)
}

const FORM: &str = "it must be member, operator or client and a key, or plain";
const MAX_FILE_BYTES: usize = 64 << 10;
const INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_a_key_on_each_line() {
        let digits = "0f".repeat(32);
        let text = format!(
            "\u{feff}# ours\r\nmember {digits} # since May\r\n\r\n Client  {}\nPLAIN#",
            digits.to_uppercase()
        );
        let secret = [15; 32];
        assert_eq!(
            parse(text.as_bytes()),
            Ok(vec![Key::Member(secret), Key::Client(secret), Key::Plain].into())
        );
    }

    #[test]
    fn what_is_wrong_is_said_without_a_secret() {
        let digits = "0f".repeat(32);
        for (text, why) in [
            (digits.clone(), FORM),
            (format!("member {digits} more"), FORM),
            (format!("plain {digits}"), FORM),
            (format!("\nmember {}", &digits[1..]), "64 hexadecimal digits"),
            (format!("member {}é", &digits[2..]), "64 hexadecimal digits"),
            ("m\0e\0m\0".to_owned(), unicode::NOT_TEXT),
        ] {
            let error = parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(why) && !error.contains("0f0f"), "{text:?}: {error}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_file_that_changes_is_read_again_and_a_bad_one_is_not_taken() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        let set = |mode| fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        fs::write(&path, "plain\n").unwrap();
        set(0o644);
        let error = Keyring::open(&path).unwrap_err().to_string();
        assert!(error.contains("chmod 600"), "{error}");
        let mounted = Keyring::open_readable(&path).unwrap();
        set(0o600);
        let keyring = Keyring::open(&path).unwrap();
        assert_eq!((keyring.keys(), keyring.version()), (vec![Key::Plain], 0));
        // A member cannot use a client key, or two keys with the same name.
        let [client, member] =
            ["client", "member"].map(|kind| format!("{kind} {}\n", "01".repeat(32)));
        for bad in ["nothing of use\n", "", "# nothing\n", &client, &member.repeat(2)] {
            fs::write(&path, bad).unwrap();
            keyring.0.update(true);
            assert_eq!((keyring.keys(), keyring.version()), (vec![Key::Plain], 0), "{bad}");
        }
        fs::write(&path, format!("member {}\nplain", "01".repeat(32))).unwrap();
        keyring.0.update(true);
        assert_eq!(keyring.keys(), [Key::Member([1; 32]), Key::Plain]);
        assert_eq!(keyring.version(), 1);

        fs::write(&path, format!("member {}", "02".repeat(32))).unwrap();
        set(0o644);
        keyring.0.update(true);
        assert!(keyring.is_stale() && keyring.version() == 1);
        mounted.0.update(true);
        assert_eq!(mounted.keys(), [Key::Member([2; 32])]);
        set(0o600);
        keyring.0.update(true);
        assert_eq!((keyring.keys(), keyring.is_stale()), (vec![Key::Member([2; 32])], false));
    }
}
