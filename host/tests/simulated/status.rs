//! `coracle status`.

use serde_json::Value;

use crate::simulated::kit::{
    Cluster, Process, UNKNOWN_NAME, eventually, free_ports, run, status, status_of,
};

#[test]
fn a_leader_knows_how_far_each_follower_is() {
    let trio = Cluster::steady(&[]);
    trio.done(&["add", "1"]);
    let leader = trio.ports[trio.leader()];
    let mut seen = Value::Null;
    let caught_up = eventually(|| {
        seen = status_of(leader);
        let last = &seen["log"]["last"];
        let peers = seen["peers"].as_array().expect("a list");
        peers.len() == 2
            && seen["counters"]["heartbeats"].as_u64() > Some(0)
            && peers.iter().all(|peer| {
                peer["answered"] == true
                    && peer["progress"]["matched"] == *last
                    && peer["progress"]["round_trip"].as_u64().is_some()
            })
    });
    assert!(caught_up, "{seen}");
    assert_eq!((&seen["role"], &seen["id"]), (&"leader".into(), &leader.into()));
    assert_eq!((&seen["members"], &seen["expected"]), (&3.into(), &3.into()));
    assert!(seen["log"]["capacity"].as_u64() > seen["log"]["bytes"].as_u64());
    let counters = seen["counters"].as_object().expect("an object");
    assert_eq!(counters.len(), coracle::Counters::default().iter().count());
    for port in trio.ports.iter().copied().filter(|port| *port != leader) {
        let follower = status_of(port);
        assert_eq!(follower["role"], "follower");
        assert_eq!((&follower["leader"], &follower["epoch"]), (&leader.into(), &seen["epoch"]));
        let peers = follower["peers"].as_array().expect("a list");
        assert!(peers.iter().all(|peer| peer["progress"].is_null()), "{follower}");
    }
}

#[test]
fn many_peers_are_shown_page_by_page() {
    let [first, others @ ..]: [u16; 32] = free_ports();
    let others = others.map(|port| port.to_string());
    let others: Vec<&str> = others.iter().map(String::as_str).collect();
    let mine = first.to_string();
    let node = Process::start(&[&["node", "-m", &mine, "-o"], &others[..]].concat());
    let mut seen = Value::Null;
    assert!(eventually(|| {
        seen = status(first).unwrap_or_default();
        seen["peers"].as_array().is_some_and(|peers| peers.len() == 31)
    }));
    let ids: Vec<String> = (seen["peers"].as_array().into_iter().flatten())
        .map(|peer| peer["id"].to_string())
        .collect();
    assert_eq!(ids, others, "each once, by ascending id");
    assert_eq!((&seen["role"], &seen["leader"]), (&"blank".into(), &Value::Null));
    drop(node);
}

#[test]
fn tables_are_as_large_as_the_flags_say() {
    let trio = Cluster::steady(&["--sessions", "2", "--pending", "3"]);
    for _client in 0..4 {
        trio.done(&["add", "1"]);
    }
    for &port in &trio.ports {
        let seen = status_of(port);
        assert!(seen["limits"]["sessions"]["used"].as_u64() <= Some(2), "{seen}");
        assert_eq!(seen["limits"]["sessions"]["bound"], 2);
        assert_eq!(seen["limits"]["pending"]["bound"], 3);
    }
}

#[test]
fn a_status_is_watched_until_it_is_ended() {
    let trio = Cluster::steady(&[]);
    let server = trio.server(0);
    let mut watch = Process::start(&["status", "--server", &server, "--json", "--watch", "5ms"]);
    let mut rounds = [0; 3].map(|_| {
        let seen: Value = serde_json::from_str(&watch.line()).expect("JSON");
        assert_eq!(seen["id"], trio.ports[0]);
        seen["commit"].as_u64()
    });
    rounds.sort_unstable();
    assert!(watch.is_running());
    trio.done(&["add", "1"]);
    let grown = (0..10_000).any(|_| {
        let seen: Value = serde_json::from_str(&watch.line()).expect("JSON");
        seen["commit"].as_u64() > rounds[2]
    });
    assert!(grown, "what is shown is the state as it is");
    assert!(watch.is_running());
}

#[test]
fn each_command_takes_both_spellings_of_its_servers() {
    let trio = Cluster::steady(&[]);
    let [server, servers] = [trio.server(0), trio.servers()];
    let [dead] = free_ports();
    let mixed = format!("127.0.0.1:{dead},{server}");
    for option in ["--server", "--servers"] {
        for names in [&server, &servers, &mixed] {
            for command in [&["status"][..], &["member", "list"], &["client", "get"], &["transfer"]]
            {
                let ended = run(&[command, &[option, names]].concat());
                assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{command:?}");
            }
        }
        let shown = run(&["status", "--json", option, &mixed]).output;
        assert!(shown.starts_with(&format!("{{\"id\":{},", trio.ports[0])), "{shown}");
    }
}

#[test]
fn nobody_to_ask_is_an_error() {
    let [port] = free_ports();
    let server = format!("127.0.0.1:{port}");
    let ended = run(&["status", "--server", &server, "--timeout", "200ms"]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""));
    let why = format!("error: no server answered within 0.2 s ({server})\n");
    assert_eq!(ended.errors, why);
    let ended = run(&["status", "--server", UNKNOWN_NAME]);
    assert_eq!(ended.code, Some(1));
    assert!(ended.errors.starts_with(&format!("error: {UNKNOWN_NAME}: ")), "{ended:?}");
    assert_eq!(run(&["status", "--watch", "soon"]).code, Some(2));
}
