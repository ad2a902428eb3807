//! Finds out who keeps a volume in use.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use rustix::fs::{major, minor};

/// The file systems that are mounted here.
pub struct Table(Vec<Mount>);

/// One place where a file system is mounted.
pub struct Mount {
    /// The device number of the file system, which its bind mounts and subvolumes share.
    number: Vec<u8>,
    point: PathBuf,
    /// What is mounted, such as a device.
    pub source: String,
}

impl Table {
    pub fn read() -> io::Result<Self> {
        Ok(Self::parse(&fs::read("/proc/self/mountinfo")?))
    }

    fn parse(text: &[u8]) -> Self {
        let mounts = text.split(|byte| *byte == b'\n').filter_map(|line| {
            let fields: Vec<_> = line.split(|byte| *byte == b' ').collect();
            let source = fields.iter().skip_while(|field| **field != b"-").nth(2)?;
            let path = |field| unescape(field, b"\\", 3, 8);
            Some(Mount {
                number: fields.get(2)?.to_vec(),
                point: path(fields.get(4)?),
                source: path(source).to_string_lossy().into_owned(),
            })
        });
        Self(mounts.collect())
    }

    /// What is mounted at this directory, if anything.
    pub fn at(&self, directory: &Path) -> Option<&Mount> {
        self.0.iter().rfind(|mount| mount.point == directory)
    }

    /// How many mount points this mount's file system has.
    pub fn count(&self, mount: &Mount) -> usize {
        self.0.iter().filter(|other| other.number == mount.number).count()
    }
}

/// The directory of a mount unit, which its name encodes.
pub fn mount_point(unit: &str) -> Option<PathBuf> {
    let name = unit.strip_suffix(".mount")?.replace('-', "/");
    Some(Path::new("/").join(unescape(name.as_bytes(), b"\\x", 2, 16)))
}

/// Decodes a path in which a prefix and some digits stand for a byte.
fn unescape(mut text: &[u8], prefix: &[u8], digits: usize, radix: u32) -> PathBuf {
    let mut path = Vec::new();
    while let [first, rest @ ..] = text {
        let escaped = text.strip_prefix(prefix).and_then(|after| {
            let (number, rest) = after.split_at_checked(digits)?;
            Some((u8::from_str_radix(str::from_utf8(number).ok()?, radix).ok()?, rest))
        });
        let (byte, rest) = escaped.unwrap_or((*first, rest));
        path.push(byte);
        text = rest;
    }
    OsString::from_vec(path).into()
}

/// The block device that a mount unit's `What=` names, if it is one and exists.
pub fn block_device(what: &str) -> Option<PathBuf> {
    let path = match what.split_once('=') {
        Some((tag @ ("UUID" | "LABEL" | "PARTUUID" | "PARTLABEL"), value)) => {
            format!("/dev/disk/by-{}/{value}", tag.to_lowercase())
        }
        _ => what.to_owned(),
    };
    // Any other path may be on a file server that hangs.
    let path = fs::canonicalize(Some(path).filter(|path| path.starts_with("/dev/"))?).ok()?;
    fs::metadata(&path).ok()?.file_type().is_block_device().then_some(path)
}

/// Whether any mount namespace has a block device mounted, so that it cannot be opened exclusively.
/// One that is gone is not in use.
pub fn is_in_use(device: &Path) -> bool {
    let opened = File::options().read(true).custom_flags(OFlag::O_EXCL.bits()).open(device);
    opened.is_err_and(|error| error.kind() == ErrorKind::ResourceBusy)
}

/// The processes that have a file or their working directory below this mount point.
pub fn users(mount_point: &Path) -> io::Result<Vec<String>> {
    // Links are only read, since following them could hang.
    let is_below = |link: PathBuf| fs::read_link(link).is_ok_and(|to| to.starts_with(mount_point));
    let mapped = format!(" {}/", mount_point.display());
    processes(|process| {
        let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        let links = ["cwd", "root", "exe"].map(|name| process.join(name));
        links.into_iter().chain(files.map(|file| file.path())).any(is_below)
            || fs::read_to_string(process.join("maps")).is_ok_and(|maps| maps.contains(&mapped))
    })
}

/// The device's mount points in this namespace, or else one process from each mount namespace that
/// has it mounted.
pub fn mounters(device: &Path) -> io::Result<Vec<String>> {
    let number = fs::metadata(device)?.rdev();
    let names = [format!("{}:{}", major(number), minor(number)), device.display().to_string()];
    let mount_points = |process: &Path| -> Vec<String> {
        // The process may have ended. Paths need not be UTF-8.
        let mounts = fs::read(process.join("mountinfo")).unwrap_or_default();
        let mounts = String::from_utf8_lossy(&mounts);
        let has_device =
            |line: &&str| line.split(' ').any(|field| names.iter().any(|name| name == field));
        let points = mounts.lines().filter(has_device).filter_map(|line| line.split(' ').nth(4));
        points.map(|point| format!("the mount {point}")).collect()
    };
    let own = mount_points(Path::new("/proc/self"));
    if !own.is_empty() {
        return Ok(own);
    }
    let mut namespaces = BTreeSet::new();
    processes(|process| {
        let is_new =
            fs::read_link(process.join("ns/mnt")).is_ok_and(|link| namespaces.insert(link));
        is_new && !mount_points(process).is_empty()
    })
}

/// Describes the matching processes, such as `bash (812)`. Each may end at any time.
fn processes(mut matches: impl FnMut(&Path) -> bool) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(id) = entry.file_name().to_string_lossy().parse::<u32>() else { continue };
        if matches(&entry.path())
            && let Ok(name) = fs::read(entry.path().join("comm"))
        {
            found.push(format!("{} ({id})", String::from_utf8_lossy(&name).trim_end()));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_unit_leads_to_its_device_and_to_the_other_mounts_of_that() {
        let table = b"20 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
            21 20 8:1 /data /bound rw - ext4 /dev/sda1 rw\n\
            22 20 0:40 / /srv/my\\040big-disk rw - autofs systemd-1 rw\n\
            23 22 8:16 / /srv/my\\040big-disk rw shared:5 master:2 - xfs /dev/sdb rw\n";
        let table = Table::parse(table);
        let find = |unit| {
            let mount = table.at(&mount_point(unit).unwrap())?;
            Some((mount.source.as_str(), table.count(mount)))
        };
        assert_eq!(find(r"srv-my\x20big\x2ddisk.mount"), Some(("/dev/sdb", 1)));
        assert_eq!(find("bound.mount"), Some(("/dev/sda1", 2)));
        assert_eq!(find("srv.mount"), None);
    }

    #[test]
    fn a_process_with_an_open_file_uses_its_folder_and_no_other() {
        let folder = tempfile::TempDir::new().unwrap();
        let folder = fs::canonicalize(folder.path()).unwrap();
        fs::create_dir(folder.join("srv2")).unwrap();
        let _file = File::create(folder.join("srv2/file")).unwrap();
        let own = format!("({})", std::process::id());
        assert!(users(&folder.join("srv2")).unwrap().iter().any(|user| user.ends_with(&own)));
        assert_eq!(users(&folder.join("srv")).unwrap(), [""; 0]);
    }
}
