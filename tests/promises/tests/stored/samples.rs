//! Reads and records the samples in a folder of this package.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// The paths of a folder's samples. Each is printed as it is yielded, to explain a failure.
pub fn samples(folder: &str) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(Path::new(ROOT).join(folder)).unwrap();
    let paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    assert!(!paths.is_empty(), "{folder} is empty");
    paths.into_iter().inspect(|path| println!("{}", path.display()))
}

/// Unpacks each archive of a folder into a temporary one.
pub fn archives(folder: &str) -> impl Iterator<Item = TempDir> {
    samples(folder).map(|archive| {
        let unpacked = TempDir::new().unwrap();
        tar(Command::new("tar").arg("-xzf").arg(archive), unpacked.path());
        unpacked
    })
}

/// While a release is recorded, keeps these bytes as `FOLDER/COMMIT` with this ending.
pub fn record(folder: &str, ending: &str, bytes: &[u8]) {
    if let Ok(commit) = std::env::var("CORACLE_RECORD") {
        let folder = Path::new(ROOT).join(folder);
        fs::create_dir_all(&folder).unwrap();
        File::create_new(folder.join(commit + ending)).unwrap().write_all(bytes).unwrap();
    }
}

/// Like [`record`], for an archive of everything in `contents`.
pub fn record_archive(folder: &str, contents: &Path) {
    if std::env::var_os("CORACLE_RECORD").is_some() {
        let options = ["-czf", "-", "--owner=0", "--group=0", "--numeric-owner", "."];
        record(folder, ".tar.gz", &tar(Command::new("tar").args(options), contents));
    }
}

fn tar(command: &mut Command, folder: &Path) -> Vec<u8> {
    let ended = command.current_dir(folder).output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    ended.stdout
}

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
