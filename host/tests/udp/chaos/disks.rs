//! The nodes' directories, on file systems that can fill up if mounting is permitted.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A directory for each node, removed on drop.
pub struct Disks {
    paths: Vec<PathBuf>,
    /// Whether each is a small file system of its own.
    pub are_small: bool,
    _directory: TempDir,
}

impl Disks {
    pub fn new(count: usize) -> Self {
        let directory = TempDir::new().unwrap();
        let paths: Vec<PathBuf> =
            (1..=count).map(|id| directory.path().join(id.to_string())).collect();
        let mut why = None;
        for path in &paths {
            fs::create_dir(path).unwrap();
            why = why.or_else(|| mount(path).err());
        }
        if let Some(why) = &why {
            println!("no disk is full here, since there are no small ones: {}", why.trim());
        }
        Self { paths, are_small: why.is_none(), _directory: directory }
    }

    pub fn path(&self, place: usize) -> &Path {
        &self.paths[place]
    }

    /// Fills the remaining space.
    pub fn fill(&self, place: usize) {
        let mut filler = File::create(self.paths[place].join(FILLER)).unwrap();
        while filler.write_all(&[1; 4096]).is_ok() {}
    }

    /// Gives it back.
    pub fn make_room(&self, place: usize) {
        fs::remove_file(self.paths[place].join(FILLER)).unwrap();
    }

    /// Loses all data.
    pub fn wipe(&self, place: usize) {
        for entry in fs::read_dir(&self.paths[place]).unwrap() {
            fs::remove_file(entry.unwrap().path()).unwrap();
        }
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        for path in self.paths.iter().filter(|_| self.are_small) {
            let _status = Command::new("umount").arg("--lazy").arg(path).status();
        }
    }
}

fn mount(path: &Path) -> Result<(), String> {
    let mut command = Command::new("mount");
    command.args(["-t", "tmpfs", "-o", "size=2m", "coracle-test"]).arg(path);
    let output = command.output().map_err(|error| error.to_string())?;
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    output.status.success().then_some(()).ok_or(errors)
}

/// A name that nodes leave alone.
const FILLER: &str = ".filler";
