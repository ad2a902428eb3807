//! `coracle bench` with a key, garbage and restarts. Only counts are checked, not times.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use crate::kit::{Process, measured};

/// A file with a new key, removed with its directory.
pub fn key_file() -> (TempDir, String) {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("key");
    let mut process = Process::start(&["key", "new"]);
    assert!(process.status().success(), "{}", process.errors());
    fs::write(&path, process.rest()).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (folder, path)
}

#[test]
fn commands_go_on_beside_each_kind_of_garbage() {
    let (_folder, key) = key_file();
    let report =
        measured(&["--key-file", &key, "--garbage", "20000", "--inflight", "8", "--seconds", "1"]);
    let rows = report.as_array().unwrap();
    let names: Vec<&str> = rows.iter().filter_map(|row| row["garbage"].as_str()).collect();
    assert_eq!(names, ["none", "random bytes", "copied fronts"]);
    for (row, is_flooded) in rows.iter().zip([false, true, true]) {
        assert!(row["operations_per_second"].as_f64().unwrap() > 0.0, "{report}");
        let garbage = row["garbage_per_second"].as_f64().unwrap();
        assert_eq!(garbage > 0.0, is_flooded, "{report}");
        assert!(garbage < 20_001.0, "{report}");
    }
}

#[test]
fn nodes_that_were_restarted_and_have_not_met_elect_a_leader() {
    let (_folder, key) = key_file();
    let timing = ["--heartbeat", "10ms", "--election", "50ms..100ms"];
    let report =
        measured(&[&["--key-file", &key, "--failover", "1", "--restart"][..], &timing].concat());
    assert_eq!((&report["kills"], &report["restarted"]), (&1.into(), &true.into()));
    assert!(report["shortest_ms"].as_f64().unwrap() > 0.0, "{report}");
}
