//! Scripts as tests: `expect`, the exit status, and faults from the start.

use super::*;
use crate::simulated::kit::{Process, base_port};

/// Pipes a script into a cluster, and returns its exit status, its answers and its errors.
fn play(options: &[&str], script: &[&str]) -> (i32, String, String) {
    let (mut cluster, _) = quick_cluster(options);
    script.iter().for_each(|line| cluster.send(line));
    cluster.end_input();
    let code = cluster.status().code().unwrap();
    (code, cluster.rest(), cluster.errors())
}

/// The datagrams that were sent, lost, duplicated and cut, from the last line.
#[track_caller]
fn counts(errors: &str, seed: u64) -> [u64; 4] {
    let start = format!("datagrams between nodes, with seed {seed}: ");
    let counts = errors.lines().last().and_then(|line| line.strip_prefix(&start)).expect(errors);
    let numbers = counts.split(' ').filter_map(|word| word.parse().ok());
    numbers.collect::<Vec<u64>>().try_into().unwrap()
}

#[test]
fn a_script_whose_expectations_hold_succeeds() {
    let script = [
        "# a comment",
        "add 5",
        "expect 5",
        "set a 'b c'",
        "expect a = b c",
        "expect b is not set",
    ];
    let (code, output, errors) = play(&[], &script);
    assert_eq!((code, errors.as_str()), (0, ""));
    let checks: Vec<&str> = output.lines().filter(|line| line.starts_with("ok: ")).collect();
    assert_eq!(checks, ["ok: the integer is 5", "ok: a = b c", "ok: b is not set"]);
}

#[test]
fn each_failed_expectation_says_what_was_found_and_the_script_goes_on() {
    for (line, failure) in [
        ("expect 1", "expected 1, but the integer is 0"),
        ("expect a = c", "expected a = c, but a = b"),
        ("expect c = b", "expected c = b, but c is not set"),
        ("expect a is not set", "expected a not to be set, but a = b"),
        ("expect no leader", "expected no leader, but node 1 leads in term 1"),
    ] {
        let (code, output, errors) = play(&["-n", "1"], &["set a b", "", line, "expect 0"]);
        assert_eq!(errors, format!("failed: {failure}\nerror: the script has failed at line 3\n"));
        assert!(code == 1 && output.ends_with("ok: the integer is 0\n"), "{code} {output}");
    }
}

#[test]
fn nobody_leads_without_a_majority_and_no_value_can_be_expected_then() {
    for fault in ["loss 100%", "partition 1 | 2"] {
        let (code, output, _) = play(&[], &[fault, "expect no leader", "add 1", "heal", "check"]);
        assert!(code == 0 && output.contains("\nok: no node leads\n"), "{code} {output}");
    }
    let (code, _, errors) = play(&[], &["partition 1 | 2", "expect 0"]);
    assert!(
        code == 1 && errors.starts_with("failed: expected 0, but it cannot be read: "),
        "{errors}"
    );
}

#[test]
fn the_pause_of_an_election_does_not_count_as_no_leader() {
    let script = ["loss 100%", "expect no leader", "loss 0", "expect no leader"];
    let (code, _, errors) = play(&[], &script);
    assert!(code == 1 && errors.ends_with("failed at line 4\n"), "{errors}");
}

#[test]
fn a_script_fails_for_an_invalid_line_or_a_refused_action() {
    let code =
        |options: &[&str], script: &[&str]| play(&[&["-n", "1"], options].concat(), script).0;
    for action in ["kill 4", "now kill 4", "remove 4", "transfer 4", "promote 4", "demote 1"] {
        assert_eq!(code(&[], &[action]), 1, "{action}");
    }
    assert_eq!(code(&[], &["kill 1", "add 1", "get", "members"]), 0);
    assert_eq!(code(&[], &["set a b\rexpect a = c"]), 2);
    assert_eq!(code(&[], &["loss 30", "check"]), 2);
    assert_eq!(code(&[], &["expct 0"]), 2);
    assert_eq!(code(&[], &["loss 30", "expect 0"]), 2);
    assert_eq!(code(&[], &["expect a b"]), 2);
    assert_eq!(code(&["--seed", "1"], &["expct 0"]), 2);
    assert_eq!(code(&[], &["kill 4", "expect 0"]), 1);
    assert_eq!(code(&[], &["frob", "expect 1"]), 1);
}

#[test]
fn a_script_fails_for_a_line_that_cannot_be_read() {
    for script in [&b"set drink tea\nexpect drink = caf\xe9\n"[..], b"add 1\rexpect 2\r"] {
        let (mut cluster, _) = quick_cluster(&["-n", "1"]);
        cluster.send_bytes(script);
        cluster.end_input();
        assert_eq!(cluster.status().code(), Some(2), "{}", cluster.errors());
    }
}

#[test]
fn faults_strike_from_the_start_and_killed_nodes_are_counted() {
    let options = ["--loss", "20%", "--duplicate", "0.1", "--delay", "1ms..5ms", "--seed", "7"];
    let script = [&["add 1"; 100][..], &["expect 100", "kill 1", "kill 2", "stop 3"]].concat();
    let (code, _, errors) = play(&options, &script);
    assert_eq!(code, 0, "{errors}");
    let [sent, lost, duplicated, cut] = counts(&errors, 7);
    assert!(sent > 400 && cut == 0, "{errors}");
    assert!((15..=25).contains(&(100 * lost / sent)), "{errors}");
    assert!((4..=12).contains(&(100 * duplicated / sent)), "{errors}");

    let (_, _, errors) = play(&["--seed", "3"], &["partition 1", "check"]);
    assert_eq!(counts(&errors, 3).map(|count| count > 0), [true, false, false, true], "{errors}");
}

#[test]
fn a_cluster_that_loses_everything_says_so_when_it_cannot_form() {
    let ended = run(&["cluster", "--base-port", &base_port(), "--loss", "100%"]);
    let why = "error: the nodes elected no leader within 10 s; each datagram between nodes is lost with a \
               probability of 100%\n";
    assert!(ended.code == Some(1) && ended.errors.ends_with(why), "{ended:?}");
}

#[test]
fn the_faults_of_the_options_outlast_the_cuts_of_a_chistributed_script() {
    let port = base_port();
    let mut cluster =
        Process::start(&["cluster", "--base-port", &port, "--script", "-", "--duplicate", "1"]);
    (1..=3).for_each(|node| cluster.send(&format!("start -n node-{node}")));
    ["create_partition -n p -p node-1", "remove_partition -n p"]
        .iter()
        .for_each(|line| cluster.send(line));
    (0..50).for_each(|_| cluster.send("set -n node-1 -k A -v 42 --wait"));
    cluster.end_input();
    assert!(cluster.status().success(), "{}", cluster.errors());
    let [sent, _, duplicated, _] = counts(&cluster.errors(), 0);
    assert!(sent > 200 && 10 * duplicated > 8 * sent, "{}", cluster.errors());
}

#[test]
fn a_script_whose_output_is_closed_does_not_pass() {
    let port = base_port();
    let mut cluster = Process::start_mute(&["cluster", "--base-port", &port]);
    cluster.close_output();
    cluster.try_send("expect 0");
    cluster.end_input();
    assert_eq!(cluster.status().code(), Some(1), "{}", cluster.errors());
}
