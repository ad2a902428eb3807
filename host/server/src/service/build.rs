//! Tells one program from another.

use std::any::TypeId;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, RandomState};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use log::warn;
use serde::{Deserialize, Serialize};

use super::encoding::Stamp;
use crate::guards::hash::mix;

/// Identifies a program. Members with the same build understand the same commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build(pub u64);

impl Build {
    pub fn of<S: 'static>() -> Self {
        let service = BuildHasherDefault::<DefaultHasher>::new().hash_one(TypeId::of::<S>());
        Self(VERSION_MARK << HASH_BITS | mix(*PROGRAM, service) >> (64 - HASH_BITS))
    }

    pub const fn stamp(self) -> Stamp {
        let [a, b, c, d, ..] = self.0.to_le_bytes();
        [a, b, c, d]
    }
}

/// A hash of the running code. If that cannot be read, this process is a build of its own.
static PROGRAM: LazyLock<u64> = LazyLock::new(|| {
    open_program().and_then(hash_files).unwrap_or_else(|error| {
        warn!("the executable cannot be read, so this member is asked about each command: {error}");
        RandomState::new().hash_one(0)
    })
});

/// Opens the executable, and the shared library that this code is in. Either may hold the service.
fn open_program() -> io::Result<Vec<File>> {
    // The link still leads to our file after an upgrade has replaced it.
    let link = Path::new("/proc/self/exe");
    let Ok(executable) = fs::read_link(link) else {
        return Ok(vec![File::open(std::env::current_exe()?)?]);
    };
    let maps = fs::read("/proc/self/maps")?;
    let ours = file_at(&String::from_utf8_lossy(&maps), (open_program as *const ()).addr());
    let library = ours.filter(|file| *file != executable);
    library.as_deref().into_iter().chain([link]).map(File::open).collect()
}

fn hash_files(files: Vec<File>) -> io::Result<u64> {
    files.into_iter().try_fold(0, |hash, file| Ok(mix(hash, hash_file(file)?)))
}

/// Finds the file that is mapped at an address.
fn file_at(maps: &str, address: usize) -> Option<PathBuf> {
    maps.lines().find_map(|line| {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
        range.contains(&address).then(|| Some(line[line.find('/')?..].into()))?
    })
}

/// Hashes all of it: data with this build's stamp is not checked.
fn hash_file(file: File) -> io::Result<u64> {
    let (length, mut hasher) = (file.metadata()?.len(), crc32fast::Hasher::new());
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, file);
    while let bytes @ [_, ..] = reader.fill_buf()? {
        let read = bytes.len();
        hasher.update(bytes);
        reader.consume(read);
    }
    Ok(mix(length, hasher.finalize().into()))
}

/// Members of 0.1.3 take a build without this mark for one of 0.1.0.
const VERSION_MARK: u64 = 0xc07a_c1e2;
const HASH_BITS: u32 = 32;
const BUFFER_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_in_a_shared_library_is_known_by_that_file() {
        let maps = "1000-2000 r-xp 00000000 08:01 17   /usr/bin/python3\n\
            2000-3000 rw-p 00000000 00:00 0\n\
            7f00-8000 r-xp 00001000 08:01 18   /opt/my jobs/jobs.so\n";
        assert_eq!(file_at(maps, 0x7f00), Some("/opt/my jobs/jobs.so".into()));
        assert_eq!(file_at(maps, 0x2000), None);
        assert!(open_program().is_ok());
    }
}
