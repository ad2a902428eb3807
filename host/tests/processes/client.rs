//! `coracle client` with closed ports and redirected streams.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use coracle_udp::Stopwatch;
use serde_json::{Value, json};

use crate::kit::{Cluster, Folder, free_ports, run};

#[test]
fn without_a_server_nothing_happens_and_that_is_said_in_time() {
    let servers = free_ports::<3>().map(|port| format!("127.0.0.1:{port}"));
    let start = Stopwatch::start();
    for words in [&["get"][..], &["5", "3"], &["--timeout", "5", "add", "1"]] {
        let ended = run(&[&["client", "--servers", &servers.join(",")], words].concat());
        assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""));
        let why = format!("no server answered within 1 s ({})", servers.join(", "));
        assert_eq!(ended.errors, format!("refused: {why}; nothing happened\n"));
    }
    for words in [&["status"][..], &["member", "list"]] {
        let ended = run(&[words, &["--servers", &servers.join(",")]].concat());
        let why = format!("error: no server answered within 1 s ({})\n", servers.join(", "));
        assert_eq!((ended.code, ended.errors), (Some(1), why));
    }
    assert!(start.elapsed().as_secs() < 12, "{:?}", start.elapsed());
}

#[test]
fn scripts_get_values_byte_for_byte_and_a_status_for_a_missing_key() {
    let trio = Cluster::steady(&[]);
    let server = trio.server(0);
    let folder = Folder::new("client-bytes");
    let (file, bytes) = (folder.join("value"), b"\xff\0a line\n\n");
    fs::write(&file, bytes).unwrap();
    let client = |words: &[&str], input: Option<&str>| {
        let mut client = Command::new(env!("CARGO_BIN_EXE_coracle"));
        client.args(["client", "--timeout", "25s", "--servers", &server]).args(words);
        let input = input.map_or_else(Stdio::null, |file| File::open(file).unwrap().into());
        let ended = client.stdin(input).output().unwrap();
        (ended.status.code().unwrap(), ended.stdout)
    };
    let json = |words: &[&str]| {
        let (status, output) = client(words, None);
        (status, serde_json::from_slice::<Value>(&output).unwrap())
    };
    assert_eq!(client(&["set", "--file", &file, "bytes"], None).0, 0);
    assert_eq!(client(&["get", "--raw", "bytes"], None), (0, bytes.to_vec()));
    assert_eq!(client(&["set", "--stdin", "again"], Some(&file)).0, 0);
    assert_eq!(client(&["get", "--raw", "again"], None), (0, bytes.to_vec()));
    let hex = "ff0061206c696e650a0a";
    let (status, again) = json(&["--json", "get", "again"]);
    assert_eq!((status, &again["key"], &again["value_hex"]), (0, &json!("again"), &json!(hex)));
    let (status, set) = json(&["set", "--json", "k", "--json"]);
    assert!(status == 0 && set["index"].as_u64() > Some(0), "{set}");
    // Reads return no versions until a feature that needs them has been used.
    assert_eq!(json(&["get", "k", "--json"]), (0, json!({"key": "k", "value": "--json"})));
    assert_eq!(json(&["del", "k", "--json"]).1["was_set"], true);
    assert_eq!(json(&["--json", "5", "3"]).1["sum"], "8");
    assert_eq!(json(&["get", "--json"]), (0, json!({"integer": "0"})));

    assert_eq!(client(&["get", "--raw", "k"], None), (2, Vec::new()));
    assert_eq!(json(&["get", "--json", "k"]), (2, json!({"key": "k", "value": null})));
    assert_eq!(client(&["get", "k"], None), (0, b"k is not set\n".to_vec()));
    fs::write(&file, [b'v'; 960]).unwrap();
    assert_eq!(client(&["set", "--file", &file, "longest"], None).0, 0);
    assert_eq!(client(&["get", "--raw", "longest"], None), (0, vec![b'v'; 960]));
    fs::write(&file, vec![b'v'; (1 << 20) + 1]).unwrap();
    for words in [
        &["set", "--file", &file, "k"][..],
        &["set", "--file", "/nowhere", "k"],
        &["set", "--stdin", "k", "v"],
        &["get", "--stdin", "k"],
        &["set", "--raw", "k", "v"],
    ] {
        assert_eq!(client(words, None), (1, Vec::new()), "{words:?}");
    }
}
