//! The prompt's `pace`, `now` and `on`.

use std::time::Duration;

use super::*;
use crate::os::thread;
use crate::simulated::kit::Process;

#[test]
fn a_leader_that_is_cut_off_appends_a_command_that_never_takes_effect() {
    let (mut cluster, _) = quick_cluster(&[]);
    let leader = leader(&answer(&mut cluster, "heal", "healed: "));
    answer(&mut cluster, "add 5", "committed: add 5 ");
    cluster.send(&format!("now partition {leader}"));
    let cut = cluster.line();
    assert!(cut.starts_with("cut: ") && !cut.contains(';'), "{cut}");
    let appended = format!("appended by node {leader}: add 1 (term 1, index ");
    answer(&mut cluster, &format!("on {leader} add 1"), &appended);
    answer(&mut cluster, "check", "ok: ");
    cluster.send(&format!("on {leader} add 2"));
    cluster.expect_error(&format!(
        "refused: node {leader} cannot take the command: it does not lead; nothing happened\n"
    ));
    answer(&mut cluster, "heal", "healed: ");
    answer(&mut cluster, "on leader add 10", "appended by node ");
    answer(&mut cluster, "add 100", "committed: add 100 ");
    cluster.send("get");
    cluster.expect("115");
}

#[test]
fn an_election_waits_while_the_pace_is_frozen_and_takes_seconds_while_it_is_slow() {
    let (mut cluster, _) = quick_cluster(&[]);
    let leader = leader(&answer(&mut cluster, "heal", "healed: "));
    answer(&mut cluster, "pace frozen", "the nodes' timers and datagrams stand still");
    cluster.send("kill leader");
    cluster.expect(&format!("killed node {leader}"));
    thread::sleep(Duration::from_secs(60));
    answer(&mut cluster, "pace slow", "the nodes run 40 times slower");
    let thawed = Instant::now();
    answer(&mut cluster, "check", "ok: ");
    let seconds = thawed.elapsed().as_secs();
    assert!((4..30).contains(&seconds), "{seconds}");
    answer(&mut cluster, "add 1", "committed: add 1 ");
    cluster.send("join");
    cluster.expect_error(
        "refused: that would take too long at this pace: try pace normal first; nothing happened\n",
    );
    answer(&mut cluster, "pace normal", "the nodes run in real time");
    answer(
        &mut cluster,
        &format!("restart {leader}"),
        &format!("restarted node {leader}: it takes"),
    );
}

#[test]
fn a_command_outlasts_an_election_at_the_slow_pace() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "pace slow", "the nodes run 40 times slower");
    answer(&mut cluster, "kill leader", "killed node ");
    answer(&mut cluster, "add 1", "committed: add 1 ");
}

#[test]
fn a_command_at_the_slow_pace_is_appended_once() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "pace slow", "the nodes run 40 times slower");
    // The members and the session come first, and the switch to wide sessions in between.
    answer(&mut cluster, "add 5", "committed: add 5 (term 1, index 3)");
    answer(&mut cluster, "add 6", "committed: add 6 (term 1, index 5)");
}

#[test]
fn a_chosen_node_answers_a_read_or_says_why_it_cannot() {
    let (mut cluster, _) = quick_cluster(&["-n", "5", "--witness"]);
    answer(&mut cluster, "check", "ok: node 1 leads");
    answer(&mut cluster, "set k v", "committed: ");
    answer(&mut cluster, "on 2 get k", "answered by node 2: k = v");
    answer(&mut cluster, "on 2 list", "answered by node 2: k = v");
    answer(&mut cluster, "on leader get", "answered by node 1: 0");
    let refuses = |cluster: &mut Process, id: u32, why: &str| {
        cluster.send(&format!("on {id} get k"));
        cluster.expect_error(&format!("refused: node {id} {why}"));
    };
    refuses(&mut cluster, 5, "cannot answer: it is a witness");
    answer(&mut cluster, "pace frozen", "the nodes' timers");
    answer(&mut cluster, "partition 1,2", "cut: ");
    refuses(&mut cluster, 1, "cannot answer: no majority confirms that it still leads");
    refuses(&mut cluster, 2, "cannot answer: node 1 does not confirm that it is up to date");
    answer(&mut cluster, "pace normal", "the nodes run in real time");
    refuses(&mut cluster, 2, "cannot answer: it knows no leader");
    answer(&mut cluster, "now pause 3", "paused node 3");
    refuses(&mut cluster, 3, "is paused");
    answer(&mut cluster, "now kill 3", "killed node 3");
    refuses(&mut cluster, 3, "is down");
}

#[test]
fn a_list_outlasts_an_election_at_the_slow_pace() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "set a 1", "committed: set a 1 ");
    answer(&mut cluster, "list", "a = 1");
    answer(&mut cluster, "pace slow", "the nodes run 40 times slower");
    answer(&mut cluster, "kill leader", "killed node ");
    answer(&mut cluster, "list", "a = 1");
}

#[test]
fn a_read_at_the_slow_pace_outlasts_a_partition_and_waits_27_seconds() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "add 1", "committed: add 1 ");
    answer(&mut cluster, "pace slow", "the nodes run 40 times slower");
    answer(&mut cluster, "partition 1", "cut: ");
    answer(&mut cluster, "expect 1", "ok: ");
    answer(&mut cluster, "partition 1 | 2 | 3", "cut: ");
    cluster.send("get");
    cluster.expect_error("no answer within 27 s");
}

#[test]
fn a_command_that_times_out_at_the_frozen_pace_says_why() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "pace frozen", "the nodes' timers and datagrams stand still");
    cluster.send("get");
    cluster.expect_error("; nothing happened; the pace is frozen, so no datagram arrives\n");
}
