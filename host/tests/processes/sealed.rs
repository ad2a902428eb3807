//! Key files that are reloaded, or created by a local cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use crate::kit::{Cluster, Folder, Process, base_port, eventually, key, other_than};

#[test]
fn a_key_is_replaced_while_commands_go_on() {
    let mut all = Cluster::of(3).with(&["--log=info"]);
    let mut sum = 0;
    let old = key(&["new"]);
    let file = all.folder.write("nodes", &old);
    let new = other_than(&file);
    let client = all.folder.write("client", &old);
    all.start_with_keys([Some(&file); 3]);
    assert!(eventually(|| all.client(&["--key-file", &client, "set", "k", "0"]).code == Some(0)));
    let servers = all.servers();
    let set = all.client(&["--key-file", &client, "set", "--if-absent", "w", "before"]).output;
    let version = set.trim_end().trim_end_matches(')').rsplit(' ').next().unwrap();
    let words =
        ["client", "--servers", &servers, "--key-file", &client, "watch", "--from", version, "w"];
    let mut watcher = Process::start(&words);
    assert!(watcher.line().contains("w = before"));
    let steps = [format!("{old}{new}"), format!("{new}{old}"), new.clone()];
    for (step, keys) in steps.iter().enumerate() {
        all.folder.write("nodes", keys);
        if step == 1 {
            all.folder.write("client", &new);
        }
        let has_loaded = |node: &Process| node.errors().matches(": the keys are ").count() > step;
        assert!(eventually(|| {
            let is_loaded = all.processes().all(has_loaded);
            let ended = all.client(&["--key-file", &client, "add", "1"]);
            assert_eq!(ended.code, Some(0), "step {step}, command {sum}: {ended:?}");
            sum += 1;
            is_loaded && sum >= 8 * (step + 1)
        }));
    }
    assert_eq!(all.client(&["--key-file", &client, "get"]).output, format!("{sum}\n"));
    assert_eq!(all.client(&["--key-file", &client, "set", "w", "after"]).code, Some(0));
    assert!(watcher.line().contains("w = after"), "a running client reloads its key");
    let late = all.folder.write("late", &old);
    assert_ne!(
        all.client(&["--key-file", &late, "--timeout", "3s", "get"]).code,
        Some(0),
        "the old key is of no use any more"
    );
}

#[test]
fn a_local_cluster_makes_a_key_and_says_where_it_is() {
    let folder = Folder::new("sealed-cluster");
    let data = format!("{}/data of mine", folder.path());
    for options in [&["--memory"][..], &["--data-dir", &data], &["--data-dir", &data]] {
        let base = base_port();
        let all = [&["cluster", "--sealed", "--base-port", &base], options].concat();
        let mut cluster = Process::start(&all);
        cluster.line();
        let line = cluster.line();
        let (_, command) = line.split_once(" client ").unwrap();
        let shell = |command: &str| {
            let line = format!("{} client {command}", env!("CARGO_BIN_EXE_coracle"));
            let mut shell = Command::new("sh");
            shell.args(["-c", &line]).env_remove("CORACLE_KEY_FILE").output().unwrap()
        };
        let answer = shell(command);
        assert_eq!(String::from_utf8(answer.stdout).unwrap(), "0\n", "{line}");
        let (servers, key) = command.split_once(" --key-file ").unwrap();
        assert!(!shell(&format!("{servers} --timeout 1s get")).status.success(), "without the key");
        let key = key.strip_suffix(" get").unwrap().trim_matches('\'');
        assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600);
        cluster.send("quit");
        assert!(cluster.status().success());
        assert_eq!(fs::exists(key).unwrap(), key.starts_with(&data), "{key}");
    }
}
