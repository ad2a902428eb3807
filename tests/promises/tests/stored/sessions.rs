//! The directories in `services-sessions/`. In their log, a busy
//! member's sessions have filled the table beside that of an idle client.

use std::path::Path;
use std::thread;
use std::time::Duration;

use coracle_server::{Remote, Server};
use coracle_udp::waiting::PATIENCE;

use crate::jobs::{Command, Jobs};
use crate::samples::{archives, record_archive};
use crate::services::{free_address, kill, member};

#[test]
fn a_service_resumes_from_the_sessions_of_every_release() {
    for folder in archives("services-sessions") {
        let node = member(Jobs::default(), folder.path()).start().unwrap();
        node.read(|_| ()).wait().unwrap();
        let counters = node.status().wait().unwrap().counters;
        assert!(counters.duplicates > 0, "no entry renews the client's session");
        assert!(counters.sessions_evicted > 0);
        node.stop().unwrap();
        resumes(folder.path());
    }
}

#[test]
fn a_service_resumes_from_the_sessions_of_this_version() {
    let folder = tempfile::tempdir().unwrap();
    let members = format!("1={}", free_address());
    // Each start leaves its sessions behind.
    for start in 0..STARTS {
        let server = Server::service(Jobs::default()).id(1).members(&members);
        let node = server.data_dir(folder.path().join("node")).patience(PATIENCE).start().unwrap();
        node.read(|_| ()).wait().unwrap();
        if start == 0 {
            let client = Remote::<Jobs>::connect(&members).unwrap();
            client.command(push(0)).wait().unwrap().unwrap();
        } else {
            // For a second, the replayed sessions count as another member's share.
            thread::sleep(Duration::from_millis(2500));
        }
        let pending: Vec<_> =
            (1..=BURST).map(|it| node.command(push(start * BURST + it))).collect();
        pending.into_iter().for_each(|it| _ = it.wait().unwrap().unwrap());
        kill(&node);
    }
    record_archive("services-sessions", folder.path());
    resumes(folder.path());
}

fn resumes(folder: &Path) {
    // The cluster has stored its own initial state.
    let mut other_initial = Jobs::default();
    other_initial.waiting.push_back("never queued".to_owned());
    let node = member(other_initial, folder).start().unwrap();
    let waiting = node.read(|jobs| jobs.waiting.clone()).wait().unwrap();
    assert!(waiting.into_iter().eq((0..=STARTS * BURST).map(|job| job.to_string())));
    node.stop().unwrap();
}

fn push(job: usize) -> Command {
    Command::Push { job: job.to_string() }
}

const STARTS: usize = 5;
/// A member opens hundreds of sessions for this many commands at once.
const BURST: usize = 500;
