//! `coracle hold` on machines that fail in every way that a test can cause.

use std::path::Path;
use std::process::Command;

use crate::kit::CORACLE;

#[test]
#[ignore = "needs root, ip, nft and Python: run tests/run namespaces"]
fn on_machines_made_of_namespaces_a_command_never_runs_twice() {
    let storm = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/failover/storm");
    let arguments = ["--program", CORACLE, "--failovers", FAILOVERS];
    let status = Command::new(storm).args(arguments).status().unwrap();
    assert!(status.success(), "{status}");
}

/// It has 200 for a release.
const FAILOVERS: &str = "16";
