//! Which directories are foreign, which ancestors are synced, which failures are tolerated, and when
//! a lock ends.

use std::fs;
use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use super::{Directory, sync_ancestors};
use crate::label::Label;

const DATA: &str = "/var/lib/coracle/4";

/// The directories that are synced, and the result, when `refusing` fails with `kind`.
fn synced(refusing: &str, kind: ErrorKind) -> (Vec<PathBuf>, Option<ErrorKind>) {
    let mut synced = Vec::new();
    let done = sync_ancestors(Path::new(DATA), |parent| {
        synced.push(parent.to_owned());
        if parent == Path::new(refusing) { Err(Error::from(kind)) } else { Ok(()) }
    });
    (synced, done.err().map(|error| error.kind()))
}

#[test]
fn what_a_file_manager_has_left_does_not_make_a_directory_foreign() {
    for (name, is_usable) in [
        ("desktop.ini", true),
        ("Desktop.ini", true),
        ("Thumbs.db", true),
        (".DS_Store", true),
        ("settings.ini", false),
        ("Thumbs.db.old", false),
    ] {
        let path = std::env::temp_dir().join(format!("coracle-{name}-{}", std::process::id()));
        fs::create_dir(&path).unwrap();
        fs::write(path.join(name), name).unwrap();
        assert_eq!(Label::read(&path).is_ok(), is_usable, "{name}");
        assert_eq!(Directory::take(&path).is_ok(), is_usable, "{name}");
        assert_eq!(fs::read_to_string(path.join(name)).unwrap(), name);
        fs::remove_dir_all(path).unwrap();
    }
}

#[test]
fn the_names_of_all_new_directories_are_durable() {
    let all = ["/var/lib/coracle", "/var/lib", "/var", "/"].map(PathBuf::from);
    assert_eq!(synced("none", ErrorKind::Other), (all.to_vec(), None));
    assert_eq!(synced("/var", ErrorKind::Other).1, Some(ErrorKind::Other));
}

#[test]
fn directories_of_others_need_not_be_readable_or_know_syncs() {
    for refusing in ["/var/lib/coracle", "/var", "/"] {
        for kind in [ErrorKind::PermissionDenied, ErrorKind::InvalidInput] {
            let (synced, error) = synced(refusing, kind);
            assert_eq!((synced.len(), error), (4, None), "{refusing}: {kind}");
        }
    }
}

#[test]
fn a_directory_is_released_although_a_child_has_a_copy_of_its_lock() {
    let path = std::env::temp_dir().join(format!("coracle-disk-child-{}", std::process::id()));
    let directory = Directory::take(&path).unwrap();
    let inherited = directory._lock.0.try_clone().unwrap();
    drop(directory);
    Directory::take(&path).unwrap();
    drop(inherited);
    fs::remove_dir_all(&path).unwrap();
}
