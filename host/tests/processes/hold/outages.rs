//! Locks while the cluster changes or fails.

use crate::process::{Process, free_ports};
use crate::scratch::Folder;
use crate::witness::Team;

/// Starts `hold` with a directory of its own.
fn hold(servers: &str, folder: &Folder, words: &[&str]) -> Process {
    Process::start(&[&["hold", "--servers", servers, "--directory", folder.path()], words].concat())
}

fn servers(team: &Team) -> String {
    [0, 1, 2].map(|place| team.address(place)).join(",")
}

#[test]
fn without_a_cluster_try_does_not_claim_that_the_lock_is_taken() {
    let [port] = free_ports();
    let (server, folder) = (format!("127.0.0.1:{port}"), Folder::new("hold-no-cluster"));
    for (options, status) in [(&["--try"][..], 1), (&["--wait", "1s"], 5)] {
        let mut hold = hold(&server, &folder, &[options, &["a", "--", "true"]].concat());
        assert_eq!(hold.status().code(), Some(status), "{}", hold.errors());
        hold.expect_error("not held in time: no server answered");
    }
}

#[test]
fn a_standby_says_that_its_server_is_out_of_date_and_for_whom_it_waits() {
    let (mut team, folder) = (Team::new("hold-stale", true).start(&[]), Folder::new("hold-stale"));
    let holder = hold(&servers(&team), &folder, &["a"]);
    holder.expect_error("held, with token");
    let queued = hold(&servers(&team), &folder, &["a"]);
    queued.expect_error("waiting behind 1");
    team.nodes[0].kill();
    team.leader_with(1);
    team.done(&["client", "set", "newer", "1"]);
    team.nodes[1].kill();
    team.start_again(0, &[]);
    let mut late = hold(&servers(&team), &folder, &["b", "--", "echo", "up"]);
    for standby in [&queued, &late] {
        standby.expect_error("node 1 is out of date and cannot lead; waiting for node 2, which");
    }
    team.start_again(1, &[]);
    late.expect("up");
}
