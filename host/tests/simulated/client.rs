//! `coracle client`.

use crate::os::UdpSocket;
use crate::simulated::kit::{
    Cluster, Ended, Process, UNKNOWN_NAME, client, eventually, free_port, loopback, run, run_in,
    status,
};
use crate::simulated::relay::Relay;

#[test]
fn the_sum_of_two_numbers_has_its_form() {
    let trio = Cluster::steady(&[]);
    for (words, result) in [
        (["5", "3"], "5 + 3 = 8"),
        (["10", "-2"], "10 + -2 = 8"),
        (["-5", "-3"], "-5 + -3 = -8"),
        (
            ["9223372036854775807", "9223372036854775807"],
            &format!("{0} + {0} = {1}", i64::MAX, u64::MAX - 1),
        ),
    ] {
        let leader = trio.ports[trio.leader()];
        let ended = trio.client(&words);
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""));
        let expected = format!(
            "\nOperation Summary:\nLeader: Node {leader}\nOperation performed on: Node {leader}\n\
             Result: {result}\n"
        );
        assert_eq!(ended.output, expected);
    }
}

#[test]
fn who_leads_is_true_after_the_leader_was_lost() {
    let mut trio = Cluster::trio(&[]);
    let first = trio.leader();
    trio[first].kill();
    let output = trio.done(&["5", "3"]);
    let second = trio.ports[trio.leader()];
    assert_ne!(second, trio.ports[first]);
    assert!(output.contains(&format!("Leader: Node {second}\n")), "{output}");
    assert!(output.contains(&format!("Operation performed on: Node {second}\n")), "{output}");
}

#[test]
fn every_command_works_whichever_server_stands_first() {
    let trio = Cluster::steady(&["-i", "-5"]);
    let committed = |words: &[&str]| {
        let output = trio.done(words);
        let expected = format!("committed: {} (term ", words.join(" "));
        assert!(output.starts_with(&expected), "{output}");
        output
    };
    committed(&["add", "-5"]);
    committed(&["mul", "3"]);
    committed(&["sub", "-1"]);
    assert_eq!(trio.done(&["get"]), "-29");
    assert_eq!(trio.done(&["get", "A"]), "A is not set");
    committed(&["set", "A", "hello you"]);
    assert_eq!(trio.done(&["get", "A"]), "A = hello you");
    assert!(!committed(&["del", "A"]).ends_with("was not set"));
    assert!(committed(&["del", "A"]).ends_with("; the key was not set"));
    assert_eq!(trio.done(&["get", "A"]), "A is not set");
    let (key, value) = ("k".repeat(64), "v".repeat(960));
    committed(&["set", &key, &value]);
    assert_eq!(trio.done(&["get", &key]), format!("{key} = {value}"));
    let largest = "9".repeat(1233);
    committed(&["add", &largest]);
    committed(&["sub", &largest]);
    for (turn, value) in ["-28\n", "-27\n", "-26\n"].into_iter().enumerate() {
        let mut servers = [0, 1, 2].map(|place| trio.server(place));
        servers.rotate_left(turn);
        let ended = client(&servers.join(","), &["add", "1"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let ended = client(&servers[0], &["get"]);
        assert_eq!(ended.output, value, "a follower answers reads");
    }
}

#[test]
fn the_servers_may_come_from_the_environment() {
    let trio = Cluster::steady(&[]);
    let ended = run_in(&["client", "get"], &[("CORACLE_SERVERS", &trio.servers())]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(0), "0\n"), "{ended:?}");
    let ended = run_in(&["client", "get"], &[("CORACLE_SERVERS", UNKNOWN_NAME)]);
    assert_eq!(ended.code, Some(1));
    assert!(
        ended.errors.starts_with(&format!("error: CORACLE_SERVERS: {UNKNOWN_NAME}: ")),
        "{ended:?}"
    );
}

#[test]
fn wrong_usage_is_an_error_line_and_a_status_of_one() {
    let (key, value, number) = ("k".repeat(513), "v".repeat(100_000), "9".repeat(1300));
    let cases: &[(&[&str], &str)] = &[
        (&["frob"], "unknown command \"frob\""),
        (&["five", "3"], "unknown command \"five\""),
        (&["5", "three"], "\"three\" is not an integer"),
        (&["5"], "two integers can be added up, such as 5 3; 1 given"),
        (&["5", "3", "1"], "two integers can be added up, such as 5 3; 3 given"),
        (&["9223372036854775808", "1"], "does not fit 64 bits"),
        (&["add"], "coracle client add <N>"),
        (&["add", "ten"], "\"ten\" is not an integer"),
        (&["mul", &number], "more than 4096 bits"),
        (&["set", "A"], "set KEY VALUE"),
        (&["set", "A", "two", "words"], "a value of several words needs quotes"),
        (&["set", &key, "v"], "more than 512 bytes"),
        (&["set", "k", &value, "v"], "a value of several words needs quotes"),
        (&["get", "A", "B"], "unexpected argument 'B'"),
        (&["del", &key], "more than 512 bytes"),
        (&["--frob", "get"], "--frob"),
        (&["--timeout", "3x", "get"], "\"3x\" is not a duration"),
        (&["--servers", "9000", "get"], "HOST:PORT"),
        (&["--servers", "a:1,,", "get"], "--servers: entry 2 of \"a:1,,\" is empty"),
        (&["--retry", "12ab"], "this is not a whole token"),
        (&["--retry", "12ab", "get"], "cannot be used with"),
        (&[], "required"),
    ];
    assert_eq!(run(&["--log", "warn", "client", "--frob"]).code, Some(1));
    for (words, why) in cases {
        let Ended { code, output, errors } = run(&[&["client"], *words].concat());
        assert_eq!((code, output.as_str()), (Some(1), ""), "{words:?}: {errors}");
        assert!(errors.contains(why), "{words:?}: {errors}");
        assert!(errors.starts_with("error: "), "{words:?}: {errors}");
    }
    let help = run(&["client", "--help"]);
    assert_eq!(help.code, Some(0));
    assert!(help.output.contains("Exit status"), "{help:?}");
}

#[test]
fn an_empty_address_is_named_by_where_it_came_from() {
    for (words, origin) in [
        (&["recover", "--server", ""][..], "--server"),
        (&["status", "--server", ""], "--server"),
        (&["member", "add", ""], "the address of the new node"),
        (&["member", "replace", "4", ""], "the address of the new node"),
    ] {
        let ended = run_in(words, &[("CORACLE_SERVERS", "127.0.0.1:1")]);
        assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
        let why = format!("error: {origin} is empty: it must have the form HOST:PORT");
        assert!(ended.errors.starts_with(&why), "{ended:?}");
    }
}

#[test]
fn a_survivor_that_is_not_named_as_it_must_be_is_told_how() {
    let running = run(&["recover", "127.0.0.1:1"]);
    assert!(running.errors.ends_with(". A running node takes --server\n"), "{running:?}");
    let none = run(&["recover"]);
    assert_eq!(none.code, Some(2));
    assert!(none.errors.contains("name a data directory, or pass --server"), "{none:?}");
    assert_eq!(run(&["recover", "a", "--server", "127.0.0.1:1"]).code, Some(2));
}

#[test]
fn a_server_that_does_not_answer_has_all_the_time_and_so_has_one_that_is_yet_to_start() {
    let silent = UdpSocket::bind(loopback(free_port())).unwrap();
    let server = silent.local_addr().unwrap().to_string();
    let ended = run(&["client", "--servers", &server, "get"]);
    let why = format!(
        "no server answered within 3 s ({server}): if the nodes are running, datagrams may be lost, \
         or the nodes may need a key (--key-file)"
    );
    assert_eq!(ended.errors, format!("refused: {why}; nothing happened\n"));
    drop(silent);
    let mut client = Process::start(&["client", "--servers", &server, "--timeout", "30s", "get"]);
    let early = run(&["client", "--servers", &server, "get"]);
    assert_eq!(early.code, Some(1), "{early:?}");
    let _node = Process::start(&["node", "--no-console", "--id", "1", "--listen", &server]);
    client.expect("0");
}

#[test]
fn a_value_may_begin_with_a_hyphen() {
    let trio = Cluster::steady(&[]);
    assert!(trio.done(&["set", "k", "--flag=1"]).starts_with("committed: set k --flag=1 (term "));
    assert_eq!(trio.done(&["get", "k"]), "k = --flag=1");
    assert!(trio.done(&["set", "k", "-v", "--timeout", "1m"]).starts_with("committed: set k -v "));
}

#[test]
fn a_product_past_the_limit_is_refused() {
    let trio = Cluster::steady(&[]);
    let factor = format!("1{}", "0".repeat(1000));
    trio.done(&["mul", &factor]);
    let ended = trio.client(&["mul", &factor]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""));
    assert_eq!(ended.errors, "refused: the integer would exceed 4096 bits; nothing happened\n");
}

#[test]
fn a_read_whose_answer_is_too_long_has_no_unknown_outcome() {
    let trio = Cluster::steady(&["-i", &"9".repeat(4900), "--command-bytes", "0"]);
    let ended = trio.client(&["get"]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
    assert!(ended.errors.starts_with("refused: its answer of "), "{ended:?}");
    assert!(ended.errors.ends_with(" bytes is too long to be sent; nothing happened\n"));
}

#[test]
fn without_a_majority_an_operation_ends_in_an_error() {
    let mut trio = Cluster::trio(&[]);
    trio[0].kill();
    trio[2].kill();
    for words in [&["get"][..], &["set", "A", "1"]] {
        let words = [&["--timeout", "700ms"], words].concat();
        let ended = trio.client(&words);
        assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
        assert!(ended.errors.starts_with("refused: no answer within 0.7 s"), "{ended:?}");
        assert!(ended.errors.ends_with("; nothing happened\n"), "{ended:?}");
    }
}

#[test]
fn where_nodes_answer_and_none_leads_an_operation_says_so() {
    let mut trio = Cluster::trio(&[]);
    trio[0].kill();
    trio[2].kill();
    let port = trio.ports[1];
    assert!(eventually(|| status(port).is_some_and(|it| it["leader"].is_null())));
    let server = format!("127.0.0.1:{port}");
    let asking = ["client", "--servers", &server, "--timeout", "700ms"];
    let why = "no answer within 0.7 s: nodes can be reached, but none of them leads (no majority, with 2 of 3 voters missing)";
    let ended = run(&[&asking[..], &["get"]].concat());
    assert_eq!(ended.errors, format!("refused: {why}; nothing happened\n"));
}

#[test]
fn one_server_is_enough_even_if_it_does_not_lead() {
    // A command that had to wait for a heartbeat or an election would time out.
    let trio = Cluster::trio(&["--heartbeat", "40s", "--election", "120s..180s"]);
    let leader = trio.leader();
    for step in 1..3 {
        let follower = trio.server((leader + step) % 3);
        client(&follower, &["add", "1"]).success();
        let ended = client(&follower, &["5", "3"]);
        let node = trio.ports[leader];
        let expected = format!("\nLeader: Node {node}\nOperation performed on: Node {node}\n");
        assert!(ended.output.contains(&expected), "{ended:?}");
    }
    assert_eq!(trio.done(&["get"]), "2");
}

#[test]
fn an_unknown_outcome_comes_with_a_token_and_the_command_takes_effect_once() {
    let trio = Cluster::steady(&[]);
    let relay = Relay::start(trio.ports[trio.leader()]);
    let server = relay.address.to_string();
    let token = |ended: &Ended| {
        assert_eq!((ended.code, ended.output.as_str()), (Some(3), ""), "{ended:?}");
        let safe = "; it may still take effect; retrying in the same session is safe\n";
        let (why, rest) = ended.errors.split_once(safe).expect("what is known");
        assert!(why.starts_with("outcome unknown: no "), "{why}");
        let hint = format!("to retry it: coracle client --servers {server} --retry ");
        rest.strip_prefix(&hint).expect("a hint").trim_end().to_owned()
    };
    let first = token(&relay.client(&["add", "7"]));
    assert!(eventually(|| relay.kept() > 0), "it was applied, and the client was not told");
    let second = token(&relay.client(&["--retry", &first]));
    assert_ne!(first, second, "its datagrams go on being numbered");
    for token in [&second, &first, &second] {
        let output = trio.done(&["--retry", token]);
        assert!(output.starts_with("committed: add 7 (term "), "{output}");
    }
    assert_eq!(trio.done(&["get"]), "7");
    let sum = token(&relay.client(&["5", "3"]));
    let output = trio.done(&["--retry", &sum]);
    assert!(output.ends_with("\nResult: 5 + 3 = 8"), "{output}");
}
