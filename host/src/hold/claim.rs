//! The file that tells `coracle holds` that this machine holds a lock.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Error, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt};

use coracle_store::lock::LONGEST_HOLD;
use nix::fcntl::OFlag;
use percent_encoding::percent_decode_str;
use rustix::process::geteuid;

/// A record that a lock is held until some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The name of the lock.
    pub name: String,
    /// Grows from holder to holder.
    pub token: u64,
    /// When this was written, as time since boot.
    pub written: Duration,
    /// The lock is held at least until this time.
    pub until: Duration,
}

/// Why this machine may not hold a lock. More informative reasons compare greater.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// There is no claim.
    NoClaim,
    /// The claim has expired, for this reason.
    Over(&'static str),
    /// The file is unusable, for this reason.
    Unknown(String),
}

impl Claim {
    /// Writes it to this directory, replacing an earlier one.
    ///
    /// # Errors
    /// When that fails. The earlier one may still be there.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let file = file_name(&self.name);
        let new = directory.join(format!(".{file}.{}", std::process::id()));
        let written = File::create(&new).and_then(|mut file| {
            // Other users may read it, whatever the umask.
            file.set_permissions(Permissions::from_mode(0o644))?;
            file.write_all(self.text(&boot_identity()?).as_bytes())
        });
        let renamed = written.and_then(|()| fs::rename(&new, directory.join(file)));
        if renamed.is_err() {
            // It is incomplete, or was never created.
            let _removed = fs::remove_file(&new);
        }
        renamed
    }

    /// Removes it, unless a later holder has written its own.
    ///
    /// # Errors
    /// When it is still there.
    pub fn remove(&self, directory: &Path) -> io::Result<()> {
        let path = directory.join(file_name(&self.name));
        let is_ours = match read(&path) {
            Ok(text) => Self::parse(&text).is_none_or(|(claim, _)| claim.token == self.token),
            Err(error) if error.kind() == ErrorKind::NotFound => false,
            Err(error) => return Err(error),
        };
        if is_ours { fs::remove_file(path) } else { Ok(()) }
    }

    /// Finds a currently valid claim in this directory.
    ///
    /// # Errors
    /// When there is none, or any doubt about it.
    pub fn find(name: &str, directory: &Path, now: fn() -> Duration) -> Result<Self, Doubt> {
        let path = directory.join(file_name(name));
        let unknown = |why: &dyn fmt::Display| Doubt::Unknown(format!("{}: {why}", path.display()));
        let text = match read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(Doubt::NoClaim);
            }
            Err(error) => return Err(unknown(&error)),
        };
        let (claim, boot_identity) = Self::parse(&text).ok_or_else(|| unknown(&"it is damaged"))?;
        if claim.name != name {
            return Err(unknown(&format_args!("it is about {:?}", claim.name)));
        }
        if boot_identity != self::boot_identity().map_err(|error| unknown(&error))? {
            return Err(Doubt::Over("the machine was restarted since it was held"));
        }
        let now = now();
        if claim.written > now || claim.until.saturating_sub(claim.written) > MAX_VALIDITY {
            return Err(unknown(&"its times are invalid"));
        }
        if claim.until <= now {
            return Err(Doubt::Over("it was not renewed in time"));
        }
        Ok(claim)
    }

    /// The file's contents.
    fn text(&self, boot_identity: &str) -> String {
        let Self { name, token, written, until } = self;
        let ([written, until], name) = ([written, until].map(Duration::as_nanos), escaped(name));
        format!("{HEAD}\n{boot_identity}\n{written}\n{until}\n{token}\n{name}\n")
    }

    /// Parses a claim and its machine. Accepts only the exact output of `text`.
    fn parse(text: &str) -> Option<(Self, &str)> {
        let lines: Vec<&str> = text.lines().collect();
        let [_, boot_identity, written, until, token, name] = lines[..] else { return None };
        let time = |text: &str| text.parse().ok().map(Duration::from_nanos);
        let (written, until) = (time(written)?, time(until)?);
        let name = percent_decode_str(name).decode_utf8().ok()?.into_owned();
        let claim = Self { name, token: token.parse().ok()?, written, until };
        (claim.text(boot_identity) == text).then_some((claim, boot_identity))
    }
}

/// This user's default for `--directory`.
pub fn own_directory() -> PathBuf {
    if geteuid().is_root() {
        return PathBuf::from(SHARED);
    }
    let runtime = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|it| it.is_absolute());
    runtime.map_or_else(
        || env::temp_dir().join(format!("coracle-{}", geteuid().as_raw())),
        |runtime| runtime.join("coracle"),
    )
}

/// The default directories of all users but root.
pub fn user_directories() -> impl Iterator<Item = PathBuf> {
    let list = |parent: PathBuf| fs::read_dir(parent).into_iter().flatten().flatten();
    let runtime = list(PathBuf::from("/run/user")).map(|user| user.path().join("coracle"));
    let temporary = list(env::temp_dir()).filter(|entry| {
        let name = entry.file_name();
        let user = name.to_str().and_then(|name| name.strip_prefix("coracle-"));
        user.is_some_and(|user| user.parse::<u32>().is_ok())
    });
    runtime.chain(temporary.map(|entry| entry.path()))
}

/// The file in such a directory that records that a lock's `--on-loss` has yet to run.
pub fn marker_file(name: &str, directory: &Path) -> PathBuf {
    directory.join(format!(".{}.on-loss", file_name(name)))
}

/// Creates the directory if necessary.
///
/// # Errors
/// When that fails, or others could write to it.
pub fn prepare(directory: &Path) -> io::Result<()> {
    if !directory.exists() {
        DirBuilder::new().recursive(true).mode(0o755).create(directory)?;
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    }
    check(directory)
}

/// Checks that only this user and root can write to the directory. Anybody could have created it in
/// `/tmp`.
///
/// # Errors
/// When others can, or it cannot be examined.
pub fn check(directory: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(directory)?;
    let is_trusted = [0, geteuid().as_raw()].contains(&found.uid()) && found.mode() & 0o022 == 0;
    if found.is_dir() && is_trusted {
        return Ok(());
    }
    Err(Error::new(ErrorKind::PermissionDenied, "other users may write there"))
}

/// Reads a short text file.
fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    // A FIFO must not block the read.
    let file = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    file.take(MAX_BYTES).read_to_string(&mut text)?;
    Ok(text)
}

/// Identifies this boot and this process's clock.
fn boot_identity() -> io::Result<String> {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    // A container may have its own clock, unless the kernel lacks time namespaces.
    let clock = match fs::read_link("/proc/self/ns/time") {
        Err(error) if error.kind() == ErrorKind::NotFound => PathBuf::new(),
        clock => clock?,
    };
    Ok(format!("{} {}", boot_id.trim(), clock.display()))
}

/// The file name for a lock's name.
fn file_name(name: &str) -> String {
    let encoded = escaped(name);
    if encoded.len() <= MAX_FILE_NAME {
        return encoded;
    }
    // The file contains the full name, so a collision does no harm.
    format!("{}%{:08x}", &encoded[..MAX_FILE_NAME], crc32fast::hash(name.as_bytes()))
}

/// Percent-encodes all but letters, digits and a few punctuation marks. Other processes look for
/// these names in lower case, which the library cannot write.
fn escaped(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len());
    for (position, byte) in name.bytes().enumerate() {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) || byte == b'.' && position > 0 {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02x}"));
        }
    }
    escaped
}

/// Root's directory, which all users can read.
pub const SHARED: &str = "/run/coracle";
const HEAD: &str = "coracle hold 1";
/// No lock is held for longer without a renewal.
const MAX_VALIDITY: Duration = LONGEST_HOLD;
const MAX_FILE_NAME: usize = 200;
const MAX_BYTES: u64 = 4096;

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const NOW: Duration = Duration::from_secs(1000);

    fn claim(name: &str) -> Claim {
        let until = NOW + Duration::from_secs(5);
        Claim { name: name.to_owned(), token: 7, written: NOW, until }
    }

    #[test]
    fn each_name_has_a_file_of_its_own_in_the_directory() {
        let folder = TempDir::new().unwrap();
        let long = "\u{e4}".repeat(64);
        let names =
            ["a", "A", "a/b", "a%2fb", "..", ".", "-x", "a b\n", "\u{1f6f6}", &long[..126], &long];
        for (count, name) in names.iter().enumerate() {
            claim(name).write(folder.path()).unwrap();
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), count + 1, "{name:?}");
        }
        for name in names {
            assert_eq!(Claim::find(name, folder.path(), || NOW), Ok(claim(name)), "{name:?}");
            claim(name).remove(folder.path()).unwrap();
            let found = Claim::find(name, folder.path(), || NOW);
            assert!(found == Err(Doubt::NoClaim), "{name:?}: {found:?}");
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_lock_is_held_only_until_the_time_in_the_file() {
        let folder = TempDir::new().unwrap();
        claim("a").write(folder.path()).unwrap();
        let find = |now| Claim::find("a", folder.path(), now);
        assert!(find(|| NOW + Duration::from_nanos(4_999_999_999)).is_ok());
        assert!(matches!(find(|| NOW + Duration::from_secs(5)), Err(Doubt::Over(_))));
        let earlier = find(|| NOW - Duration::from_nanos(1));
        assert!(matches!(earlier, Err(Doubt::Unknown(_))), "the clock went backwards: {earlier:?}");
        let far = Claim { until: NOW + MAX_VALIDITY + Duration::from_nanos(1), ..claim("a") };
        far.write(folder.path()).unwrap();
        assert!(matches!(find(|| NOW), Err(Doubt::Unknown(_))));
    }

    #[test]
    fn a_file_that_differs_in_any_byte_says_nothing() {
        let folder = TempDir::new().unwrap();
        claim("a b").write(folder.path()).unwrap();
        let path = folder.path().join(file_name("a b"));
        let whole = fs::read(&path).unwrap();
        for place in 0..whole.len() {
            for damaged in [whole[..place].to_vec(), {
                let mut bytes = whole.clone();
                bytes[place] ^= 0x40;
                bytes
            }] {
                fs::write(&path, &damaged).unwrap();
                let found = Claim::find("a b", folder.path(), || NOW);
                // Another digit may still be a claim, but none that holds for longer or for another lock.
                let is_harmless = found.as_ref().is_ok_and(|it| it.until <= NOW + MAX_VALIDITY);
                assert!(found.is_err() || is_harmless, "{place}: {found:?}");
            }
        }
        fs::write(&path, [&whole[..], b"\n"].concat()).unwrap();
        assert!(Claim::find("a b", folder.path(), || NOW).is_err());
    }

    #[test]
    fn a_claim_from_before_a_restart_does_not_count() {
        let folder = TempDir::new().unwrap();
        let text = claim("a").text("another start of the machine");
        fs::write(folder.path().join("a"), text).unwrap();
        let found = Claim::find("a", folder.path(), || NOW);
        assert_eq!(found, Err(Doubt::Over("the machine was restarted since it was held")));
    }

    #[test]
    fn an_earlier_holder_leaves_the_file_of_a_later_one() {
        let folder = TempDir::new().unwrap();
        let later = Claim { token: 8, ..claim("a") };
        later.write(folder.path()).unwrap();
        claim("a").remove(folder.path()).unwrap();
        assert_eq!(Claim::find("a", folder.path(), || NOW), Ok(later));
    }

    #[test]
    fn a_directory_that_others_can_write_to_is_refused() {
        let folder = TempDir::new().unwrap();
        let directory = folder.path().join("a/b");
        prepare(&directory).unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        assert!(prepare(&directory).is_err() && check(&directory).is_err());
    }
}
