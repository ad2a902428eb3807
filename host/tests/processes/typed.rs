//! Input as people type it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::kit::{CORACLE, Cluster, Ended, Folder, Process, free_port, free_ports, run, run_in};

fn shell(line: &str) -> Ended {
    let output = Command::new("sh").env("CORACLE", CORACLE).args(["-c", line]).output().unwrap();
    let [output_text, errors] = [output.stdout, output.stderr].map(String::from_utf8);
    Ended { code: output.status.code(), output: output_text.unwrap(), errors: errors.unwrap() }
}

#[test]
fn a_cluster_starts_and_serves_with_the_spellings_of_other_programs() {
    let [one, two] = free_ports();
    let all = format!("1=127.0.0.1:{one},2=udp://127.0.0.1:{two},");
    let start = |id, listen: &str| {
        let sizes = ["--store-bytes", "64 MiB", "--log-bytes", "1M", "--heartbeat", "50 MS"];
        let own = ["node", "--no-console", "--id", id, "--listen", listen, "--peer", &all];
        Process::start(&[&own[..], &sizes].concat())
    };
    let _nodes =
        [start("1", &format!("udp://127.0.0.1:{one}")), start("2", &format!("127.0.0.1:{two}"))];
    let servers = format!(":{one}, udp://127.0.0.1:{two}/,");
    let client = |words: &[&str]| {
        let ended = run(&[&["client", "--servers", &servers, "--timeout", "20S"], words].concat());
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.output
    };
    assert!(client(&["put", "--ttl", "1m30s", "k", "--v"]).starts_with("committed: set k --v "));
    let found: serde_json::Value = serde_json::from_str(&client(&["--json", "get", "k"])).unwrap();
    assert!((60_000..91_000).contains(&found["ttl_ms"].as_u64().unwrap()), "{found}");
    assert!(client(&["put k two words"]).starts_with("committed: set k two words "));
}

#[test]
fn an_option_after_the_key_is_refused_wherever_a_line_is_typed() {
    let servers = format!("127.0.0.1:{}", free_port());
    for line in [
        format!("echo 'set k v --ttl 1s' | $CORACLE client --servers {servers} txn"),
        format!("$CORACLE client --servers {servers} 'set k v --ttl 1s'"),
    ] {
        let ended = shell(&line);
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert!(ended.errors.contains("--ttl goes before the key"), "{ended:?}");
    }
}

#[test]
fn endless_input_and_huge_key_files_are_refused_with_the_limit() {
    let folder = Folder::new("huge");
    let key = folder.join("key");
    let file = fs::File::create(&key).unwrap();
    file.set_len(2 << 30).unwrap();
    file.set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
    let servers = format!("127.0.0.1:{}", free_port());
    for line in [
        format!("tr '\\0' x < /dev/zero | timeout 20 $CORACLE client --servers {servers} txn"),
        format!("timeout 20 $CORACLE client --servers {servers} txn < /dev/zero"),
        format!("$CORACLE key name --key-file {key}"),
        "timeout 20 $CORACLE key name --key-file /dev/zero".to_owned(),
    ] {
        let ended = shell(&line);
        assert_eq!(ended.code, Some(1), "{line}: {ended:?}");
        assert!(ended.errors.contains("65536 bytes"), "{line}: {ended:?}");
    }
}

#[test]
fn a_mounted_secret_needs_an_option_that_the_refusal_and_the_image_name() {
    let folder = Folder::new("mounted");
    let key = folder.join("key");
    fs::write(&key, run(&["key", "new"]).output).unwrap();
    let image = include_str!("../../package/containers/Containerfile");
    let variable = image.lines().find_map(|line| line.strip_prefix("ENV ")?.split_once('='));
    let name = ["key", "name", "--key-file", &key];
    for (mode, code) in [(0o444, 0), (0o644, 0), (0o666, 1)] {
        fs::set_permissions(&key, fs::Permissions::from_mode(mode)).unwrap();
        let refused = run_in(&name, &[("CORACLE_ALLOW_READABLE_SECRETS", "0")]);
        assert_eq!(refused.code, Some(1), "{refused:?}");
        assert_eq!(refused.errors.contains("--allow-readable-secrets"), code == 0, "{refused:?}");
        assert_eq!(run(&[&name[..], &["--allow-readable-secrets"]].concat()).code, Some(code));
        assert_eq!(run_in(&name, &[variable.unwrap()]).code, Some(code));
    }
}

#[test]
fn no_message_passes_on_a_terminal_escape() {
    const TEXT: &str = "a\u{1b}[2J\u{9b}2J\u{7}\rz";
    let trio = Cluster::steady(&[]);
    let folder = Folder::new("escapes");
    let (path, servers) = (format!("{}/{TEXT}", folder.path()), trio.servers());
    let address = format!("{}:x", TEXT.replace('\r', ""));
    let lines: &[&[&str]] = &[
        &["client", "get", TEXT],
        &["client", "set", TEXT, TEXT],
        &["client", "get", TEXT],
        &["client", "--json", "get", TEXT],
        &["client", "list"],
        &["client", "list", "--json"],
        &["client", "set", "--if-absent", TEXT, "v"],
        &["client", "set", "--file", &path, "k"],
        &["client", "--servers", &address, "get"],
        &["client", "--timeout", TEXT, "get"],
        &["holds", TEXT, "--directory", folder.path()],
        &["inspect", &path],
        &["recover", &path],
        &["restore", &path, "--data-dir", &path],
        &["backup", &path],
        &["inspect", &path],
        &["restore", &path, "--data-dir", &format!("{path}.data")],
        &["key", "name", "--key-file", &path],
        &["node", "--config", &path, "1"],
        &["node", "--id", "1", "--listen", &address],
        &["status", "--server", &address],
        &[TEXT],
    ];
    for line in lines {
        // With colours, clap would not strip escapes as it does for a pipe.
        let ended = run_in(line, &[("CORACLE_SERVERS", &servers), ("CLICOLOR_FORCE", "1")]);
        let text = ended.output + &ended.errors;
        assert!(text.contains("2J"), "{line:?}: {text:?}");
        assert!(!text.contains(|it: char| it.is_control() && it != '\n'), "{line:?}: {text:?}");
    }
    assert_eq!(trio.done(&["get", "--raw", TEXT]), TEXT);
    let json: serde_json::Value =
        serde_json::from_str(&trio.done(&["--json", "get", TEXT])).unwrap();
    assert_eq!(json["value"], TEXT);
    assert_eq!(trio.done(&["get", "a\nb"]), "a\\nb is not set");
    let held = run(&["holds", "a\nb", "--directory", folder.path()]);
    assert!(held.errors.contains("a\\nb: "), "{held:?}");
}
