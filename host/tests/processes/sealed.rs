//! Clusters whose datagrams are sealed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use crate::kit::{Cluster, Folder, Process, base_port, eventually, key, other_than, run};

#[test]
fn who_has_a_key_may_do_what_it_allows_and_nobody_else_anything() {
    let mut all = Cluster::of(3);
    let member = all.folder.write("member", &key(&["new"]));
    let client = all.folder.write("client", &key(&["client", "--key-file", &member]));
    let operator = all.folder.write("operator", &key(&["operator", "--key-file", &member]));
    let other = all.folder.write("other", &other_than(&member));
    all.start_with_keys([Some(&member); 3]);
    let added = |file| all.client(&["--key-file", file, "add", "5"]);
    assert!(eventually(|| added(&member).code == Some(0)), "{:?}", added(&member));
    let ended = all.client(&["--key-file", &client, "get"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");

    let node = all.server(0);
    let named = key(&["name", "--key-file", &client]);
    let name = named.trim_end().strip_prefix("client ").expect("what it is");
    let status = run(&["status", "--server", &node, "--key-file", &client]);
    assert!(status.output.contains(&format!("sealed with key {name}\n")), "{status:?}");
    let list = run(&["member", "list", "--servers", &node, "--key-file", &client]);
    assert_eq!(list.output.matches(&format!(", key {name}\n")).count(), 3, "{list:?}");

    for (arguments, is_done) in [
        (&["status", "--server", &node][..], false),
        (&["status", "--server", &node, "--key-file", &other], false),
        (
            &[
                "member",
                "promote",
                "1",
                "--servers",
                &node,
                "--key-file",
                &client,
                "--timeout",
                "1s",
            ],
            false,
        ),
        (&["transfer", "--servers", &node, "--key-file", &operator], true),
    ] {
        let ended = run(arguments);
        assert_eq!(ended.code == Some(0), is_done, "{arguments:?}: {ended:?}");
        // It must fail for lack of the right key, and not on reading its file.
        assert!(
            is_done || ended.errors.contains("key") && !ended.errors.contains(&other),
            "{arguments:?}: {ended:?}"
        );
    }
    all[0].expect_error("are not sealed, and are dropped");
    all[0].expect_error("are sealed with key");
}

#[test]
fn nodes_with_different_keys_name_each_other() {
    let mut all = Cluster::of(3);
    let one = all.folder.write("one", &key(&["new"]));
    let other = all.folder.write("other", &other_than(&one));
    all.start_with_keys([Some(&one), Some(&other), None]);
    let (first, second) = (all.ports[0], all.ports[1]);
    all[0].expect_error(&format!("datagrams from 127.0.0.1:{second} are sealed with key"));
    all[1].expect_error(&format!("datagrams from 127.0.0.1:{first} are sealed with key"));
    all[2].expect_error("are sealed, and this node has no key: they are dropped");
}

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
fn a_file_that_everybody_may_read_is_refused() {
    let folder = Folder::new("sealed-open");
    let path = folder.join("key");
    fs::write(&path, key(&["new"])).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
    let ended = run(&["client", "--key-file", &path, "get"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.errors.contains("chmod 600") && ended.errors.contains(&path), "{ended:?}");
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
