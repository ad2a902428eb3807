//! `coracle backup`, `restore`, and `inspect` on a backup; and who owns what root has written.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::{Command, Output};

use coracle_server::Session;
use coracle_server::address::server as named;
use coracle_store::{Change, Client};
use serde_json::Value;

use crate::kit::{CORACLE, Cluster, Folder, PATIENCE, Process, eventually, free_port, run};

/// Runs a line of the shell in `folder`, with this program as `coracle`.
fn shell(folder: &Folder, line: &str) -> Output {
    let line = format!("coracle() {{ '{CORACLE}' \"$@\"; }}; {line}");
    Command::new("sh").current_dir(folder.path()).args(["-c", &line]).output().unwrap()
}

#[track_caller]
fn done(folder: &Folder, line: &str) -> String {
    let output = shell(folder, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn refused(folder: &Folder, line: &str, why: &str) {
    let output = shell(folder, line);
    assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(why), "{line}: {output:?}");
}

/// Starts a node on a new port, with the directory of this name.
fn node(folder: &Folder, id: &str, directory: &str, more: &[&str]) -> (Process, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let directory = format!("{}/{directory}", folder.path());
    let own = ["node", "--no-console", "--id", id, "--listen", &address, "--data-dir", &directory];
    (Process::start(&[&own[..], more].concat()), address)
}

#[track_caller]
fn ask(address: &str, words: &[&str]) -> String {
    let ended = run(&[&["client", "--timeout", "20s", "--servers", address], words].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.output.trim_end().to_owned()
}

#[test]
fn a_cluster_is_restored_at_other_addresses_and_others_join_it() {
    let folder = Folder::new("backup");
    let trio = Cluster::steady(&[]);
    trio.done(&["add", "5"]);
    trio.done(&["set", "colour", "red"]);
    let saved =
        done(&folder, &format!("coracle backup --timeout 20s --servers {} copy", trio.servers()));
    assert!(saved.starts_with("saved ") && saved.ends_with(" bytes to copy\n"), "{saved}");
    assert_eq!(fs::metadata(folder.join("copy")).unwrap().mode() & 0o777, 0o600);
    let report: Value =
        serde_json::from_str(&done(&folder, "coracle inspect --json copy")).unwrap();
    assert_eq!((&report["keys"], &report["level"]), (&1.into(), &1.into()), "{report}");
    trio.done(&["set", "colour", "lost"]);
    drop(trio);

    let said = done(&folder, "coracle restore copy --data-dir new/7 --id 7");
    assert!(said.starts_with("restored 1 key into new/7;"), "{said}");
    refused(&folder, "coracle restore copy --data-dir new/7", "new/7 is not empty");
    let (_first, first) = node(&folder, "7", "new/7", &[]);
    assert_eq!([ask(&first, &["get"]), ask(&first, &["get", "colour"])], ["5", "colour = red"]);
    let (_second, second) = node(&folder, "8", "new/8", &["--join", &first]);
    assert!(eventually(|| {
        let list = run(&["member", "list", "--json", "--servers", &first]).output;
        list.matches("\"voter\"").count() == 2 && list.contains(&first) && list.contains(&second)
    }));
    ask(&second, &["set", "--if-value", "red", "colour", "blue"]);
}

#[test]
fn a_backup_goes_through_a_pipe_and_needs_the_key_of_a_sealed_cluster() {
    let folder = Folder::new("backup-pipe");
    done(&folder, "coracle key new > key; coracle key client --key-file key > client.key");
    let key = folder.join("key");
    let (_old, old) = node(&folder, "1", "old", &["--key-file", &key, "--store-bytes", "1GiB"]);
    let long = "0123456789".repeat(5000);
    ask(&old, &["--key-file", &key, "set", "long", &long]);
    let backup = format!("coracle backup --servers {old} -");
    refused(&folder, &format!("{backup} --timeout 300ms"), "no backup was saved");
    let backup = format!("{backup} --timeout 20s --key-file client.key");
    refused(&folder, &format!("{backup} > /dev/full"), "cannot write standard output");
    let restore = "coracle restore - --data-dir new --log-bytes 1MiB --log-entries 1024";
    let said = done(&folder, &format!("{backup} | {restore}"));
    assert!(said.contains("--store-bytes 1073741824"), "{said}");
    let (_new, new) = node(&folder, "1", "new", &["--log-bytes", "1MiB", "--log-entries", "1024"]);
    assert_eq!(ask(&new, &["get", "--raw", "long"]), long);
}

#[test]
fn work_on_a_large_store_shows_its_progress_only_on_a_terminal() {
    let folder = Folder::new("backup-progress");
    let (old, server) = node(&folder, "1", "old", &[]);
    let mut client = Client::new(Session::new(&[named(server.parse().unwrap())]).unwrap());
    client.session().limit(PATIENCE);
    for key in 0..9 {
        client.change(&Change::new().set(format!("k{key}"), vec![b'v'; 1 << 20])).unwrap();
    }
    let check = |words: &str, steps: &[&str]| {
        let screen =
            done(&folder, &format!("TERM=xterm script -qec \"'{CORACLE}' {words}\" /dev/null"));
        steps.iter().for_each(|step| assert!(screen.contains(step), "no {step:?}: {screen:?}"));
    };
    let patiently = format!("--servers {server} --timeout 30s");
    check(&format!("client {patiently} list --keys"), &["listing"]);
    check(&format!("backup {patiently} copy"), &["MiB of 9.00 MiB", "saving the backup"]);
    drop(old);
    check("restore copy --data-dir new", &["reading the backup", "loading the store", "writing"]);
    check("recover --yes new", &["reading the data", "recovering"]);
    for words in ["restore copy --data-dir quiet", "recover --yes quiet"] {
        assert_eq!(done(&folder, &format!("coracle {words} 2>&1 >/dev/null")), "");
    }
}

#[test]
fn a_failed_backup_keeps_the_previous_file() {
    let folder = Folder::new("backup-failed");
    let backup = format!("coracle backup --timeout 200ms --servers 127.0.0.1:{}", free_port());
    refused(&folder, &format!("echo old > copy; {backup} copy"), "no backup was saved");
    assert_eq!(done(&folder, "ls -A; cat copy"), "copy\nold\n");
    refused(&folder, &format!("{backup} missing/copy"), "cannot write missing/copy");
    refused(&folder, &format!("{backup} missing/copy"), "missing does not exist");
    refused(&folder, &format!("{backup} ."), "cannot write .");
}

#[test]
fn a_backup_follows_a_dangling_link_and_keeps_the_file_of_another_epoch() {
    let folder = Folder::new("backup-kept");
    done(&folder, "mkdir volume; ln -s volume/copy link");
    let [(_old, old), (_new, new)] = ["old", "new"].map(|name| node(&folder, "1", name, &[]));
    ask(&old, &["set", "key", "value"]);
    ask(&new, &["list"]);
    let back_up = |address| done(&folder, &format!("coracle backup --servers {address} link 2>&1"));
    assert!(!back_up(&old).contains("warning") && !back_up(&old).contains("warning"));
    let first = fs::read(format!("{}/volume/copy", folder.path())).unwrap();
    let said = back_up(&new);
    let kept = said.lines().find_map(|line| line.split_once("it is kept as ")).unwrap().1;
    assert_eq!(fs::read(kept).unwrap(), first);
    assert_eq!(done(&folder, "test -L link; ls volume | wc -l").trim(), "2");
}

#[test]
fn a_backup_keeps_a_file_that_is_no_backup_and_replaces_an_empty_one() {
    let folder = Folder::new("backup-other");
    let (_node, address) = node(&folder, "1", "data", &[]);
    ask(&address, &["list"]);
    let back_up = |file| done(&folder, &format!("coracle backup --servers {address} {file} 2>&1"));
    for (text, kept) in [("first", "notes.kept"), ("second", "notes.kept-2")] {
        folder.write("notes", text);
        assert!(back_up("notes").contains("is not a backup of coracle; it is kept as "));
        assert_eq!(fs::read_to_string(folder.join(kept)).unwrap(), text);
    }
    folder.write("empty", "");
    assert!(!back_up("empty").contains("warning") && !back_up("notes").contains("warning"));
    done(&folder, "coracle inspect notes && coracle inspect empty");
}

#[test]
fn new_directories_are_private_and_an_unfinished_restore_is_refused() {
    let folder = Folder::new("backup-private");
    let line =
        format!("timeout 30 {CORACLE} node --no-console --id 1 --listen 127.0.0.1:{}", free_port());
    done(&folder, "mkdir -p restored/.restore");
    refused(&folder, &format!("{line} --data-dir restored"), "is unfinished");
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir restored"));
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir fresh"));
    let (_node, address) = node(&folder, "1", "started", &[]);
    ask(&address, &["list"]);
    for name in ["fresh", "started"] {
        let mode = fs::metadata(format!("{}/{name}", folder.path())).unwrap().mode();
        assert_eq!(mode & 0o777, 0o700, "{name}");
    }
}

#[test]
fn files_are_private_in_a_public_directory_and_after_a_redirection() {
    let folder = Folder::new("backup-public");
    let assert_private = |paths: &str| {
        done(&folder, &format!("find {paths} -type f -perm /077 > found && ! grep . found"));
    };
    done(&folder, "mkdir -m 755 started restored && touch copy && chmod 644 copy");
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir restored"));
    let (first, address) = node(&folder, "1", "started", &[]);
    ask(&address, &["set", "password", "secret"]);
    done(&folder, &format!("coracle backup --servers {address} - > copy"));
    assert_private("started/* restored/* copy");

    drop(first);
    done(&folder, "mkdir -m 755 started/rolled-back && touch started/mine && chmod a+r started/*");
    let (_again, address) = node(&folder, "1", "started", &[]);
    ask(&address, &["get", "password"]);
    let mode = |name| fs::metadata(folder.join(name)).unwrap().mode() & 0o077;
    assert!(mode("started/mine") != 0 && mode("started/rolled-back") == 0);
    done(&folder, "rm started/mine");
    assert_private("started/*");
}

/// Written by the first version with backups. It is never replaced.
const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/backups/format-1.backup");

#[test]
fn a_backup_of_format_1_is_restored_whole() {
    let folder = Folder::new("backup-sample");
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir 1"));
    let (_node, address) = node(&folder, "1", "1", &[]);
    let get = |key| serde_json::from_str::<Value>(&ask(&address, &["--json", "get", key])).unwrap();
    assert_eq!(ask(&address, &["get"]), "42");
    assert_eq!(ask(&address, &["list", "--keys"]), "colour\nleased\nlong\ntimed");
    assert_eq!((&get("colour")["value"], &get("colour")["version"]), (&"red".into(), &5.into()));
    assert_eq!(get("long")["value"], "x".repeat(3000));
    assert!(get("timed")["ttl_ms"].as_u64().unwrap() > 86_000_000);
    assert!(get("leased")["lease"].is_u64());
}

#[test]
fn a_damaged_backup_is_refused_and_nothing_is_written() {
    let folder = Folder::new("backup-damaged");
    let whole = fs::read(SAMPLE).unwrap();
    let mut flipped = whole.clone();
    flipped[2000] ^= 1;
    for (bytes, why) in [
        (&flipped[..], "copy: the backup is damaged"),
        (&whole[..2000], "copy: the backup is incomplete"),
        (b"", "copy: it is not a backup"),
    ] {
        fs::write(folder.join("copy"), bytes).unwrap();
        refused(&folder, "coracle inspect copy", why);
        refused(&folder, "coracle restore copy --data-dir new", why);
        assert_eq!(done(&folder, "ls -A"), "copy\n");
    }
    refused(&folder, "coracle inspect - < /dev/zero", "standard input: it is not a backup");
}

#[test]
fn what_root_restores_or_recovers_belongs_to_the_user_of_the_node() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("skipped: only root can give files away");
        return;
    }
    let folder = Folder::new("backup-owner");
    let owners = |path: &str| done(&folder, &format!("find {path} -printf '%U:%G\\n' | sort -u"));
    done(&folder, "mkdir home; touch secret");
    chown(folder.join("home"), Some(4001), Some(4002)).unwrap();
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir home/a/1"));
    assert_eq!(owners("home"), "4001:4002\n");
    done(&folder, &format!("coracle restore {SAMPLE} --data-dir named --owner 4003:4004"));
    assert_eq!(owners("named"), "4003:4004\n");

    done(&folder, "coracle recover --yes named");
    assert_eq!(owners("named"), "4003:4004\n");
    done(
        &folder,
        "ln -s ../secret named/.soft; ln secret named/.hard; coracle recover --yes named",
    );
    assert_eq!(owners("secret"), "0:0\n");
}
