//! Replaces and deletes open files on file systems where an open file keeps its name.
//!
//! The node reads its snapshot until it learns of the next one, so the writer cannot close it. An
//! open file can be renamed, though, and Microsoft's "Closing and Deleting Files" advises that to
//! free its name. While `NAME` is missing, `NAME.coracle-replaced` stands for it, so a crash at any
//! step leaves either the old contents or the new ones.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::sync_directory;

/// Durably replaces `to`, which may be open, with a file of the same directory.
pub fn replace(from: &Path, to: &Path) -> io::Result<()> {
    let directory = to.parent().unwrap_or(to);
    replace_syncing(from, to, || sync_directory(directory))
}

fn replace_syncing(
    from: &Path,
    to: &Path,
    mut sync: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let old = replaced(to);
    fs::rename(to, &old)?;
    sync()?;
    if let Err(error) = fs::rename(from, to) {
        return fs::rename(&old, to).and(Err(error));
    }
    sync()?;
    remove(old)?;
    // Otherwise the old file could return after the new one has been deleted.
    sync()
}

/// Deletes a file, and frees its name at once even if it is open.
pub fn remove(path: impl AsRef<Path>) -> io::Result<()> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let renamed = path.as_ref().with_file_name(format!("{DELETED}{}-{number}", std::process::id()));
    fs::rename(path, &renamed)?;
    fs::remove_file(renamed)
}

/// Completes or undoes what a crash has interrupted. The directory must be locked.
pub fn recover(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()? {
        let Ok(name) = entry.file_name().into_string() else { continue };
        if name.starts_with(DELETED) {
            // This fails if it is deleted already but still open. Nothing reads it either way.
            let _deleted = fs::remove_file(entry.path());
        } else if let Some(original) = name.strip_suffix(REPLACED) {
            let original = directory.join(original);
            if original.try_exists()? {
                // If the process was killed, the new file's name may not be durable yet.
                sync_directory(directory)?;
                remove(entry.path())?;
            } else {
                fs::rename(entry.path(), original)?;
            }
            sync_directory(directory)?;
        }
    }
    Ok(())
}

/// The names that a directory's entries stand for.
pub fn visible(names: Vec<String>) -> Vec<String> {
    let kept = names.iter().filter(|name| !name.starts_with(DELETED));
    let mut names: Vec<String> =
        kept.map(|name| name.strip_suffix(REPLACED).unwrap_or(name).to_owned()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The actual path of a file in a directory that this process may not repair.
pub fn locate(path: PathBuf) -> PathBuf {
    Some(replaced(&path)).filter(|old| !path.exists() && old.exists()).unwrap_or(path)
}

fn replaced(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(REPLACED);
    name.into()
}

// `recover` deletes files with these marks, so nobody else's file must have them.
const REPLACED: &str = ".coracle-replaced";
const DELETED: &str = ".coracle-deleted-";

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory with the files `old` and `new`, which contain their names.
    fn prepare(test: &str) -> (PathBuf, PathBuf, PathBuf) {
        let path = std::env::temp_dir().join(format!("coracle-{test}-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        for name in ["old", "new"] {
            fs::write(path.join(name), name).unwrap();
        }
        (path.join("new"), path.join("old"), path)
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
        let mut names: Vec<_> =
            entries.map(|entry| entry.file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_replacement_that_stops_at_any_step_leaves_the_old_file_or_the_new_one() {
        for (syncs, contents, left) in
            [(0, "old", &["new", "old"][..]), (1, "new", &["old"]), (2, "new", &["old"])]
        {
            let (from, to, directory) = prepare("interrupted");
            let mut allowed = 0..syncs;
            let sync = || allowed.next().map(drop).ok_or_else(|| io::Error::other("a crash"));
            replace_syncing(&from, &to, sync).unwrap_err();
            assert_eq!(visible(names(&directory)), left);
            assert_eq!(fs::read_to_string(locate(to.clone())).unwrap(), contents);
            fs::write(directory.join(".coracle-deleted-1-1"), "left by a crash").unwrap();
            recover(&directory).unwrap();
            assert_eq!(names(&directory), left);
            assert_eq!(fs::read_to_string(&to).unwrap(), contents);
            fs::remove_dir_all(directory).unwrap();
        }
    }

    #[test]
    fn files_of_others_are_left_alone() {
        let (_, _, directory) = prepare("others");
        for name in [".deleted-1", "notes.replaced", "old.replaced"] {
            fs::write(directory.join(name), name).unwrap();
        }
        let before = names(&directory);
        recover(&directory).unwrap();
        assert_eq!(names(&directory), before);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_replaced_file_stays_readable_and_its_name_can_be_replaced_again() {
        let (from, to, directory) = prepare("open");
        let first = fs::File::open(&to).unwrap();
        replace(&from, &to).unwrap();
        let second = fs::File::open(&to).unwrap();
        replace(&from, &to).expect_err("the source is gone");
        fs::write(&from, "newer").unwrap();
        replace(&from, &to).unwrap();
        assert_eq!(visible(names(&directory)), ["old"]);
        let files = [first, second, fs::File::open(&to).unwrap()];
        assert_eq!(files.map(|file| io::read_to_string(file).unwrap()), ["old", "new", "newer"]);
        fs::remove_dir_all(directory).unwrap();
    }
}
