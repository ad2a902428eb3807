//! Which ancestors are synced, and which failures are tolerated.

use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use super::sync_above;

const DATA: &str = "/var/lib/coracle/4";

/// The directories that are synced, and the result, when `refusing` fails with `kind`.
fn synced(refusing: &str, kind: ErrorKind) -> (Vec<PathBuf>, Option<ErrorKind>) {
    let mut synced = Vec::new();
    let done = sync_above(Path::new(DATA), |parent| {
        synced.push(parent.to_owned());
        if parent == Path::new(refusing) { Err(Error::from(kind)) } else { Ok(()) }
    });
    (synced, done.err().map(|error| error.kind()))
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
