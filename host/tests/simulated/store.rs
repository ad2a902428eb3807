//! Conditions, keys that end, leases, lists and changes, as clients meet them.

use serde_json::{Value, json};

use crate::simulated::kit::{Cluster, Ended, Process, Signal, eventually};
use crate::simulated::relay::Relay;

#[test]
fn of_several_clients_that_want_a_lock_exactly_one_gets_it() {
    let trio = Cluster::steady(&[]);
    for lock in ["first", "second"] {
        let names: Vec<String> = (0..8).map(|number| format!("client-{number}")).collect();
        let mut clients: Vec<Process> = names
            .iter()
            .map(|name| trio.start_client(&["set", "--if-absent", lock, name]))
            .collect();
        let codes: Vec<i32> = clients.iter_mut().map(|it| it.status().code().unwrap()).collect();
        let winners: Vec<usize> = (0..8).filter(|place| codes[*place] == 0).collect();
        let [winner] = winners[..] else { panic!("{codes:?}") };
        assert_eq!(codes.iter().filter(|code| **code == 5).count(), 7, "{codes:?}");
        let there = format!("condition not met: {lock} is at version ");
        for (place, client) in clients.iter().enumerate().filter(|(place, _)| *place != winner) {
            assert!(client.errors().starts_with(&there), "{place}: {}", client.errors());
        }
        assert_eq!(trio.done(&["get", lock]), format!("{lock} = {}", names[winner]));
    }
}

#[test]
fn a_key_is_changed_only_at_the_version_or_value_that_is_expected() {
    let trio = Cluster::steady(&[]);
    let version = |key: &str| trio.json(&["get", "--json", key])[0]["version"].to_string();
    trio.done(&["set", "mode", "--on"]);
    // From the first list on there are versions.
    trio.done(&["list"]);
    let first = version("mode");
    trio.done(&["set", "--if-value", "--on", "mode", "--off"]);
    assert_ne!(version("mode"), first);
    let late = trio.client(&["set", "--if-version", &first, "mode", "lost"]);
    assert_eq!(late.code, Some(5), "{late:?}");
    let late = trio.client(&["del", "--json", "--if-version", &first, "mode"]);
    assert_eq!(late.code, Some(5), "{late:?}");
    let there: Value = serde_json::from_str(&late.output).unwrap();
    let now: u64 = version("mode").parse().unwrap();
    let tag = &trio.json(&["get", "--json", "mode"])[0]["tag"];
    assert_eq!(there, json!({"unmet": {"key": "mode", "version": now, "tag": tag}}));
    trio.done(&["del", "--if-value", "--off", "mode"]);
    let gone = trio.client(&["set", "--if-value", "--off", "mode", "again"]);
    assert_eq!(gone.errors, "condition not met: mode is not set; nothing happened\n");
}

#[test]
fn several_things_happen_together_or_not_at_all() {
    let trio = Cluster::steady(&[]);
    let together = |lines| piped(trio.start_client(&["txn"]), lines);
    let done = together("if-absent ann\nset ann 10\nset bob 0");
    assert!(
        done.output.starts_with("committed: set ann (2 bytes); set bob (1 byte) (term "),
        "{done:?}"
    );
    let paid = together("if-value ann 10\nif-value bob 0\nset ann 7\nset bob 3\ndel draft");
    assert_eq!(paid.code, Some(0), "{paid:?}");
    let twice = together("# again\nif-value bob 3\nif-value ann 10\nset ann 4\nset bob 6");
    assert_eq!(twice.code, Some(5), "{twice:?}");
    assert!(twice.errors.starts_with("condition not met: line 3: ann is at version "), "{twice:?}");
    let wrong = together("set ann 0\nset bob");
    assert_eq!(wrong.code, Some(1));
    let why = "error: line 2: the command has the form set KEY VALUE; nothing happened\n";
    assert_eq!(wrong.errors, why);
    let all = trio.json(&["list", "--json"]);
    let [ann, bob] = &all[..] else { panic!("{all:?}") };
    assert_eq!((&ann["value"], &bob["value"]), (&json!("7"), &json!("3")));
    assert_eq!(ann["version"], bob["version"]);
}

#[test]
fn a_watcher_sees_each_change_once_though_a_node_dies() {
    let mut trio = Cluster::trio(&[]);
    trio.done(&["set", "other", "0"]);
    let from = trio.json(&["set", "--json", "--if-absent", "k/0", "0"])[0]["index"].to_string();
    let mut watcher = trio.start_client(&["watch", "--json", "--from", &from, "k/"]);
    let leader = trio.leader();
    for number in 1..12 {
        if number == 6 {
            trio[leader].kill();
        }
        trio.done(&["set", &format!("k/{number}"), &number.to_string()]);
        trio.done(&["set", "other", &number.to_string()]);
    }
    trio.done(&["del", "k/3"]);
    let mut last = 0;
    for number in 0..13 {
        let change: Value = serde_json::from_str(&watcher.line()).unwrap();
        let expected = if number == 12 {
            json!({"event": "deleted", "key": "k/3"})
        } else {
            json!({"event": "set", "key": format!("k/{number}"), "value": number.to_string()})
        };
        let version = change["version"].as_u64().unwrap();
        assert!(version > last, "{change}");
        last = version;
        for (name, value) in expected.as_object().unwrap() {
            assert_eq!(&change[name], value, "{change}");
        }
    }
    watcher.signal(Signal::TERM);
    watcher.status();
    assert_eq!(watcher.rest(), "");
}

#[test]
fn keys_are_listed_in_order_and_page_by_page() {
    let trio = Cluster::steady(&[]);
    for number in 0..40 {
        trio.done(&["set", &format!("k{number:02}"), &"v".repeat(number)]);
    }
    let lines = |words: &[&str]| -> Vec<String> {
        trio.client(words).output.lines().map(str::to_owned).collect()
    };
    let keys: Vec<String> = (0..40).map(|number| format!("k{number:02}")).collect();
    assert_eq!(lines(&["list", "--keys", "k"]), keys);
    assert_eq!(lines(&["list", "k03"]), ["k03 = vvv"]);
    let first = trio.client(&["list", "--keys", "--limit", "35"]);
    assert_eq!(first.errors, "there are more: --after 'k34'\n");
    assert_eq!(lines(&["list", "--keys", "--limit", "35", "--after", "k34"]), keys[35..]);
}

#[test]
fn a_full_store_takes_no_further_key_until_one_is_deleted() {
    let trio = Cluster::steady(&["--store-keys", "2"]);
    trio.done(&["set", "--if-absent", "a", "1"]);
    // The leader has the cluster agree on its limit a moment after that has versions.
    let mut number = 0;
    assert!(eventually(|| {
        number += 1;
        trio.client(&["set", &format!("more/{number}"), "1"]).code == Some(1)
    }));
    trio.done(&["set", "a", "2"]);
    let why = "refused: the store has reached its key limit; nothing happened\n";
    assert_eq!(trio.client(&["set", "d", "1"]).errors, why);
    for key in trio.done(&["list", "--keys"]).lines() {
        trio.done(&["del", key]);
    }
    trio.done(&["set", "d", "1"]);
}

#[test]
fn every_status_means_one_thing() {
    let trio = Cluster::steady(&[]);
    let status = |words: &[&str]| trio.client(words).code.unwrap();
    assert_eq!(status(&["set", "a", "1"]), 0);
    assert_eq!(status(&["set", "--lease", "1", "a", "1"]), 1);
    assert_eq!(status(&["set", "--keys", "a"]), 1);
    assert_eq!(status(&["set", "--", "--keys", "a"]), 0);
    assert_eq!(status(&["get", "--ttl", "3s", "a"]), 1);
    assert_eq!(status(&["get", "--json", "b"]), 2);
    assert_eq!(status(&["set", "--if-absent", "a", "1"]), 5);
    assert_eq!(status(&["watch", "--from", "1"]), 6);
    let relay = Relay::start(trio.ports[trio.leader()]);
    let unknown = relay.client(&["set", "--if-absent", "once", "1"]);
    assert_eq!(unknown.code, Some(3), "{unknown:?}");
    let token = unknown.errors.trim_end().rsplit(' ').next().unwrap();
    for _again in 0..2 {
        let output = trio.done(&["--retry", token]);
        assert!(output.starts_with("committed: set once 1 (term "), "{output}");
    }
}

#[test]
fn more_keys_than_one_change_can_delete_go_in_steps_on_request() {
    let trio = Cluster::steady(&[]);
    let lines: Vec<_> = (0..33_000).map(|number| format!("set a/{number} x")).collect();
    let mut client = trio.start_client(&["txn"]);
    client.send(&format!("set a kept\nset a0 kept\n{}", lines.join("\n")));
    client.end_input();
    assert!(client.status().success(), "{}", client.errors());

    let refused = trio.client(&["del", "--prefix", "a/"]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.errors.contains("del --prefix --in-steps PREFIX"), "{refused:?}");
    assert_eq!(trio.client(&["del", "--in-steps", "a"]).code, Some(1));
    let done = trio.json(&["del", "--json", "--prefix", "--in-steps", "a/"]);
    assert_eq!(done[0]["deleted"], 33_000);
    assert_eq!(trio.done(&["list", "--keys"]), "a\na0");
    let again = trio.done(&["del", "--prefix", "--in-steps", "a/"]);
    assert!(again.ends_with("; 0 keys deleted"), "{again}");
}

#[test]
fn in_steps_does_not_turn_a_conditional_deletion_into_one_by_prefix() {
    let trio = Cluster::steady(&[]);
    trio.done(&["set", "job", "1"]);
    trio.done(&["set", "jobs", "1"]);
    for condition in ["--if-value", "--if-version"] {
        let refused = trio.client(&["del", "--in-steps", condition, "999", "job"]);
        assert_eq!(refused.code, Some(1), "{refused:?}");
        assert!(refused.errors.contains("--in-steps"), "{refused:?}");
    }
    assert_eq!(trio.done(&["list", "--keys"]), "job\njobs");
}

#[test]
fn a_deletion_in_steps_that_may_have_left_keys_exits_with_3() {
    let trio = Cluster::steady(&[]);
    trio.done(&["set", "--if-absent", "a/1", "1"]);
    let relay = Relay::start(trio.ports[trio.leader()]);
    let stopped = relay.client(&["del", "--prefix", "--in-steps", "a/"]);
    assert_eq!(stopped.code, Some(3), "{stopped:?}");
    assert!(stopped.errors.starts_with("stopped after 0 keys; repeat the command"), "{stopped:?}");
    assert!(!stopped.errors.contains("--retry"), "{stopped:?}");
}

/// Runs a client with this standard input.
fn piped(mut client: Process, input: &str) -> Ended {
    client.send(input);
    client.end_input();
    let code = client.status().code();
    Ended { code, output: client.rest(), errors: client.errors() }
}

#[test]
fn a_value_that_is_not_on_the_command_line_is_not_printed() {
    let trio = Cluster::steady(&[]);
    for (words, input, code) in [
        (&["set", "--stdin", "pin"][..], "secret", 0),
        (&["set", "--stdin", "--if-absent", "pin"], "secret", 5),
        (&["set", "--stdin", "--if-absent", "--json", "pin"], "secret", 5),
        (&["txn"], "set pin secret", 0),
        (&["txn", "--json"], "if-absent pin\nset pin secret", 5),
        (&["txn"], "set pin 'a\nsecret'", 1),
    ] {
        let ended = piped(trio.start_client(words), input);
        assert!(ended.code == Some(code) && !format!("{ended:?}").contains("secret"), "{ended:?}");
    }
    let ended = trio.client(&["set", "--if-absent", "pin", "0000"]);
    assert!(ended.code == Some(5) && !ended.errors.contains("secret"), "{ended:?}");
}

#[test]
fn the_token_of_such_a_value_gives_the_result_without_holding_it() {
    let trio = Cluster::steady(&[]);
    let relay = Relay::start(trio.ports[trio.leader()]);
    let server = relay.address.to_string();
    let client = Process::start(&["client", "--servers", &server, "set", "--stdin", "pin"]);
    let ended = piped(client, "secret");
    assert_eq!(ended.code, Some(3), "{ended:?}");
    let token = ended.errors.split_whitespace().last().unwrap();
    let ticket = coracle_server::decode_token(token).unwrap();
    assert!(!ticket.windows(6).any(|bytes| bytes == b"secret"));
    assert!(trio.done(&["--retry", token]).starts_with("committed: the change (term "));
    assert_eq!(trio.done(&["get", "--raw", "pin"]).trim_end(), "secret");
}
