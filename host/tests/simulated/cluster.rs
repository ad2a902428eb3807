//! `coracle cluster`, driven through a pipe.

mod check;
mod ends;
mod faults;
mod folders;
mod members;
mod start;
mod stepping;
mod verdict;

use std::fs;

use crate::os::Instant;
use crate::simulated::kit::prompt::*;
use crate::simulated::kit::{Signal, has_ended, run, signal_process};

#[test]
fn quotes_mean_the_same_at_the_prompt_and_in_a_shell() {
    let (mut cluster, _) = cluster(&[]);
    answer(&mut cluster, "set \"a b\" 'c  d'", "committed: set \"a b\" 'c  d' (term ");
    answer(&mut cluster, "members", "version ");
    let servers = [(); 3].map(|()| cluster.line().split(' ').nth(2).unwrap().to_owned());
    let client = ["client", "--servers", &servers.join(",")];
    assert_eq!(run(&[&client[..], &["get", "a b"]].concat()).output, "a b = c  d\n");
    run(&[&client[..], &["set", "it's", "me"]].concat());
    cluster.send("get \"it's\"");
    cluster.expect("it's = me");
    answer(&mut cluster, "del 'a b'", "committed: del 'a b' (term ");
    cluster.send("get 'a b'");
    cluster.expect("a b is not set");
    cluster.send("get 'a b");
    cluster.expect_error("error: the quote ' is not closed; nothing happened\n");
}

#[test]
fn a_script_may_be_saved_in_utf_16() {
    let (mut cluster, _) = cluster(&["-n", "1"]);
    let script = "\u{feff}add 5\r\n\r\nget\r\n".encode_utf16();
    cluster.send_bytes(&script.flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    cluster.end_input();
    assert!(cluster.status().success());
    let output = cluster.rest();
    assert!(output.starts_with("committed: add 5 (term ") && output.ends_with("\n5\n"), "{output}");
    assert_eq!(cluster.errors(), "");
}

#[test]
fn a_line_that_is_wrong_is_an_error_and_the_next_one_is_served() {
    let (mut cluster, _) = cluster(&[]);
    let long = "9".repeat(2000);
    let wrong = [
        "frob",
        "add",
        "add x",
        "add 1 x",
        "add 1 2 3",
        "set A",
        "get A B",
        "del",
        "quit now",
        "kill",
        "kill x",
        "kill 4",
        "kill 0",
        "restart 9",
        "pause leader 1",
        "resume 1",
        "partition",
        "partition 1,2,3",
        "partition 1 | 1",
        "partition 1 | 7",
        "loss 130%",
        "delay 5",
        "help frob",
    ];
    let mut count = wrong.len();
    wrong.iter().for_each(|line| cluster.send(line));
    for line in [
        format!("mul {long}"),
        format!("set {} v", "k".repeat(65)),
        format!("del {}", "k".repeat(65)),
        format!("set k {}", "v".repeat(961)),
        "retry".to_owned(),
        format!("add {}", "1".repeat(70_000)),
    ] {
        cluster.send(&line);
        count += 1;
    }
    let (key, value) = ("k".repeat(64), "v".repeat(960));
    answer(&mut cluster, &format!("set {key} {value}"), "committed: set kkk");
    answer(&mut cluster, &format!("get {key}"), &format!("{key} = {value}"));
    cluster.send("quit");
    assert_eq!(cluster.status().code(), Some(1));
    let errors = cluster.errors();
    let errors = errors.strip_suffix("error: the script has failed at line 12\n").expect(&errors);
    assert_eq!(errors.lines().count(), count, "{errors}");
    let is_clear = |line: &str| {
        let is_error = line.starts_with("error: ") || line.starts_with("refused: ");
        is_error && line.ends_with("; nothing happened")
    };
    assert!(errors.lines().all(is_clear), "{errors}");
}

#[test]
fn a_product_past_the_limit_is_refused() {
    let (mut cluster, _) = cluster(&[]);
    let factor = format!("1{}", "0".repeat(1000));
    answer(&mut cluster, "add 1", "committed: add 1 ");
    answer(&mut cluster, &format!("mul {factor}"), "committed: mul 1000");
    cluster.send(&format!("mul {factor}"));
    answer(&mut cluster, "get", &factor);
    cluster.send("quit");
    assert!(cluster.status().success());
    let errors = cluster.errors();
    assert!(errors.starts_with("refused: "), "{errors}");
    assert!(errors.ends_with("; nothing happened\n"), "{errors}");
}

#[test]
fn help_names_every_command_and_explains_one() {
    let (mut cluster, _) = cluster(&["-n", "1"]);
    cluster.send("help");
    cluster.send("quit");
    assert!(cluster.status().success());
    let help = cluster.rest();
    for verb in [
        "add N",
        "sub N",
        "mul N",
        "get",
        "set KEY VALUE",
        "get KEY",
        "del KEY",
        "add A B",
        "status",
        "check",
        "expect N",
        "kill ID",
        "stop ID",
        "restart ID",
        "pause ID",
        "resume ID",
        "partition A,B | C",
        "loss P",
        "heal",
        "retry",
        "members",
        "transfer [ID]",
        "join",
        "remove ID",
        "promote ID",
        "demote ID",
        "recover ID",
        "help",
        "quit",
    ] {
        assert!(help.lines().any(|line| line.starts_with(verb)), "{verb}:\n{help}");
    }
    let (mut cluster, _) = self::cluster(&["-n", "1"]);
    answer(&mut cluster, "help loss", "loss P");
}

#[test]
fn two_of_three_serve_and_one_of_three_says_that_it_cannot() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "add 5", "committed: add 5 ");
    let killed = answer(&mut cluster, "kill leader", "killed node ");
    assert_ne!(leader(&killed), subject(&killed));
    answer(&mut cluster, "add 6", "committed: add 6 ");
    answer(&mut cluster, "get", "11");
    let rows = table(&mut cluster, 3);
    assert!(rows[place(subject(&killed))].ends_with("  down"), "{rows:?}");
    let line = answer(&mut cluster, "kill leader", "killed node ");
    let none = "; no node can lead: of 3 voters, 2 must reach each other, and 1 can";
    assert!(line.ends_with(none), "{line}");
    let missing = "(no majority, with 2 of 3 voters missing)";
    let start = Instant::now();
    cluster.send("get");
    cluster.expect_error(&format!(
        "refused: no answer within 3 s: {NO_LEADER} {missing}; nothing happened\n"
    ));
    let read = start.elapsed();
    cluster.send("add 7");
    cluster.expect_error(&format!(
        "refused: no answer within 5 s: {NO_LEADER} {missing}; nothing happened"
    ));
    let write = start.elapsed() - read;
    assert!(read.as_secs() < 4 && write.as_secs() < 6, "{read:?} {write:?}");
    cluster.send("kill leader");
    cluster.expect_error("refused: no node can lead: of 3 voters, 2 must reach each other");
    cluster.send("quit");
    assert_eq!(cluster.status().code(), Some(1));
}

#[test]
fn a_command_whose_outcome_is_unknown_takes_effect_once_when_it_is_retried() {
    let (mut cluster, _) = quick_cluster(&[]);
    answer(&mut cluster, "add 1", "committed: add 1 ");
    answer(&mut cluster, "pause 2", "paused node 2: ");
    answer(&mut cluster, "pause 3", "paused node 3: ");
    cluster.send("add 7");
    cluster.expect_error("retrying in the same session is safe");
    answer(&mut cluster, "resume 2", "resumed node 2; ");
    answer(&mut cluster, "resume 3", "resumed node 3; ");
    answer(&mut cluster, "retry", "committed: add 7 (term ");
    answer(&mut cluster, "get", "8");
    cluster.send("retry");
    cluster.send("quit");
    assert!(cluster.status().success());
    let none = "refused: there is no command to retry; nothing happened\n";
    assert!(cluster.errors().ends_with(none), "{}", cluster.errors());
}

#[test]
fn a_node_that_ends_by_itself_is_told_from_one_that_was_killed() {
    let (mut cluster, nodes) = cluster(&[]);
    signal_process(nodes[2], Signal::KILL);
    answer(&mut cluster, "kill 2", "killed node 2; no node can lead: ");
    let rows = table(&mut cluster, 3);
    assert!(rows[1].ends_with("  down"), "{rows:?}");
    assert!(rows[2].contains("  down "), "{rows:?}");
    let status = if cfg!(windows) { "exit code: 137" } else { "signal: 9 (SIGKILL)" };
    assert!(rows[2].ends_with(&format!("ended by itself ({status})")), "{rows:?}");
}
